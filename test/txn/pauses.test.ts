/** Transactions beside a leader whose clock stood still (docs/design/pauses.md). */
import t from 'tap'
import type { PeerRef } from '../../src/common/cluster/region.js'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { peerId, regionId, storeId, type Ts } from '../../src/common/ids.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { message, type MessageFields } from '../../src/raft/message.js'
import { MessageType } from '../../src/raft/types.js'
import type { RaftEnvelope } from '../../src/wire/messages.js'
import { StoreCluster } from '../store/kit.js'
import { PausedStores, readOf } from './paused-stores.js'
import { key, put, type Asked } from './stores.js'
import type { Name } from './test-client.js'

type Request = (stores: PausedStores, ts: Ts) => Asked<Name>
const row = key('row')
const bothLeases = [{ storeLeases: true }, { storeLeases: false }]

/** Store 1 is paused, and so is PD's time. Store 3 has had no message from store 1 for seconds, so it knows no horizon of its own. */
function pausedWithPd(config = {}, count = 3): PausedStores {
  const stores = new PausedStores(count, config)
  stores.sever(1, 3)
  stores.readFor(2_500)
  stores.stopPdTime()
  stores.pause()
  return stores
}

/** The leader must hold a prewrite until PD's time continues, and commit it where the old leader serves no read. */
function commitAboveOldLease(stores: PausedStores): string[] {
  const startTs = stores.now()
  const early = stores.outcome(stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'new')])), 300)
  stores.continuePdTime()
  const commitTs = stores.write('new', startTs)
  stores.resume()
  return [early, stores.readAtOldLeader(commitTs), ...stores.cluster.fatal]
}
const safe = ['waits', 'waits']

for (const config of bothLeases) {
  t.test(`the old leader serves no timestamp after a commit of the new one: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    const before = stores.now()
    stores.replaceLeader()
    t.strictSame(
      [before, tsMax, stores.now()].map(ts => stores.readAtOldLeader(ts)),
      ['old', 'waits', 'waits'],
      'only an older snapshot uses the lease',
    )
  })

  t.test(`a vote brings the horizon to a leader that never had it: ${JSON.stringify(config)}`, async t => {
    const stores = pausedWithPd(config)
    stores.elect(3)
    t.strictSame(commitAboveOldLease(stores), safe)
  })

  t.test(`a voter that has restarted does not forget the horizon: ${JSON.stringify(config)}`, async t => {
    const stores = pausedWithPd(config)
    stores.restart(2)
    stores.elect(3)
    t.strictSame(commitAboveOldLease(stores), safe)
  })

  t.test(`a restarted voter that cannot reach PD reports an unknown horizon: ${JSON.stringify(config)}`, async t => {
    const stores = pausedWithPd(config)
    stores.withoutPd.add(2)
    stores.restart(2)
    stores.elect(3)
    t.strictSame(commitAboveOldLease(stores), safe)
  })

  t.test(`responses that waited through the pause extend no horizon: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    const held: RaftEnvelope[] = []
    const { keeps } = stores.cluster
    stores.cluster.keeps = envelope => envelope.to.storeId === 1 && held.push(envelope) > 0
    stores.ask('KvBufferGet', { keys: [row], startTs: stores.now() })
    stores.run(220)
    stores.cluster.keeps = keeps
    stores.replaceLeader()
    const read = stores.ask('KvGet', readOf(stores.now()), stores.on(1))
    stores.run(10)
    for (const envelope of held) stores.on(1).store!.onRaft(envelope)
    t.ok(held.some(({ message }) => message.type === MessageType.HeartbeatResponse && message.context.length === 8))
    t.strictSame([stores.outcome(read), stores.readAtOldLeader(stores.now())], ['waits', 'waits'])
  })

  t.test(`reads and writes need no more rounds than their lease: ${JSON.stringify(config)}`, async t => {
    const stores = new PausedStores(3, config)
    stores.advanceMs = 60_000
    const before = stores.figure('store_index_reads_total')
    for (let round = 0; round < 50; round++) {
      stores.write('new')
      stores.readFor(100)
    }
    t.strictSame([before > 0, stores.figure('store_index_reads_total') - before], [true, 0])
  })
}

