// More leaders are awake than a store ticks at a time, although their followers have promised.
import t from 'tap'
import { storeId } from '../../../../src/common/ids.js'
import { MessageType } from '../../../../src/raft/types.js'
import { isLeaseEnvelope } from '../../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../../src/wire/messages.js'
import { useDrawnKnobs } from '../../../knobs.js'
import { names } from '../../situation-kit.js'
import { LeasedStores } from '../../liveness/kit.js'

useDrawnKnobs(t, { 'store.leases.rationed-ticks': 8 })

const keys = names('k', 239)
const isAppend = (one: RaftEnvelope): boolean => one.message.type === MessageType.Append
const isAppendTo3 = (one: RaftEnvelope): boolean => isAppend(one) && one.to.storeId === 3

/** Store 3 takes no appends, as with a full disk. Each of the 240 leaders then has a turn every 30 ticks. */
function withLaggingFollower(): LeasedStores {
  const stores = new LeasedStores(keys)
  stores.keeps = isAppendTo3
  for (const key of ['a', ...keys]) stores.put(stores.on(1), key, 'v', stores.region(stores.at(key)))
  stores.world.runFor(4_000)
  return stores
}

t.test('leaders whose appends are delayed after an election send few heartbeats, and keep their regions', async t => {
  const stores = new LeasedStores(keys)
  stores.keeps = isAppend
  stores.kill(stores.on(1))
  stores.world.runFor(4_000)
  const elections = stores.figure('raft_elections_total')
  const heartbeats: number[] = []
  stores.onSend = one => {
    if (one.message.type === MessageType.Heartbeat && !isLeaseEnvelope(one) && one.to.storeId !== 1)
      heartbeats.push(one.regionId)
  }
  stores.world.runFor(3_000)
  t.equal(new Set(heartbeats).size, 240)
  t.ok(heartbeats.length <= 2 * 8 * 30, `${heartbeats.length} heartbeats of two stores in 30 ticks`)
  stores.keeps = undefined
  stores.world.runFor(3_000)
  t.strictSame(
    [stores.figure('raft_elections_total'), stores.figure('store_leaders'), stores.messagesIn(1_000)],
    [elections, 240, 0],
  )
})

t.test('a write whose append was lost does not wait behind leaders with a lagging follower', async t => {
  const stores = withLaggingFollower()
  stores.keeps = isAppend
  const puts = keys.slice(0, 8).map(key => stores.put(stores.on(1), key, 'w', stores.region(stores.at(key))))
  stores.world.runFor(20)
  stores.keeps = isAppendTo3
  stores.world.runFor(300)
  t.equal(puts.filter(put => put.result?.ok === true).length, 8)
})

t.test('a leader that waits for its turn does not take its healthy follower for silent', async t => {
  const stores = withLaggingFollower()
  const errors: unknown[] = []
  for (const key of keys)
    stores.on(1).store!.transferLeader(stores.context(stores.region(stores.at(key))), storeId(2), error => {
      errors.push(error)
    })
  stores.world.runFor(1_000)
  t.strictSame(errors, Array(keys.length).fill(undefined))
})
