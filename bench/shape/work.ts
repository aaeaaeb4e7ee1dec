/** What each row does. It changes the same amount of data at both sizes, and checks that the store did its part. */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { emptyBytes, equalBytes, toHex } from '../../src/common/encoding/bytes.js'
import { peerId, type StoreId } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { inParallel } from '../harness/processes.js'
import type { Cost } from './bounds.js'
import { keyAfter, keyOf, regionRows, type Rows } from './data.js'
import type { RowName } from './rows.js'
import { defaultTimers, regionBytes } from './scale.js'
import { InvalidRow } from './scaled-store.js'
import { emptyRegions, type ShapeCluster } from './shape-cluster.js'

const compactedRows = 1_000
const tableRegions = 4
const ttlSeconds = 3
const idleMs = 60_000
const sampledRows = 200
const readers = 32

/** Keys with the values that a read must return. */
export type Expected = readonly (readonly [key: string, value: Uint8Array | undefined])[]

export const range = (first: number, count: number): number[] => Array.from({ length: count }, (_, at) => first + at)
export const loaded = (rows: Rows, indexes: readonly number[]): Expected =>
  indexes.map(at => [keyOf(at), rows.value(at)])

/** Measures `work` and all background work that follows from it. */
const measure = ({ store }: ShapeCluster, work: () => Promise<void>): Promise<Cost> =>
  store.measure(async () => {
    await work()
    await store.settle()
  })

export async function checkRows({ client }: ShapeCluster, { mode }: Rows, expected: Expected): Promise<void> {
  const snapshot = client.snapshot()
  await inParallel(expected.length, readers, async at => {
    const [key, value] = expected[at]!
    const found = await (mode === 'txn' ? snapshot.get(key) : client.raw.get(key))
    if (found === undefined ? value !== undefined : value === undefined || !equalBytes(found, value))
      throw new InvalidRow(`the ${mode} row ${key} ${found === undefined ? 'is missing' : 'has the wrong value'}`)
  })
}

/** The number of versions that the engine has of each transactional key. */
export const versionsOf = ({ store, data }: ShapeCluster, keys: readonly string[]): Promise<number[]> =>
  Promise.all(keys.map(key => store.probe('versions', toHex(data.txn.engineKey(key)))))

/** Commits a transaction, and waits for its secondary keys, which the client commits in the background. */
async function commit(cluster: ShapeCluster, rows: Expected): Promise<void> {
  const keys = rows.map(([key]) => key)
  const before = await versionsOf(cluster, keys)
  await cluster.client.transact(txn => {
    for (const [key, value] of rows) txn.put(key, value!)
  })
  await cluster.store.until('all keys of the transaction are committed', async () =>
    (await versionsOf(cluster, keys)).every((versions, at) => versions > before[at]!),
  )
}

/** New rows near both ends of the transactional keys, where TiDB writes its metadata and its system tables. */
const nearEnds = ({ data: { txn } }: ShapeCluster, offset: number): Expected =>
  [1, txn.count - 2].map(index => [keyAfter(index, offset), txn.value(offset)])

/** Stages and ingests the rows of one empty region, as an import does. @param expirySeconds  for raw rows */
async function importRegion(cluster: ShapeCluster, rows: Rows, region: number, expirySeconds = 0): Promise<Expected> {
  const imported = range(region * regionRows, regionRows).map(at => [keyAfter(rows.gap, at), rows.value(at)] as const)
  const isRaw = rows.mode === 'raw'
  const packed = PackedRows.of(
    imported.map(([key, value]) => ({
      key: rows.wireKey(key),
      value: isRaw ? storedValue(value, expirySeconds) : value,
    })),
  )
  const { context } = await cluster.karst.routeOf(rows.engineKey(imported[0]![0]))
  const fileId = randomBytes(16)
  const commitTs = isRaw ? tsZero : await cluster.pd.tso(1)
  const file = { context, fileId, sequence: 0, commitTs, rows: packed, isDelete: emptyBytes, isLast: true }
  await cluster.call('StageRows', file)
  await cluster.call('IngestFiles', { context, fileIds: [fileId] })
  return imported
}

async function importAndCompact(cluster: ShapeCluster): Promise<Cost> {
  const {
    store,
    data: { txn },
  } = cluster
  const written = nearEnds(cluster, 1)
  const first = txn.regionAt(5 / 8)
  const failures = async (): Promise<number> => (await store.probe('stats')).rangeCompactions!.failed
  const failuresBefore = await failures()
  let imported: Expected = []
  const cost = await measure(cluster, async () => {
    imported = await importRegion(cluster, txn, 0)
    await commit(cluster, written)
    const start = txn.engineKey(keyOf(first))
    const end = txn.engineKey(keyOf(first + compactedRows))
    await cluster.call('CompactRange', { start, end, isPoll: false })
  })
  if ((await failures()) > failuresBefore || cost.compactedBytes === 0) throw new InvalidRow('the compaction failed')
  await checkRows(cluster, txn, [...imported, ...written])
  return cost
}

async function collectVersions(cluster: ShapeCluster): Promise<Cost> {
  const {
    store,
    changed,
    data: { txn },
  } = cluster
  const overwritten = [2, txn.count - 3]
  const written: Expected = [...nearEnds(cluster, 2), ...overwritten.map(at => [keyOf(at), txn.value(at + 1)] as const)]
  for (const index of overwritten) changed.add(index)
  const cost = await measure(cluster, async () => {
    await commit(cluster, written)
    await cluster.advanceSafePoint()
    await store.until('GC has collected the old versions', async () =>
      (await versionsOf(cluster, overwritten.map(keyOf))).every(versions => versions === 1),
    )
  })
  await checkRows(cluster, txn, written)
  return cost
}