const atOldLeader: Record<string, Request> = {
  scan: (stores, ts) => {
    const range = { start: encodeBytes(row), end: emptyBytes }
    const scan = { ...range, at: readOf(ts).at, isReverse: false, rowsMax: 9, keysOnly: false, sampleStep: 0 }
    return stores.ask('KvScan', scan, stores.on(1))
  },
  'read that obtains its timestamp': stores =>
    stores.ask('KvGet', { ...readOf(tsZero), obtainsTs: true }, stores.on(1)),
  'query of a follower': (stores, ts) => {
    const reads = [tsMax, ts].map(one => ({ at: readOf(one).at, keys: [encodeBytes(row)], isRange: false }))
    return stores.ask('KvReadIndex', { reads }, stores.on(1))
  },
  'pessimistic lock': (stores, ts) =>
    stores.ask('KvPessimisticLock', stores.lockOf(ts, 'row', 0, { returnValues: true }), stores.on(1)),
  commit: (stores, ts) => stores.ask('KvCommit', { keys: [row], startTs: ts, commitTs: stores.now() }, stores.on(1)),
  'check of reads': (stores, ts) =>
    stores.ask('KvCheckReads', { readTs: ts, commitTs: ts, keys: [row], bounds: [], passedLocks: [] }, stores.on(1)),
  'scan of locks': (stores, maxTs) =>
    stores.ask('KvScanLock', { start: emptyBytes, end: emptyBytes, maxTs, locksMax: 9 }, stores.on(1)),
}

/** Requests at a timestamp from before the pause, whose results depend on what has happened since. */
const aboutNewer: Record<string, Request> = {
  'read of flushed writes': (stores, startTs) => stores.ask('KvBufferGet', { keys: [row], startTs }, stores.on(1)),
  'resolution of all locks': (stores, startTs) =>
    stores.ask('KvResolveLock', { keys: [], fates: [{ startTs, commitTs: tsZero }] }, stores.on(1)),
  'read that checks its timestamp': (stores, ts) =>
    stores.ask('KvGet', { keys: [row], at: { ...readOf(ts).at, isolation: 'RcCheckTs' } }, stores.on(1)),
  'check of a lock that it holds': (stores, ts) =>
    stores.ask('KvPessimisticLock', stores.lockOf(ts, 'held', 9), stores.on(1)),
  'check of a lock that it lacks': (stores, ts) =>
    stores.ask('KvPessimisticLock', stores.lockOf(ts, 'other'), stores.on(1)),
  'lock only if the key exists': (stores, ts) =>
    stores.ask(
      'KvPessimisticLock',
      stores.lockOf(ts, 'absent', 9, { returnValues: true, lockOnlyIfExists: true }),
      stores.on(1),
    ),
  'check of absence': (stores, ts) =>
    stores.ask('KvPrewrite', stores.prewriteOf(ts, [put('gone', '', { op: 'CheckNotExists' })]), stores.on(1)),
}

t.test('the old leader responds to no other request from its old state', async t => {
  for (const [name, request] of Object.entries({ ...atOldLeader, ...aboutNewer })) {
    const stores = new PausedStores()
    const before = stores.now()
    stores.must('KvPessimisticLock', stores.lockOf(before, 'held', 9))
    stores.replaceLeader()
    t.equal(stores.outcome(request(stores, name in aboutNewer ? before : stores.now()), 20), 'waits', name)
  }
})

