/** What requests and jobs read from tables after a restart, with about ten times as much data as cache. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import t from 'tap'
import { createBackup } from '../../src/backup/create.js'
import { surveyKeyspaces } from '../../src/backup/remove-keyspace.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { callLeader } from '../../src/cli/ctl/call-leader.js'
import { tableReads } from '../../src/engine/rocks-engine.js'
import { openTable } from '../../src/index.js'
import { startCluster } from '../../src/server/cluster.js'
import { sleep } from '../../src/verify/waiting.js'
import { onCluster } from '../backup/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()
const root = t.testdir()
const cluster = await startCluster({
  stores: 1,
  dataDir: join(root, 'data'),
  storeConfig: { 'storage.block-cache.capacity': '1MiB', 'raftstore.pd-heartbeat-tick-interval': '200ms' },
})
t.teardown(() => cluster.close())

/** Each kind of rows has a keyspace. Long transactional values are stored apart from their commit records. */
const spaces = { raw: 1, short: 2, long: 3, table: 4 }
const clientOf = (space: keyof typeof spaces) => cluster.client({ keyspace: spaces[space], timeoutMs: 60_000 })
const raw = clientOf('raw').raw
const short = clientOf('short')
const long = clientOf('long')
const rowsOf = (count: number, bytes: number): [string, Uint8Array][] =>
  Array.from({ length: count }, (_, at) => [`k${String(at).padStart(6, '0')}`, randomBytes(bytes)])
const rows = { raw: rowsOf(4_000, 500), short: rowsOf(2_000, 1_000), long: rowsOf(250, 8_000) }
const tableClient = clientOf('table')
const table = await openTable(tableClient, {
  name: 'blobs',
  columns: { id: 'integer', blob: 'bytes' },
  primaryKey: ['id'],
})
const before = await short.pd.tso(1)
await raw.batchPut(rows.raw)
await short.transact(txn => {
  for (const [key, value] of rows.short) txn.put(key, value)
})
await long.transact(txn => {
  for (const [key, value] of rows.long) txn.put(key, value)
})
await tableClient.transact(txn =>
  table.insert(
    txn,
    rowsOf(2_000, 1_000).map(([, blob], id) => ({ id, blob })),
  ),
)
// These reads wait for the commits of the secondary keys.
for (const client of [short, long, tableClient]) await client.snapshot().scan({}).toArray()
await cluster.stopStore(0)
await cluster.startStore(0)
const atStart = tableReads()
await cluster.settled()
// The store reads in the background after its start, and the counters are those of the whole process.
for (let last = -1; last !== tableReads().bytes; await sleep(500)) last = tableReads().bytes

const survey = (subject: 'sizes' | 'use') =>
  onCluster(cluster, async link => (await surveyKeyspaces(link, { ids: [1, 2, 3, 4, 5], subject })).responses[0]!)
const { sizes } = await survey('sizes')
const bytesOf = (space: keyof typeof spaces): number => sizes[spaces[space] - 1]!
const allBytes = sizes.reduce((sum, bytes) => sum + bytes)
const connection = cluster.connection()
const firstRegion = () => connection.pd.getRegion(new Uint8Array(0))

async function catchUp(client: typeof short, count: number): Promise<void> {
  let left = count
  for await (const _change of client.watch({ prefix: 'k', from: before })) if (--left === 0) break
}

async function checkAll(): Promise<void> {
  const { safePoint } = await connection.pd.getGcStatus()
  let key: Uint8Array = new Uint8Array(0)
  do {
    const find = () => connection.pd.getRegion(key)
    key = (await callLeader(connection, find, 'CheckRegion', context => ({ context, safePoint }), 60_000)).region.endKey
  } while (key.length > 0)
}

const backUp = (): Promise<unknown> =>
  onCluster(cluster, link =>
    createBackup(link, new DirectoryStorage(join(root, 'backup')), {
      concurrency: 1,
      bytesPerSecond: 0,
      isIncremental: false,
      holdMs: 0,
      karstVersion: 'test',
    }),
  )

/** Consecutive passes read different rows, so none finds its own in the cache. */
const passes: readonly (readonly [name: string, dataBytes: number, run: () => Promise<unknown>])[] = [
  ['a raw scan', bytesOf('raw'), () => raw.scan({}).toArray()],
  ['a scan of short values', bytesOf('short'), () => short.snapshot().scan({}).toArray()],
  ['a scan of long values', bytesOf('long'), () => long.snapshot().scan({}).toArray()],
  ['a reverse raw scan', bytesOf('raw'), () => raw.reverseScan({}).toArray()],
  ['a reverse scan of long values', bytesOf('long'), () => long.snapshot().reverseScan({}).toArray()],
  [
    'a pushed-down query',
    bytesOf('table'),
    () =>
      table
        .query()
        .aggregate(row => ({ blobs: row.blob.count() }))
        .toArray(),
  ],
  ['a watch that catches up on long values', bytesOf('long'), () => catchUp(long, rows.long.length)],
  ['a consistency check', allBytes, checkAll],
  ['a backup', allBytes, backUp],
]
for (const [name, dataBytes, run] of passes) {
  await t.test(`${name} reads its data about once, and never on the event loop`, async t => {
    const from = tableReads()
    await run()
    const ratio = (tableReads().bytes - from.bytes) / dataBytes
    t.ok(ratio > 0.5 && ratio <= 1.5, `${ratio.toFixed(2)} times ${dataBytes} bytes`)
    t.equal(tableReads().countOnLoop, from.countOnLoop)
  })
}

await t.test('nor do estimates, surveys, swaps and splits read on the event loop', async t => {
  t.strictSame((await survey('use')).usedIds, [1, 2, 3, 4])
  const swaps = rows.raw.filter((_, at) => at % 500 === 0).map(([key, value]) => raw.compareAndSwap(key, value, 'new'))
  t.ok((await Promise.all(swaps)).every(({ swapped }) => swapped))
  const { regions } = await callLeader(connection, firstRegion, 'SplitRegion', context => ({ context, keys: [] }))
  t.equal(regions.length, 2)
  t.equal(tableReads().countOnLoop, atStart.countOnLoop)
})
