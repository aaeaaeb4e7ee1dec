/** Commands of transactions over the wire, on a cluster: what they find, what they wait for, and what they are told. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { SimCluster } from '../client/sim-cluster.js'
import { key, TestClient, type Name } from './test-client.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

const cluster = await SimCluster.start()
const { test } = cluster
const { pd } = cluster.connection()
const client = new TestClient(cluster)
const ask = <N extends Name>(name: N, request: Omit<Requests[N], 'context'>): Promise<Responses[N]> =>
  client.ask(name, key(''), request)
const lock = (startTs: Ts, name: string, waitMs: number): Promise<Responses['KvPessimisticLock']> =>
  client.lock(startTs, name, waitMs)

const put = (name: string, value: string): Mutation => ({
  op: 'Put',
  key: key(name),
  value: utf8(value),
  assertion: 'None',
  pessimisticAction: 'SkipPessimisticCheck',
  expectedForUpdateTs: undefined,
})
const at = (ts: Ts): ReadAt => ({
  ts,
  isolation: 'SI',
  resolvedLocks: [],
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
})

const prewrite = (
  startTs: Ts,
  mutations: readonly Mutation[],
  more: Partial<Requests['KvPrewrite']> = {},
): Promise<Responses['KvPrewrite']> => client.prewrite(startTs, mutations, more)
const rowsOf = ({ rows }: Pick<Responses['KvGet'], 'rows'>): string[] =>
  rows.unpack().map(row => `${fromUtf8(row.key.subarray(4))}=${fromUtf8(row.value)}`)

test('two phases; a reader meets the lock, then the value, and the past stays as it was', async t => {
  const before = await pd.tso(1)
  const startTs = await pd.tso(1)
  t.same((await prewrite(startTs, [put('za', 'one'), put('zb', 'x'.repeat(1_100))])).errors, [])
  const met = await ask('KvGet', { at: at(await pd.tso(1)), keys: [key('za'), key('zb')] })
  t.same(
    met.errors.map(error => error.kind),
    ['Locked', 'Locked'],
  )
  const commitTs = await pd.tso(1)
  t.same((await ask('KvCommit', { keys: [key('za'), key('zb')], startTs, commitTs })).errors, [])
  t.same(rowsOf(await ask('KvGet', { at: at(commitTs), keys: [key('za'), key('zc')] })), ['za=one'])
  t.same(rowsOf(await ask('KvGet', { at: at(before), keys: [key('za')] })), [])
  const scanned = await ask('KvScan', {
    at: at(commitTs),
    start: encodeBytes(key('z')),
    end: new Uint8Array(0),
    isReverse: false,
    rowsMax: 10,
    keysOnly: false,
    sampleStep: 0,
  })
  t.same(rowsOf(scanned), ['za=one', `zb=${'x'.repeat(1_100)}`])
  t.equal((await prewrite(startTs, [put('za', 'late')])).errors.length, 0, 'a late copy is told what the first one was')
  t.equal((await prewrite(before, [put('za', 'old')])).errors[0]?.kind, 'WriteConflict')
})

test('one phase, as soon as the leader knows what others have read', async t => {
  const once = async (): Promise<Ts> =>
    (await prewrite(await pd.tso(1), [put('one-pc', 'v')], { tryOnePc: true })).onePcCommitTs
  let commitTs = await once()
  for (let tries = 0; commitTs === tsZero && tries < 20; tries++) {
    const startTs = await pd.tso(1)
    await ask('KvBatchRollback', { keys: [key('one-pc')], startTs })
    await ask('KvResolveLock', { keys: [], fates: await locksOf() })
    commitTs = await once()
  }
  t.ok(commitTs > tsZero)
  t.same(rowsOf(await ask('KvGet', { at: at(commitTs), keys: [key('one-pc')] })), ['one-pc=v'])
})

async function locksOf(): Promise<{ startTs: Ts; commitTs: Ts }[]> {
  const found = await ask('KvScanLock', {
    start: encodeBytes(key('')),
    end: new Uint8Array(0),
    maxTs: await pd.tso(1),
    locksMax: 100,
  })
  return found.locks.map(one => ({ startTs: one.lockVersion, commitTs: tsZero }))
}

test('a waiter gets the lock when its holder finishes', async t => {
  const first = await pd.tso(1)
  const second = await pd.tso(1)
  t.same((await lock(first, 'row', 0)).errors, [])
  t.equal((await lock(second, 'row', 0)).errors[0]?.kind, 'Locked', 'who does not wait is told at once')
  t.equal((await lock(second, 'row', 50)).errors[0]?.kind, 'Locked', 'and who waits in vain, later')
  const waits = lock(second, 'row', 10_000)
  await ask('KvPessimisticRollback', { keys: [key('row')], startTs: first, forUpdateTs: first })
  t.same((await waits).errors, [])
  await ask('KvPessimisticRollback', { keys: [], startTs: second, forUpdateTs: second })
  t.same(await locksOf(), [])
})

test('of two transactions that wait for each other, one gets a deadlock error and the other continues', async t => {
  const first = await pd.tso(1)
  const second = await pd.tso(1)
  await lock(first, 'left', 0)
  await lock(second, 'right', 0)
  const asked = [lock(first, 'right', 10_000), lock(second, 'left', 10_000)] as const
  const {
    errors: [error],
  } = await Promise.race(asked)
  // Whoever closed the circle; the order in which they came to wait is theirs.
  const isFirst = error?.kind === 'Deadlock' && error.startTs === first
  const [victim, other, held] = isFirst ? [first, second, 'left'] : [second, first, 'right']
  t.match(error, { kind: 'Deadlock', startTs: victim, waitChain: [{ txn: other, waitForTxn: victim, key: key(held) }] })
  await ask('KvPessimisticRollback', { keys: [], startTs: victim, forUpdateTs: victim })
  t.same((await asked[isFirst ? 1 : 0]).errors, [])
  await ask('KvPessimisticRollback', { keys: [], startTs: other, forUpdateTs: other })
})

test('a deadlock through a lock that has just changed hands is found at once', async t => {
  const holder = await pd.tso(1)
  const heir = await pd.tso(1)
  const other = await pd.tso(1)
  const release = (startTs: Ts): Promise<unknown> =>
    ask('KvPessimisticRollback', { keys: [], startTs, forUpdateTs: startTs })
  await lock(holder, 'hot', 0)
  await lock(other, 'cold', 0)
  const inherited = lock(heir, 'hot', 10_000)
  const waiting = lock(other, 'hot', 10_000)
  await cluster.pause(50)
  await release(holder)
  t.same((await inherited).errors, [])
  const startMs = cluster.nowMs
  const closing = lock(heir, 'cold', 10_000)
  const {
    errors: [error],
  } = await Promise.race([waiting, closing])
  t.match(error, { kind: 'Deadlock', startTs: other, waitChain: [{ txn: heir, waitForTxn: other, key: key('cold') }] })
  t.ok(cluster.nowMs - startMs < 100, `after ${cluster.nowMs - startMs} simulated ms`)
  await release(other)
  t.same((await closing).errors, [])
  await release(heir)
})