t.test('the old leader admits no push-down, and resolves no timestamp for a watch', async t => {
  const stores = new PausedStores()
  const after = stores.now()
  stores.replaceLeader()
  const span = { start: encodeBytes(key('a')), end: encodeBytes(key('z')), afterKey: emptyBytes }
  const watch = stores.ask('KvWatch', { ...span, after, wanted: stores.now(), waitMs: 1_000 }, stores.on(1))
  t.equal(stores.outcome(watch), 'waits')
  const seen: string[] = []
  const see = (what: string) => (): void => void seen.push(what)
  const context = stores.cluster.context(stores.cluster.region())
  const outcomes = { refused: see('refused'), blocked: see('blocked'), seen: see('rows') }
  stores.txnsOf(stores.on(1)).openRanges({ context, at: readOf(stores.now()).at, ranges: [] }, outcomes)
  stores.run(20)
  t.strictSame(seen, [], 'push-down and exports')
  t.equal(stores.readAtOldLeader(after), 'old', 'its clock still gives it a lease')
})

const atNewLeader: Record<string, Request> = {
  'one-phase commit': (stores, ts) =>
    stores.ask('KvPrewrite', stores.prewriteOf(ts, [put('one', 'new')], { tryOnePc: true })),
  'async commit': (stores, ts) =>
    stores.ask('KvPrewrite', stores.prewriteOf(ts, [put('async', 'new')], { secondaries: [] })),
  ingest: (stores, commitTs) =>
    stores.ask('KvIngest', { commitTs, rows: PackedRows.of([{ key: key('in'), value: utf8('new') }]), deletes: [] }),
  'range delete': stores => stores.ask('KvDeleteRange', { start: encodeBytes(row), end: encodeBytes(key('s')) }),
}

for (const [name, request] of Object.entries(atNewLeader)) {
  t.test(`the new leader holds back this until PD has passed the old lease: ${name}`, async t => {
    const stores = pausedWithPd()
    stores.elect(2)
    const asked = request(stores, stores.now())
    const early = stores.outcome(asked, 1_000)
    stores.continuePdTime()
    const late = stores.outcome(asked, 2_000)
    stores.resume()
    t.strictSame([early, late, stores.readAtOldLeader(stores.now())], ['waits', 'ok', 'waits'])
  })
}

t.test('a prewrite that the old leader has replicated, but not applied, waits when it is repeated', async t => {
  const stores = new PausedStores()
  stores.stopPdTime()
  stores.cluster.cut.add('2>1').add('3>1')
  const prewrite = stores.prewriteOf(stores.now(), [put('row', 'new')])
  stores.ask('KvPrewrite', prewrite)
  stores.run(20)
  stores.pause()
  stores.elect(2)
  t.equal(stores.must('KvGet', readOf(stores.now())).errors[0]?.kind, 'Locked')
  t.equal(stores.outcome(stores.ask('KvPrewrite', prewrite), 1_000), 'waits')
})

t.test("the wait is limited, and only writes of transactions depend on PD's time", async t => {
  const stores = pausedWithPd()
  stores.elect(2)
  const prewrite = stores.prewriteOf(stores.now(), [put('row', 'new')])
  t.equal(stores.outcome(stores.ask('KvPrewrite', prewrite), 4_600), 'MaxTimestampNotSynced')
  t.equal(stores.outcome(stores.ask('KvPrewrite', prewrite, undefined, 600), 600), 'MaxTimestampNotSynced')
  t.equal(stores.outcome(stores.ask('KvGet', readOf(stores.now()))), 'ok')
  stores.cluster.mustPut('raw', 'value')
  t.equal(stores.cluster.mustGet('raw'), 'value')
})

t.test('prewrites that wait for the floor hold up no commit', async t => {
  const stores = new PausedStores()
  const startTs = stores.now()
  stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('row', 'new')]))
  stores.stopPdTime()
  stores.pause()
  stores.elect(2)
  const waiting = [1, 2].map(() => stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'newer')])))
  t.equal(stores.outcome(stores.ask('KvCommit', { keys: [row], startTs, commitTs: stores.now() })), 'ok')
  stores.run(4_500)
  t.strictSame(
    waiting.map(one => stores.outcome(one, 0)),
    ['MaxTimestampNotSynced', 'MaxTimestampNotSynced'],
  )
})

