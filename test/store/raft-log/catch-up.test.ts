// The window of appends to a store that is catching up.
import t from 'tap'
import { BackgroundBudget } from '../../../src/common/flow/background-budget.js'
import { logIndex, peerId, regionId, term } from '../../../src/common/ids.js'
import { Progress } from '../../../src/raft/tracker/progress.js'
import { EntryType } from '../../../src/raft/types.js'
import { fixedKnobs, type DrawnKnobs } from '../../../src/sim/drawn-knobs.js'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { CatchUp } from '../../../src/store/raft-log/catch-up.js'
import type { Peer } from '../../../src/store/replica/peer.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { TestEnv } from '../../world.js'
import { LeasedStores } from '../liveness/kit.js'
import { Stores, names } from '../situation-kit.js'

const to = peerId(3)
const data = new Uint8Array(600 << 10)

/** Leaders on one store, each with a follower on store 3. Each append has two entries, and fills the window of paced appends. */
function leaders(count: number) {
  const env = new TestEnv()
  const shared = {
    env,
    config: { ...defaultStoreConfig, snapshotBytesPerSecond: 40 << 20 },
    budget: new BackgroundBudget(env.clock, { load: 'idle', isOverloaded: false }),
    deps: {},
    log: { firstCached: () => 1 },
    neighbours: { rttMs: () => 0, farthestMs: 0 },
    guarded: (run: () => void) => run(),
    later: (ms: number, run: () => void) => env.setTimer(ms, run),
  }
  const catchUp = new CatchUp(shared as unknown as StoreShared, { markDirty: () => {}, onPendingChanged: () => {} })
  /** The number of the leader of each append so far. */
  const sent: number[] = []
  const all = Array.from({ length: count }, (_, at) => {
    const progress = new Progress(to, 10, { maxInflightMessages: 8, maxInflightBytes: 1e9 })
    const members = new Map([[to, progress]])
    const read = () => {
      return [0, 1].map(i => ({
        index: logIndex(progress.next + i),
        term: term(1),
        type: EntryType.Normal,
        data,
      }))
    }
    const send = (): void => {
      if (catchUp.of(peer as unknown as Peer)(to, progress.state === 'probe', read) === 'paced') return
      progress.sentEntries(2, 2 * data.length)
      sent.push(at)
    }
    const peer = {
      isLiveLeader: true,
      runsRaft: true,
      peerRef: () => ({ storeId: 3 }),
      node: {
        isReplicating: () => false,
        progressOf: () => members.get(to),
        matchOf: () => members.get(to)?.match ?? 0,
        resumeAppends: send,
      },
    }
    return { peer, members, progress, send }
  })
  return { env, all, sent }
}

type Leader = ReturnType<typeof leaders>['all'][number]

await t.test('an append leaves the window as soon as its leader expects no acknowledgement', async t => {
  const ends: readonly (readonly [string, 'probe' | 'replicate', (leader: Leader) => unknown])[] = [
    ['an acknowledgement', 'replicate', ({ progress }) => progress.maybeUpdate(11)],
    ['a rejected probe', 'probe', ({ progress }) => progress.maybeDecrease(9, 5)],
    [
      'a probe that is partly acknowledged',
      'probe',
      ({ progress }) => progress.maybeUpdate(10) && progress.becomeReplicate(),
    ],
    ['a rejected append, or an unreachable follower', 'replicate', ({ progress }) => progress.becomeProbe()],
    ['a snapshot', 'replicate', ({ progress }) => progress.becomeSnapshot(20)],
    ['a removal', 'probe', ({ members }) => members.clear()],
    ['a new leader', 'probe', ({ peer }) => (peer.isLiveLeader = false)],
    ['a new term of the same leader', 'replicate', ({ progress }) => progress.reset(0, 20)],
  ]
  for (const [name, state, end] of ends) {
    const { env, all, sent } = leaders(2)
    if (state === 'replicate') Object.assign(all[0]!.progress, { state, match: 9 })
    for (const { send } of all) send()
    await env.advance(50)
    t.same(sent, [0], `before ${name}`)
    end(all[0]!)
    await env.advance(20)
    t.same(sent, [0, 1], `after ${name}`)
  }
})

