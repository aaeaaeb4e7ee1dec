/** A store that responds, but takes no entries, costs the leaders no more than a dead one. */
import t from 'tap'
import { regionId } from '../../../src/common/ids.js'
import { MessageType } from '../../../src/raft/types.js'
import { decodeLease, encodeLease, isLeaseEnvelope } from '../../../src/wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../../src/wire/messages.js'
import { useDrawnKnobs } from '../../knobs.js'
import type { Machine } from '../kit.js'
import { names } from '../situation-kit.js'
import { LeasedStores } from './kit.js'

const reserveDiskBytes = 1e6
const keys = ['a', 'b', 'c', 'd']
const start = (count = 3): LeasedStores => new LeasedStores(keys.slice(1), count, { reserveDiskBytes })

const faults = {
  'has no space left': (machine: Machine): void => {
    machine.availableBytes = 0
  },
  // A sync then takes 14 to 44 s, and the store exits only after 45 s.
  'has a log that hangs': (machine: Machine): void => {
    machine.disk.syncMs = 29_000
  },
}

function heal(machine: Machine): void {
  machine.availableBytes = 1e9
  machine.disk.syncMs = 1
}

for (const [what, strike] of Object.entries(faults)) {
  t.test(`idle regions send nothing beside a store that ${what}, and it catches up without a write`, async t => {
    const stores = start()
    strike(stores.on(3))
    stores.watch(1_100)
    for (const key of keys) stores.mustPut(key, '1')
    // Store 3 gets no replica of the new region, and no entry of the new leader.
    stores.splitOff('aa')
    stores.lead(1, 2)
    stores.watch(9_000)
    t.equal(stores.messagesIn(3_000), 0)
    t.same(stores.holders(1), [2])
    const ticks = stores.figure('store_region_ticks_total')
    stores.watch(500)
    t.same([ticks > 0, stores.figure('store_region_ticks_total') - ticks], [true, 0], 'and get no ticks')
    heal(stores.on(3))
    stores.mustAgree(t, 45_000)
  })

  t.test(`a busy region resends no entries to a store that ${what}`, async t => {
    const stores = start()
    strike(stores.on(3))
    stores.watch(1_100)
    stores.mustPut('d', '0')
    stores.lead(1, 2)
    stores.on(2).disk.syncMs = stores.on(1).disk.syncMs = 40
    const writeFor = (ms: number): void => {
      for (let at = 0; at < ms; at += 25) {
        stores.put(stores.on(2), 'd', `${at}`, stores.region(1))
        stores.world.runFor(25)
      }
    }
    writeFor(7_000)
    let entries = 0
    stores.onSend = ({ to, message }) => {
      if (to.storeId === 3) entries += message.entries.length
    }
    writeFor(1_500)
    t.equal(entries, 0)
    heal(stores.on(3))
    stores.mustAgree(t, 45_000)
  })
}

t.test('a region is quiet while its new replica waits for space for a snapshot', async t => {
  const stores = start(4)
  stores.on(4).availableBytes = 0.9 * reserveDiskBytes
  stores.watch(1_100)
  stores.addLearner(1, 4)
  stores.watch(5_000)
  t.equal(stores.messagesIn(30_000), 0)
  t.same(stores.beats.get(regionId(1))?.downPeers, [], 'and does not report it as down')
  heal(stores.on(4))
  stores.mustAgree(t)
})

/** Store 3 misses a write, and the repetitions of its append for 3 s. */
function loseAppends(stores: LeasedStores): void {
  stores.hold(({ to, message }) => to.storeId === 3 && message.type === MessageType.Append)
  stores.mustPut('d', '1')
  stores.watch(3_000)
  stores.keeps = undefined
}

/** Store 3 reports a hung disk, but takes entries. */
function hangReads(stores: LeasedStores): void {
  const engine = stores.on(3).engine!
  const stats = engine.stats.bind(engine)
  engine.stats = () => ({ ...stats(), oldestRead: 1 })
  stores.watch(6_000)
}

function keepWriting(stores: LeasedStores, ms: number): void {
  for (let at = 0; at < ms; at += 50) {
    stores.put(stores.on(1), 'd', `${at}`)
    stores.world.runFor(50)
  }
}