t.test("the horizon of a round ends with its voters, because commits renew only the lease's time", async t => {
  const stores = new PausedStores(4, { storeLeases: false })
  const ts = stores.now()
  stores.cluster.keeps = ({ message }) => message.type === MessageType.Heartbeat
  t.equal(stores.readAtOldLeader(ts), 'old')
  t.ok(stores.remove(4, 100))
  t.strictSame([stores.on(1).store!.leasedRegions().length, stores.readAtOldLeader(ts)], [1, 'waits'])
})

t.test('a replica that a split replaces keeps its horizon', async t => {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3, { startKey: utf8('a'), endKey: utf8('z') })
  const store = cluster.machines.find(machine => machine !== cluster.elect())!.store!
  store.useTime({ issuedMs: 1, estimateMs: 1, fetch: () => {} })
  const own = cluster.machines.findIndex(machine => machine.store === store)
  // The split will create region 1000, with the peers 1001 to 1003.
  const [to, from] = [own, (own + 1) % 3].map(
    (at): PeerRef => ({ peerId: peerId(1_001 + at), storeId: storeId(at + 1), role: 'voter' }),
  ) as [PeerRef, PeerRef]
  const region = {
    regionId: regionId(1_000),
    epoch: { confVer: 1, version: 2 },
    startKey: utf8('0'),
    endKey: utf8('1'),
  }
  const deliver = (fields: MessageFields, horizon = {}): void => {
    const sent = { ...message({ ...fields, from: from.peerId, to: to.peerId }), ...horizon }
    store.onRaft({ ...region, from, to, message: sent, isTombstone: false })
  }
  deliver({ type: MessageType.Heartbeat, term: 9 }, { horizonMs: 5_000 })
  const horizons: (number | undefined)[] = []
  cluster.keeps = ({ regionId, message }) => {
    if (message.type === MessageType.VoteResponse && message.term === 99) horizons.push(message.horizonMs)
    return regionId === region.regionId
  }
  cluster.mustSplit('m')
  cluster.world.runFor(900)
  deliver({ type: MessageType.Vote, term: 99, index: 99, logTerm: 9 })
  cluster.world.runFor(50)
  t.strictSame([store.peers(region.regionId)[0]!.region.peers.length, horizons], [3, [5_000]])
})

t.test('a lock request does not wait for the floor, so its rollback cannot overtake it', async t => {
  const stores = pausedWithPd()
  stores.elect(2)
  t.equal(stores.outcome(stores.ask('KvPessimisticLock', stores.lockOf(stores.now(), 'row', 9))), 'ok')
})

t.test(
  "an old timestamp that the store has not seen needs PD, because it may be another client's estimate",
  async t => {
    const stores = new PausedStores()
    for (const store of [1, 2, 3]) stores.withoutPd.add(store)
    stores.run(1_000)
    const ts = stores.now()
    stores.run(2_000)
    t.equal(stores.readAtOldLeader(ts), 'MaxTimestampNotSynced')
    stores.withoutPd.clear()
    t.equal(stores.readAtOldLeader(ts), 'old')
  },
)

t.test('a transfer passes the floor on', async t => {
  const stores = pausedWithPd()
  stores.elect(2)
  stores.handOver(3)
  t.strictSame(commitAboveOldLease(stores), safe)
})

t.test('the floor travels with the log, to a quorum that never had the lease', async t => {
  const stores = new PausedStores(5)
  for (const store of [4, 5]) stores.sever(1, store)
  stores.readFor(2_500)
  stores.stopPdTime()
  stores.pause()
  stores.elect(2)
  stores.cluster.isolate(3)
  t.ok(stores.remove(1, 5_000) && stores.remove(3, 5_000))
  stores.cluster.isolate(2)
  stores.elect(4)
  t.strictSame(commitAboveOldLease(stores), safe)
})

t.test('a leader with a floor does not leave a sole voter, which would forget it', async t => {
  const stores = pausedWithPd()
  stores.elect(2)
  t.strictSame([stores.remove(1, 5_000), stores.remove(3, 3_000)], [true, false])
  stores.continuePdTime()
  t.ok(stores.remove(3, 5_000))
  stores.restart(2)
  stores.elect(2)
  t.equal(stores.outcome(stores.ask('KvPrewrite', stores.prewriteOf(stores.now(), [put('row', 'new')]))), 'ok')
})