/** Waits until the tables on disk have shrunk from `fromBytes` by at least half of the regions' size. */
const untilFreed = ({ store }: ShapeCluster, fromBytes: number, regions: number): Promise<void> =>
  store.until('the space is freed', () => fromBytes - store.tableBytes >= (regions * regionBytes) / 2)

async function dropTable(cluster: ShapeCluster): Promise<Cost> {
  const {
    store,
    client,
    changed,
    data: { txn },
  } = cluster
  const first = txn.regionAt(1 / 4)
  const dropped = range(first, tableRegions * regionRows)
  const end = first + dropped.length
  for (const index of dropped) changed.add(index)
  const cost = await measure(cluster, async () => {
    const { tableBytes } = store
    await client.destroyRange({ start: txn.engineKey(keyOf(first)), end: txn.engineKey(keyOf(end)) })
    await untilFreed(cluster, tableBytes, tableRegions)
  })
  const gone = dropped.map(at => [keyOf(at), undefined] as const)
  await checkRows(cluster, txn, [...gone, ...loaded(txn, [first - 1, end])])
  return cost
}

export async function moveTo(cluster: ShapeCluster, key: Uint8Array, storeId: StoreId): Promise<void> {
  const { pd, store } = cluster
  const {
    regionId,
    epoch,
    peers: [old],
  } = (await pd.getRegion(key))!.region
  const peers = [
    { peerId: peerId(0), storeId, role: 'voter' },
    { ...old!, role: 'learner' },
  ] as const
  await pd.addOperator({ kind: 'changePeers', regionId, epoch, peers })
  await store.until(`the replica is on store ${storeId}`, async () => {
    const { region } = (await pd.getRegion(key))!
    const isMoving = (await pd.getOperators([regionId])).some(({ status }) => ['waiting', 'running'].includes(status))
    return !isMoving && region.peers.every(peer => peer.storeId === storeId)
  })
}

async function moveReplica(cluster: ShapeCluster): Promise<Cost> {
  const {
    store,
    data: { txn },
  } = cluster
  const first = txn.regionAt(3 / 4)
  const key = txn.engineKey(keyOf(first))
  const own = (await cluster.karst.routeOf(key)).voters[0]!
  const other = await cluster.addStore()
  const cost = await measure(cluster, async () => {
    const { tableBytes } = store
    await moveTo(cluster, key, other)
    await untilFreed(cluster, tableBytes, 1)
    await store.settle()
    await moveTo(cluster, key, own)
  })
  await checkRows(cluster, txn, loaded(txn, range(first - 1, regionRows + 2)))
  return cost
}

async function expireRows(cluster: ShapeCluster): Promise<Cost> {
  const {
    store,
    data: { raw },
  } = cluster
  const swept = (): Promise<number> => store.probe('metric', 'store_expired_rows_swept_total')
  const sweptBefore = await swept()
  const imported: Expected[number][] = []
  const cost = await measure(cluster, async () => {
    const withRowsBytes = store.tableBytes + emptyRegions.raw * regionBytes
    const expirySeconds = Math.ceil(Date.now() / 1_000) + ttlSeconds
    for (const region of range(0, emptyRegions.raw))
      imported.push(...(await importRegion(cluster, raw, region, expirySeconds)))
    await store.until('the expired rows are deleted', async () => (await swept()) - sweptBefore >= imported.length)
    await untilFreed(cluster, withRowsBytes, emptyRegions.raw)
  })
  const gone = imported.map(([key]) => [key, undefined] as const)
  await checkRows(cluster, raw, [...gone, ...loaded(raw, [raw.gap, raw.gap + 1])])
  return cost
}

async function restart(cluster: ShapeCluster): Promise<Cost> {
  const { store } = cluster
  const written = nearEnds(cluster, 3)
  const cost = await measure(cluster, async () => {
    await commit(cluster, written)
    await store.kill()
    await store.start()
    await cluster.untilServing()
  })
  await checkRows(cluster, cluster.data.txn, written)
  return cost
}

/** It runs last, because a store takes up to a minute to return from the default timers to the fast ones. */
async function idle(cluster: ShapeCluster): Promise<Cost> {
  const { store, pd, signal } = cluster
  const horizon = (): Promise<number> => store.probe('metric', 'gc_horizon_seconds')
  // The safe point of an idle cluster moves too. What the earlier rows left for GC is not part of this one.
  await cluster.advanceSafePoint()
  await store.settle()
  await store.probe('configure', defaultTimers)
  const horizonBefore = await horizon()
  const cost = await store.measure(async () => {
    await pd.raiseSafePoint(await pd.tso(1))
    await sleep(idleMs, undefined, { signal })
  })
  if ((await horizon()) <= horizonBefore) throw new InvalidRow('GC did not follow the safe point')
  return cost
}

const work: Readonly<Record<RowName, (cluster: ShapeCluster) => Promise<Cost>>> = {
  import: importAndCompact,
  gc: collectVersions,
  drop: dropTable,
  move: moveReplica,
  expire: expireRows,
  restart,
  idle,
}

/** Runs a row, and then reads a sample of the loaded rows. @throws InvalidRow */
export async function runRow(name: RowName, cluster: ShapeCluster): Promise<Cost> {
  const cost = await work[name](cluster)
  for (const rows of [cluster.data.txn, cluster.data.raw]) {
    const sample = range(0, sampledRows)
      .map(at => Math.floor((at * rows.count) / sampledRows))
      .filter(index => cluster.isAsLoaded(rows, index))
    await checkRows(cluster, rows, loaded(rows, sample))
  }
  return cost
}
