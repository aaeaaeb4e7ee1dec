/** Prewrites that carry reads, at one region's leader. */
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { peerId, regionId, storeId, type Ts } from '../../src/common/ids.js'
import { tsMax, tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import type { Requests } from '../../src/wire/messages.js'
import type { CarriedReads } from '../../src/wire/txn-messages.js'
import { key, put, TxnStores } from './stores.js'

type Prewrite = Omit<Requests['KvPrewrite'], 'context'>
type Reads = (name: string) => CarriedReads
const bound = (name: string): Uint8Array => encodeBytes(key(name))
const ofKey: Reads = name => ({ readKeys: [key(name)] })
const ofRange: Reads = name => ({ readBounds: [bound(name), bound(`${name}z`)] })

class Kit extends TxnStores {
  constructor(readonly reads: Reads = ofKey) {
    super()
    this.settle()
  }

  /** Lets the leader sync max_ts and learn PD's time, so that it requests no timestamp during a test. */
  settle(): void {
    this.cluster.world.runFor(2_000)
    this.write('settle')
    this.cluster.world.runFor(20)
  }

  /** The commit of a transaction that has read one key or range, and writes another key. */
  derive(read: string, written: string, startTs = this.now(), issuedTs = this.now()): Prewrite {
    const more = { minCommitTs: tsNext(issuedTs), readTs: startTs, ...this.reads(read) }
    return this.prewriteOf(startTs, [put(written, 'derived')], more)
  }

  /** @returns the commit timestamp, or 0 after a fallback */
  send1pc(request: Prewrite): Ts {
    const { errors, onePcCommitTs } = this.must('KvPrewrite', request)
    if (errors.length > 0) throw new Error(errors[0]!.kind)
    return onePcCommitTs
  }

  write(name: string, startTs = this.now(), minCommitTs = tsNext(startTs)): Ts {
    return this.send1pc(this.prewriteOf(startTs, [put(name, 'new')], { tryOnePc: true, minCommitTs }))
  }

  read(name: string, ts: Ts): string {
    const at = {
      ts,
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      needCommitTs: false,
      isIssued: true,
    } as const
    const { errors, rows } = this.must('KvGet', { keys: [key(name)], at } as unknown as Requests['KvGet'])
    return errors[0]?.kind ?? (rows.length === 0 ? 'absent' : 'present')
  }

  get requestedTimestamps(): number {
    const metrics = this.txnsOf(this.cluster.leader()!).metrics()
    return metrics['txn_obtained_timestamps_total{outcome="ok"}']!
  }
}

for (const [name, reads] of Object.entries({ key: ofKey, range: ofRange })) {
  void t.test(`${name}: unchanged reads commit in one phase, and a change leaves ordinary locks`, async t => {
    const kit = new Kit(reads)
    kit.write('a')
    const request = kit.derive('a', 'b')
    t.equal(kit.send1pc(request), request.minCommitTs)
    t.equal(kit.read('b', request.minCommitTs), 'present')

    const startTs = kit.now()
    kit.write('a')
    const stale = kit.derive('a', 'c', startTs)
    t.equal(kit.send1pc(stale), tsZero)
    t.equal(kit.read('c', kit.now()), 'Locked')
    t.equal(kit.send1pc(stale), tsZero, 'a repeated request keeps them')
  })

  void t.test(`${name}: its own write is no obstacle, nor is a pessimistic lock`, async t => {
    const kit = new Kit(reads)
    t.not(kit.send1pc(kit.derive('a', 'a')), tsZero)
    const holderTs = kit.now()
    kit.must('KvPessimisticLock', kit.lockOf(holderTs, 'b'))
    const commitTs = kit.send1pc(kit.derive('b', 'c'))
    t.not(commitTs, tsZero)
    const mutations = [put('b', '', { pessimisticAction: 'DoPessimisticCheck' })]
    t.equal(kit.send1pc(kit.prewriteOf(holderTs, mutations, { tryOnePc: true, forUpdateTs: holderTs })), commitTs)
  })

  void t.test(`${name}: a later writer of the reads may tie with the commit, but not precede it`, async t => {
    const kit = new Kit(reads)
    const early = kit.now()
    const commitTs = kit.send1pc(kit.derive('a', 'b'))
    t.equal(kit.write('a', early), commitTs)
    kit.transfer()
    kit.settle()
    t.ok(kit.write('a1', early) > commitTs, 'a new leader')
  })

  void t.test(`${name}: the check includes the commit timestamp`, async t => {
    const kit = new Kit(reads)
    const first = kit.now()
    const second = kit.now()
    const third = kit.now()
    const issuedTs = kit.now()
    const commitTs = kit.send1pc(kit.derive('a', 'b', first, issuedTs))
    t.equal(kit.send1pc(kit.derive('c', 'd', second, issuedTs)), commitTs)
    t.equal(kit.send1pc(kit.derive('b', 'a', third, issuedTs)), tsZero)
  })

  void t.test(`${name}: of two prewrites in flight that read each other's key, one commits`, async t => {
    const kit = new Kit(reads)
    const requests = [kit.derive('a', 'b'), kit.derive('b', 'a')]
    kit.stallLogs(true)
    const asked = requests.map(request => kit.ask('KvPrewrite', request))
    kit.cluster.world.runFor(20)
    kit.stallLogs(false)
    t.same(
      asked.map(one => kit.answerOf(one).onePcCommitTs),
      [requests[0]!.minCommitTs, tsZero],
    )
  })

  void t.test(`${name}: a stored lock forces two phases`, async t => {
    const kit = new Kit(reads)
    const startTs = kit.now()
    kit.must('KvPrewrite', kit.prewriteOf(kit.now(), [put('a', '')]))
    t.equal(kit.send1pc(kit.derive('a', 'b', startTs)), tsZero)
  })

  void t.test(`${name}: a repeated prewrite finds its commit although the reads have changed since`, async t => {
    const kit = new Kit(reads)
    const request = kit.derive('a', 'b')
    const commitTs = kit.send1pc(request)
    kit.write('a')
    kit.write('b')
    t.equal(kit.send1pc(request), commitTs)
    kit.transfer()
    t.equal(kit.send1pc(request), commitTs, 'at a new leader')
  })
}

void t.test('a two-phase prewrite that the check did not see meets the commit in its own check', async t => {
  const kit = new Kit()
  const rivalTs = kit.now()
  kit.stallLogs(true)
  const rival = kit.ask('KvPrewrite', kit.prewriteOf(rivalTs, [put('a', '')]))
  kit.cluster.world.runFor(5)
  const own = kit.ask('KvPrewrite', kit.derive('a', 'b'))
  kit.cluster.world.runFor(5)
  kit.stallLogs(false)
  kit.answerOf(rival)
  const commitTs = kit.answerOf(own).onePcCommitTs
  const check = { keys: [key('b')], bounds: [], readTs: rivalTs, commitTs, passedLocks: [rivalTs] }
  t.match(kit.must('KvCheckReads', check).errors, [{ kind: 'WriteConflict' }])
})

void t.test('commits do not run ahead of PD', async t => {
  const kit = new Kit()
  const starts = [kit.now(), kit.now(), kit.now()]
  const issuedTs = kit.now()
  for (const [at, startTs] of starts.entries())
    t.equal(kit.send1pc(kit.derive('a', `b${at}`, startTs, issuedTs)), tsNext(issuedTs))
})

void t.test('a commit above max_ts needs proof that PD has reached it', async t => {
  const kit = new Kit()
  const afterRead = (name: string, protocol: Kit['protocol'], lead = 0n): Ts => {
    const request = kit.derive('a', name)
    kit.protocol = protocol
    kit.read('other', (kit.now() + lead) as Ts)
    kit.protocol = undefined
    return kit.send1pc(request)
  }
  t.not(afterRead('b', undefined), tsZero)
  t.equal(kit.requestedTimestamps, 0, "karst's client has the proof")
  t.not(afterRead('c', 'kvproto'), tsZero)
  t.equal(kit.requestedTimestamps, 1, "TiKV's clients do not")
  kit.withoutPd.add(kit.cluster.leader()!.id)
  t.equal(afterRead('d', 'kvproto'), tsZero, 'PD does not respond')
  kit.withoutPd.clear()
  kit.pdAheadMs = -1_000
  t.equal(afterRead('e', 'kvproto', 1_000n << 18n), tsZero, 'PD is behind')
})

void t.test('a leader change during the check fails the write', async t => {
  const kit = new Kit()
  const request = kit.derive('a', 'b')
  kit.protocol = 'kvproto'
  kit.read('other', kit.now())
  kit.protocol = undefined
  kit.timestampMs = 400
  const asked = kit.ask('KvPrewrite', request)
  kit.cluster.world.runFor(5)
  t.equal(kit.read('b', kit.now()), 'Locked', 'readers wait meanwhile')
  kit.transfer()
  kit.cluster.world.until(() => asked.result !== undefined)
  t.equal(asked.result!.ok, false)
  t.equal(kit.read('b', kit.now()), 'absent')
})

void t.test('what the leader cannot check takes two phases', async t => {
  const kit = new Kit()
  const bounds = Array.from({ length: 2 * 4_096 }, (_, at) => bound(`${10_000 + at}`))
  t.equal(kit.send1pc({ ...kit.derive('a', 'b'), readBounds: bounds }), tsZero, 'more than one request checks')
  const mutations = [put('c', '', { op: 'CheckNotExists' })]
  t.equal(kit.send1pc({ ...kit.derive('a', 'c'), mutations }), tsZero, 'a mutation without a record')
  const readTs = kit.now()
  const safePoint = kit.now()
  for (const { store } of kit.cluster.machines) store!.onSafePoint(safePoint)
  t.equal(kit.send1pc({ ...kit.derive('a', 'd'), readTs }), tsZero, 'a snapshot below the safe point')
})

void t.test('the commit is above a snapshot that was taken after the start', async t => {
  const kit = new Kit()
  const request = { ...kit.derive('a', 'b'), readTs: kit.now() }
  t.ok(kit.send1pc({ ...request, minCommitTs: tsNext(request.startTs) }) > request.readTs)
})

const elsewhere = {
  regionId: regionId(99),
  epoch: { confVer: 1, version: 1 },
  peerId: peerId(99),
  storeId: storeId(1),
  keys: 1,
  ranges: 0,
}

void t.test("a commit takes two phases if another region's leader refuses the check, or is silent", async t => {
  const kit = new Kit()
  const other = kit.cluster.machines.find(({ id }) => id !== kit.cluster.leader()!.id)!.id
  const far = (written: string): Prewrite => ({
    ...kit.derive('a', written),
    readRegions: [{ ...elsewhere, storeId: other }],
  })
  t.equal(kit.send1pc(far('b')), tsZero)
  kit.responseMs.set(other, 60_000)
  const sentAtMs = kit.cluster.world.nowMs
  t.equal(kit.send1pc(far('c')), tsZero)
  t.ok(kit.cluster.world.nowMs - sentAtMs < 600, 'after half a second')
})

void t.test('commits do not keep waiting for a silent store, and try it again later', async t => {
  const kit = new Kit()
  const { world, machines } = kit.cluster
  const [silent, healthy] = machines.map(({ id }) => id).filter(id => id !== kit.cluster.leader()!.id)
  kit.responseMs.set(silent!, 60_000)
  kit.responseMs.set(healthy!, 200)
  const commitMs = (written: string, storeId = silent!): number => {
    const sentAtMs = world.nowMs
    kit.send1pc({ ...kit.derive('a', written), readRegions: [{ ...elsewhere, storeId }] })
    return Math.round((world.nowMs - sentAtMs) / 100) * 100
  }
  t.strictSame([commitMs('b'), commitMs('c'), commitMs('d')], [500, 0, 0])
  t.strictSame([commitMs('e', healthy), commitMs('f', healthy)], [200, 200], 'other stores still get the check')
  world.runFor(10_000)
  t.strictSame([commitMs('g'), commitMs('h')], [500, 0])
})

void t.test('a check for another store raises max_ts only to what PD has issued', async t => {
  const kit = new Kit()
  const early = kit.now()
  const readTs = kit.now()
  const commitTs = tsNext(kit.now())
  const check = { keys: [key('a')], bounds: [], readTs, commitTs, passedLocks: [] }
  t.strictSame(kit.must('KvCheckCarriedReads', check).errors, [])
  t.equal(kit.write('a', early), commitTs)
  t.match(
    kit.must('KvCheckCarriedReads', check).errors,
    [{ kind: 'WriteConflict' }],
    'it includes the commit timestamp',
  )
})

void t.test('invalid reads are refused', async t => {
  const kit = new Kit()
  const changes: Partial<Prewrite>[] = [
    { tryOnePc: true },
    { secondaries: [] },
    { readTs: undefined },
    { readTs: tsMax },
    { readKeys: undefined },
    { readKeys: [new Uint8Array()] },
    { readBounds: [bound('b'), bound('a')] },
    { readBounds: [bound('a')] },
    { readRegions: [{ ...elsewhere, keys: 2 }] },
    { readRegions: [elsewhere, { ...elsewhere, keys: 0 }] },
    { readRegions: [{ ...elsewhere, ranges: 1 }] },
    { readKeys: [key('a'), key('c')], readRegions: [elsewhere] },
    { readKeys: Array.from({ length: 17 }, (_, at) => key(`${10 + at}`)), readRegions: Array(17).fill(elsewhere) },
  ]
  for (const change of changes)
    t.match(kit.ask('KvPrewrite', { ...kit.derive('a', 'b'), ...change }).result, {
      error: { kind: 'InvalidArgument' },
    })
  t.equal(kit.read('b', kit.now()), 'absent')
})
