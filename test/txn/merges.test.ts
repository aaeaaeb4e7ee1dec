/** What leaders and followers know of transactions, when two regions become one. */
import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { regionId, type Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { noExtras } from '../../src/wire/context.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { key, put, TxnStores } from './stores.js'
import type { Name } from './test-client.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

/** Keys before `m` are in the source, the others in region 1, which another store leads. */
class Halves extends TxnStores {
  readonly source = this.cluster.mustSplit('x\0\0\0m')[0]!.regionId

  constructor() {
    super()
    if (this.cluster.elect(this.source) === this.cluster.leader()) this.transfer()
    this.cluster.world.runFor(100)
  }

  atSource<N extends Name>(name: N, request: Omit<Requests[N], 'context'>): Responses[N] {
    const context = this.cluster.context(this.cluster.region(this.source))
    return this.answerOf(
      this.send(name, { ...request, context } as unknown as Requests[N], this.cluster.leader(this.source)!),
    )
  }

  /** @param last  runs in the moment before the source's leader hears of it */
  merge(last: () => void = () => {}): void {
    const { cluster, source } = this
    cluster.operators.push({
      kind: 'mergeRegion',
      regionId: source,
      epoch: cluster.region(source).epoch,
      target: regionId(1),
    })
    last()
    cluster.leader(source)!.store!.onPdForgot()
    if (!cluster.world.until(() => cluster.machines.every(({ store }) => store!.peers(0).length === 1), 5_000))
      throw new Error('no merge')
    cluster.operators.length = 0
  }
}

const getOf = (name: string, ts: Ts): Omit<Requests['KvGet'], 'context'> => ({
  at: {
    ts,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  },
  keys: [key(name)],
})

t.test('the safe timestamp of the target says nothing of the keys that it takes', t => {
  const stores = new Halves()
  const { world, machines } = stores.cluster
  const startTs = stores.now()
  stores.atSource('KvPrewrite', stores.prewriteOf(startTs, [put('a', 'slow')], { lockTtl: 60_000n }))
  const commitTs = stores.now()
  world.runFor(3_000)
  stores.merge()
  const staleReads = (ts: Ts) =>
    machines.map(machine => stores.ask('KvGet', getOf('a', ts), machine, 5_000, { ...noExtras, readMode: 'stale' }))
  for (const { result } of staleReads(commitTs)) t.match(result, { ok: false, error: { kind: 'DataIsNotReady' } })
  world.runFor(50)
  const watch = (after: Ts) =>
    stores.must('KvWatch', {
      start: encodeBytes(key('a')),
      end: encodeBytes(key('z')),
      after,
      afterKey: emptyBytes,
      wanted: tsZero,
      waitMs: 3_000,
    })
  const { next } = watch(startTs)
  t.ok(next < commitTs, 'nor does the mark of a watch pass the lock')
  for (const asked of staleReads(startTs))
    t.equal(stores.answerOf(asked).rows.length, 0, 'what is older than the lock is answered')
  stores.must('KvCommit', { keys: [key('a')], startTs, commitTs })
  t.equal(watch(next).changes.length, 1)
  world.runFor(2_000)
  for (const asked of staleReads(commitTs)) t.equal(fromUtf8(stores.answerOf(asked).rows.unpack()[0]!.value), 'slow')
  t.end()
})

t.test('no commit timestamp is calculated below what the source has served', t => {
  for (const how of [{ tryOnePc: true }, { secondaries: [] }]) {
    const stores = new Halves()
    stores.protocol = 'kvproto'
    stores.timestampMs = 3_000
    const startTs = stores.now()
    stores.cluster.world.runFor(10)
    const readTs = stores.now()
    stores.merge(() => {
      stores.atSource('KvGet', getOf('a', readTs))
    })
    const prewrite = stores.prewriteOf(startTs, [put('a', 'value')], how)
    const early = stores.ask('KvPrewrite', prewrite)
    stores.cluster.world.runFor(3_100)
    t.match(early.result, { ok: false, error: { kind: 'MaxTimestampNotSynced' } })
    const { minCommitTs, onePcCommitTs } = stores.must('KvPrewrite', prewrite)
    t.ok(('tryOnePc' in how ? onePcCommitTs : minCommitTs) > readTs)
  }
  t.end()
})

t.test('locks in the memory of the source, and its rollbacks, hold in the target', t => {
  const stores = new Halves()
  const owner = stores.now()
  const rolledBack = stores.now()
  stores.atSource('KvBatchRollback', { keys: [key('b')], startTs: rolledBack })
  stores.merge(() => {
    t.same(stores.atSource('KvPessimisticLock', stores.lockOf(owner, 'a')).errors, [])
  })
  t.match(stores.must('KvPessimisticLock', stores.lockOf(stores.now(), 'a')).errors, [
    { kind: 'Locked', lock: { lockVersion: owner } },
  ])
  t.match(stores.must('KvPrewrite', stores.prewriteOf(rolledBack, [put('b', 'again')])).errors, [
    { kind: 'WriteConflict' },
  ])
  const locked = put('a', 'mine', { pessimisticAction: 'DoPessimisticCheck' })
  t.same(stores.must('KvPrewrite', stores.prewriteOf(owner, [locked], { forUpdateTs: owner })).errors, [])
  t.end()
})

t.test('lock waiters and watchers in the source are redirected at once', t => {
  const stores = new Halves()
  const { cluster, source } = stores
  stores.atSource('KvPessimisticLock', stores.lockOf(stores.now(), 'a'))
  const context = cluster.context(cluster.region(source))
  const leader = cluster.leader(source)!
  const range = {
    start: encodeBytes(key('a')),
    end: encodeBytes(key('c')),
    afterKey: emptyBytes,
    wanted: tsZero,
    waitMs: 9_000,
  }
  const { next } = stores.atSource('KvWatch', { ...range, after: stores.now() })
  const waiting = [
    stores.send('KvPessimisticLock', { ...stores.lockOf(stores.now(), 'a', 9_000), context }, leader),
    stores.send('KvWatch', { ...range, after: next, context }, leader),
  ]
  cluster.world.runFor(100)
  t.same(waiting, [{}, {}])
  stores.merge()
  t.same(
    waiting.map(({ result }) => result?.ok),
    [false, false],
  )
  t.end()
})