t.test('a store below its reserve still gets the entries that it has missed', async t => {
  const stores = start()
  stores.on(3).availableBytes = 0.9 * reserveDiskBytes
  stores.watch(1_500)
  loseAppends(stores)
  stores.mustAgree(t, 1_000)
})

t.test('a stalled follower gets its entries as soon as the quorum needs it', async t => {
  const stores = start()
  hangReads(stores)
  stores.mustPut('d', '0')
  stores.mustAgree(t, 1_000)
  loseAppends(stores)
  t.equal(stores.messagesIn(1_000), 0)
  stores.kill(stores.on(2))
  const outcome = stores.put(stores.on(1), 'd', '2')
  stores.watch(1_000)
  t.match(outcome.result, { ok: true })
})

t.test('the regions of a dead leader elect another with the vote of a stalled follower', async t => {
  const stores = start()
  stores.on(3).availableBytes = 0
  stores.watch(1_100)
  stores.mustPut('d', '1')
  stores.watch(3_000)
  stores.kill(stores.on(1))
  stores.watch(2_000)
  t.equal(stores.leader(1)?.id, 2)
  heal(stores.on(3))
  stores.mustPut('d', '2')
})

t.test('a stalled replica that a late split initializes catches up, and stops campaigning', async t => {
  const stores = start()
  hangReads(stores)
  stores.hold(({ to, message }) => to.storeId === 3 && message.type === MessageType.Append)
  const child = stores.splitOff('m')
  stores.watch(5_000)
  stores.keeps = undefined
  stores.mustPut('z', '1')
  stores.watch(8_000)
  t.equal(stores.infoOn(3, child)?.lastIndex, stores.infoOn(1, child)!.lastIndex)
  t.equal(stores.messagesIn(3_000), 0)
})

t.test('a follower that always lags, but makes progress, is not stalled', async t => {
  const stores = start()
  hangReads(stores)
  stores.on(3).disk.syncMs = 150
  keepWriting(stores, 3_000)
  stores.hold(({ to, message }) => to.storeId === 3 && message.type === MessageType.Append)
  keepWriting(stores, 200)
  stores.watch(200)
  stores.keeps = undefined
  stores.mustAgree(t, 2_000)
})

t.test('a follower that takes back its promise gets heartbeats, however long it was stalled', async t => {
  const stores = start()
  stores.on(3).availableBytes = 0
  stores.watch(1_100)
  keepWriting(stores, 4_000)
  stores.watch(1_000)
  t.equal(stores.messagesIn(1_000), 0)
  const held = stores.hold(one => one.from.storeId === 3 && isLeaseEnvelope(one))
  stores.must('a response', () => held.length > 0)
  stores.keeps = undefined
  const [sent] = held
  const response = decodeLease(sent!)!
  const refusal = encodeLease(
    { from: sent!.from.storeId, to: sent!.to.storeId },
    { ...response, refused: [regionId(1)] },
  )
  stores.deliver([{ ...refusal, message: { ...refusal.message, logTerm: sent!.message.logTerm } }])
  t.ok(stores.messagesIn(500) > 0)
})

t.test('leaders that take turns stall their followers together, which then catch up within the pace', async t => {
  useDrawnKnobs(t, { 'store.leases.rationed-ticks': 8, 'store.catch-up.window': 2_048 })
  const many = names('k', 48)
  const stores = new LeasedStores(many, 3, { reserveDiskBytes })
  stores.on(3).availableBytes = 0
  stores.world.runFor(1_100)
  for (const key of many) stores.put(stores.on(1), key, 'v'.repeat(1_000))
  stores.world.runFor(2_000)
  const sent: RaftEnvelope[] = []
  stores.onSend = one => void (isLeaseEnvelope(one) || sent.push(one))
  stores.world.runFor(4_000)
  t.same(sent.filter(({ message }) => message.type !== MessageType.Append).length, 0, 'the leaders are quiet')
  t.equal(new Set(sent.map(one => one.regionId)).size, sent.length, 'an append that the pace has delayed is sent once')
  heal(stores.on(3))
  stores.mustAgree(t, 10_000)
  t.ok(stores.figure('raft_catch_up_bytes_total') >= 48_000)
})