t.test('a split waits for the floor, and its new region for nothing', async t => {
  const stores = pausedWithPd()
  const { cluster } = stores
  stores.elect(2)
  let isSplit: boolean | undefined
  stores.on(2).store!.splitRegion(cluster.context(cluster.region()), [encodeBytes(key('s'))], result => {
    isSplit = result.ok
  })
  stores.run(1_000)
  t.equal(isSplit, undefined)
  stores.continuePdTime()
  cluster.world.until(() => isSplit !== undefined)
  const prewrite = stores.prewriteOf(stores.now(), [put('row', 'new')])
  const left = cluster.elect(1_000)
  const asked = stores.send('KvPrewrite', { ...prewrite, context: cluster.context(cluster.region(1_000)) }, left)
  t.strictSame([isSplit, stores.outcome(asked, 20)], [true, 'ok'])
})

t.test('a merge waits for the floor of its source', async t => {
  const stores = new PausedStores()
  const { cluster } = stores
  const [left] = cluster.mustSplit('b')
  stores.run(2_000)
  stores.stopPdTime()
  stores.pause()
  stores.elect(2)
  cluster.cut.clear()
  stores.resume()
  stores.run(2_000)
  cluster.operators.push({ kind: 'mergeRegion', ...cluster.region(), target: left!.regionId })
  const isMerged = (): boolean => stores.on(2).store!.peers(0).length === 1
  t.notOk(cluster.world.until(isMerged, 3_000))
  stores.continuePdTime()
  t.ok(cluster.world.until(isMerged, 5_000))
})

t.test('neither a transfer nor the death of a leader makes a transaction wait', async t => {
  const stores = new PausedStores()
  const prewrite = (name: string, startTs: Ts): string =>
    stores.outcome(stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put(name, 'new')])), 10)
  const startTs = stores.now()
  stores.handOver(2)
  t.equal(prewrite('a', startTs), 'ok')
  stores.readFor(1_000)
  stores.cluster.kill(stores.on(2))
  stores.elect(3)
  t.equal(prewrite('b', startTs), 'ok')
})

t.test('a leader that cannot reach PD confirms its reads, and offers no horizon far ahead', async t => {
  const stores = new PausedStores()
  for (const store of [1, 2, 3]) stores.withoutPd.add(store)
  stores.readFor(5_000)
  t.ok(stores.figure('store_index_reads_total') > 50)
  const oldTs = stores.now()
  const horizons = [0]
  stores.cluster.onSend = ({ message }) => horizons.push(message.horizonMs ?? 0)
  stores.readFor(500)
  t.ok(Math.max(...horizons) > 0 && Math.max(...horizons) < Number(oldTs >> 18n) - 3_000)
})

t.test('a new leader that cannot reach PD serves the transactions that began after the old lease', async t => {
  const stores = new PausedStores()
  const oldTs = stores.now()
  stores.withoutPd.add(2)
  stores.pause()
  stores.elect(2)
  const prewrite = (name: string, startTs: Ts): string =>
    stores.outcome(stores.ask('KvPrewrite', stores.prewriteOf(startTs, [put(name, 'new')])), 3_000)
  t.strictSame([prewrite('a', oldTs), prewrite('b', stores.now())], ['MaxTimestampNotSynced', 'ok'])
})

t.test('a distant PD adds no round to the reads of a leader', async t => {
  const stores = new PausedStores()
  stores.timestampMs = stores.timestampWayMs = 200
  stores.run(2_000)
  const before = stores.figure('store_index_reads_total')
  for (let round = 0; round < 20; round++) {
    const ts = stores.now()
    stores.run(200)
    stores.must('KvGet', readOf(ts))
  }
  t.equal(stores.figure('store_index_reads_total') - before, 0)
})
