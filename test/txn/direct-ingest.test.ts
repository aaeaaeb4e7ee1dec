import { deepEqual } from 'node:assert/strict'
import t from 'tap'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import type { KeyError } from '../../src/common/keys/key-error.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { Cf } from '../../src/engine/api.js'
import { readBatch } from '../../src/engine/batch-writer.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { unknownChange } from '../../src/mvcc/last-change.js'
import { encodeWrite, newWrite, WriteType } from '../../src/mvcc/write.js'
import { boundsOf, recordsOf } from '../../src/txn/direct-ingest.js'
import { SimCluster } from '../client/sim-cluster.js'
import { contextOf, key, TestClient } from './test-client.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

const cluster = await SimCluster.start()
const { test } = cluster
const { pd } = cluster.connection()
const client = new TestClient(cluster)
const rows = [0, 1, 255, 256, 1_024, 1_025, 70_000].map((bytes, at) => ({
  key: key('k'.repeat(at + 1)),
  value: utf8('v'.repeat(bytes)),
}))

async function ingest(commitTs: Ts): Promise<readonly KeyError[] | undefined> {
  const route = await client.routeOf(key(''))
  const request = { context: contextOf(route), commitTs, rows: PackedRows.of(rows), deletes: [], isRangeUnused: true }
  const called = await client.call('KvIngest', route.leader!.storeId, request)
  return called.answered && called.result.ok ? called.result.value.errors : undefined
}

test('the records are those of the MVCC codec', async t => {
  const commitTs = await pd.tso(1)
  const expected = rows.flatMap(row => {
    const version = versionKey(encodeBytes(row.key), commitTs)
    const isLong = row.value.length > 1_024
    const write = encodeWrite(newWrite(WriteType.Put, commitTs, isLong ? undefined : row.value, unknownChange, 0n))
    return [[Cf.Write, version, write], ...(isLong ? [[Cf.Default, version, row.value]] : [])]
  })
  const records = [...readBatch(recordsOf(PackedRows.of(rows), commitTs))]
  t.same(
    records.map(record => [record.cf, record.key, record.value]),
    expected,
  )
})

test('rows are readable from their timestamp on, and a repeated request changes nothing', async t => {
  const before = await pd.tso(1)
  const commitTs = await pd.tso(1)
  for (let round = 0; round < 2; round++) t.same(await ingest(commitTs), [])
  for (const [ts, expected] of [
    [before, []],
    [commitTs, rows],
  ] as const) {
    const at = {
      ts,
      isolation: 'SI',
      resolvedLocks: [],
      committedLocks: [],
      isReplicaRead: false,
      isIssued: true,
      needCommitTs: false,
    } as const
    t.same((await client.ask('KvGet', key(''), { at, keys: rows.map(row => row.key) })).rows.unpack(), expected)
  }
})

test('a timestamp ahead of PD, unordered keys and raw keys are refused', async t => {
  t.match(await ingest(((await pd.tso(1)) + (1n << 50n)) as Ts), [{ kind: 'Abort' }])
  const check = (...keys: Uint8Array[]) => boundsOf(PackedRows.of(keys.map(one => ({ key: one, value: utf8('v') }))))
  t.same(check(key('a'), key('ab'), key('b')), [key('a'), key('b')])
  for (const second of ['b', 'ab', '']) t.match(check(key('b'), key(second)), { reason: /ascending/ })
  t.match(check(utf8('r\0\0\0a')), { reason: /must start with/ })
  t.match(check(new Uint8Array()), { reason: /empty/ })
  t.match(check(key('k'.repeat(9_000))), { limit: 'keyBytesMax' })
})

async function ingestOne(name: string, commitTs: Ts, value?: string): Promise<void> {
  const [puts, deletes] = value === undefined ? [[], [key(name)]] : [[{ key: key(name), value: utf8(value) }], []]
  const route = await client.routeOf(key(name))
  const request = { context: contextOf(route), commitTs, rows: PackedRows.of(puts), deletes }
  deepEqual(await client.call('KvIngest', route.leader!.storeId, request), {
    answered: true,
    result: { ok: true, value: { errors: [] } },
  })
}

async function valueAt(name: string, ts: Ts): Promise<string | undefined> {
  const at = {
    ts,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  } as const
  const [row] = (await client.ask('KvGet', key(name), { at, keys: [key(name)] })).rows.unpack()
  return row && fromUtf8(row.value)
}

/** @returns a function that counts the files that each store has ingested since this call */
function countFiles(): () => number[] {
  const totals = (): number[] => cluster.world.storeHosts.map(host => host.store!.metrics().ingests_total!)
  const before = totals()
  return () => totals().map((total, at) => total - before[at]!)
}

test('a version under a newer change is ingested as a file, and stays hidden by it', async t => {
  const filesIngested = countFiles()
  const first = await pd.tso(1)
  const second = await pd.tso(1)
  await ingestOne('hidden', second)
  t.same(filesIngested(), [0, 0, 0])
  await ingestOne('hidden', first, 'old')
  t.same([await valueAt('hidden', first), await valueAt('hidden', second)], ['old', undefined])
  await cluster.pause(500)
  t.same(filesIngested(), [1, 1, 1])
})

test('below the safe point every replica forgets a later Delete, whether or not it had collected it', async t => {
  const filesIngested = countFiles()
  const first = await pd.tso(1)
  const second = await pd.tso(1)
  await ingestOne('restored', second)
  const safePoint = await pd.tso(1)
  for (const host of cluster.world.storeHosts) host.store!.onSafePoint(safePoint)
  await ingestOne('restored', first, 'old')
  t.equal(await valueAt('restored', await pd.tso(1)), 'old')
  await cluster.pause(500)
  t.same(filesIngested(), [1, 1, 1])
})