await t.test('a leader whose probe was rejected goes before those that wait', async t => {
  const { env, all, sent } = leaders(3)
  for (const { send } of all) send()
  all[0]!.progress.maybeDecrease(9, 5)
  all[0]!.send()
  await env.advance(20)
  t.same(sent, [0, 0])
})

await t.test('an old proposal makes a follower urgent only while it is uncommitted', async t => {
  for (const committed of [19, 20]) {
    const { all, sent } = leaders(2)
    const { peer } = all[1]!
    Object.assign(peer.node, { lastIndex: 20, committed, isReplicating: (id: number) => id !== to })
    Object.assign(peer, {
      peerId: 1,
      region: { peers: [1, 2, 3].map(id => ({ peerId: id, role: 'voter' })) },
      isAlive: () => true,
      pending: { proposedAt: () => 0 },
      driver: { now: () => 60_000 },
    })
    for (const { send } of all) send()
    t.same(sent, committed < 20 ? [0, 1] : [0], 'only an urgent append may exceed the window')
  }
})

await t.test('rejected probes do not delay a store that returns after the leaders have moved', async t => {
  const knobs = { forNode: () => fixedKnobs({ 'store.catch-up.window': 2_048 }) } as unknown as DrawnKnobs
  const stores = new Stores(3, { logGcBytesLimit: 512 << 20, checksInvariants: false }, 1, knobs)
  const keys = names('k', 6)
  for (const key of keys) stores.splitOff(key)
  const ids = keys.map(key => stores.at(key))
  stores.kill(stores.on(3))
  // Store 3 lacks the entry before the last leader's first one, so it rejects each probe. One probe fills the window.
  for (const store of [2, 1]) for (const id of ids) stores.lead(id, store)
  for (const key of keys) stores.mustPut(key, 'v'.padEnd(3_000))
  stores.world.runFor(2_000)
  stores.start(stores.on(3))
  const fromMs = stores.world.nowMs
  stores.must('all entries', () => ids.every(id => stores.infoOn(3, id)!.lastIndex === stores.infoOn(1, id)!.lastIndex))
  t.ok(stores.world.nowMs - fromMs < 600, `${stores.world.nowMs - fromMs} ms`)
})

await t.test('leaders that wait for their turn need no ticks, and recover from lost appends', async t => {
  const keys = names('k', 8)
  const stores = new LeasedStores(keys, 3, {
    logGcBytesLimit: 512 << 20,
    snapshotBytesPerSecond: 10 << 20,
    regionHeartbeatMs: 10_000,
  })
  const ids = keys.map(key => stores.at(key))
  const behind = (): number =>
    ids.filter(id => stores.infoOn(3, id)!.lastIndex < stores.infoOn(1, id)!.lastIndex).length
  stores.kill(stores.on(3))
  for (let round = 0; round < 9; round++) for (const key of keys) stores.mustPut(key, 'v'.padEnd(1 << 20))
  stores.world.runFor(3_000)
  stores.start(stores.on(3))
  stores.link()
  stores.world.runFor(2_000)
  stores.mustPut(keys[0]!, 'new')
  const [ticks, bytes] = ['store_region_ticks_total', 'raft_catch_up_bytes_total'].map(name => stores.figure(name))
  const messages = stores.messagesIn(3_000)
  t.equal(behind(), keys.length)
  t.ok(messages < 80, `${messages} messages`)
  const moreTicks = stores.figure('store_region_ticks_total') - ticks!
  t.ok(moreTicks < 60, `${moreTicks} ticks`)
  const sentMib = (stores.figure('raft_catch_up_bytes_total') - bytes!) / 2 ** 20
  t.ok(sentMib > 25 && sentMib < 35, `the rate holds although the other follower sends nothing: ${sentMib} MiB`)
  t.equal(stores.infoOn(2, ids[0]!)!.committed, stores.infoOn(1, ids[0]!)!.committed)

  let appends = 0
  const lost = stores.hold(({ to, message }) => to.storeId === 3 && message.entries.length > 0 && appends++ % 3 === 0)
  stores.must('all entries', () => behind() === 0, 120_000)
  t.ok(lost.length > 5)
  stores.world.runFor(3_000)
  t.same(
    ids.flatMap(id => stores.beats.get(regionId(id))!.pendingPeers),
    [],
  )
  t.equal(stores.messagesIn(2_000), 0)
})
