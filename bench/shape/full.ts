/** `karst bench shape full`: the bytes that a store reads if it has hundreds of times more data than cache. */
import { equalBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf } from '../../src/engine/api.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import type { RequestContext, Responses } from '../../src/wire/messages.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { dropPageCache } from '../harness/page-cache.js'
import { inParallel } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { Rng } from '../workloads/rng.js'
import { mib, type Cost } from './bounds.js'
import { dataIn, keyAfter, keyOf, orderBytes, type Rows } from './data.js'
import { runLarge, settingsText, type Reporter } from './large-run.js'
import type { Selection } from './load.js'
import { tablesOf } from './manifest.js'
import { count, shapeText } from './report.js'
import type { FullPart } from './rows.js'
import { fastTimers, type Settings } from './scale.js'
import { timeoutMs, type ShapeCluster } from './shape-cluster.js'
import { checkRows, moveTo, range, versionsOf, type Expected } from './work.js'

/** Tables ÷ cache on a default host, and on one that also runs TiDB. */
const ratios = { alone: 163, besideTidb: 815 } as const
const cacheBytesMin = 2 ** 20
const regionsMin = 4
const requestsMax = 2_000
/** The client decodes each row of a scan, which takes much longer than the store does. */
const scannedRowsMax = 300_000
const settings: Settings = {
  // The base level follows this size. With the default, 8 GiB of rows would fill only one or two levels.
  'rocksdb.write-buffer-size': '16MiB',
  'gc.check-interval': '500ms',
  'raftstore.pd-store-heartbeat-tick-interval': '500ms',
  'raftstore.consistency-check-interval': 0,
}

interface Full extends Reporter {
  readonly cluster: ShapeCluster
  readonly updates: Selection
  readonly updateBytes: number
  readonly rng: Rng
  /** The size that this many rows have in the loaded tables. */
  readonly bytesOf: (rows: Rows, rowCount: number) => number
}

const valueOf = ({ updates: { rows: updated, first, end, has, valueShift } }: Full, rows: Rows, at: number): Buffer =>
  rows.value(rows === updated && at >= first && at < end && has(at) ? at + valueShift : at)

const check = (full: Full, rows: Rows, indexes: readonly number[]): Promise<void> =>
  checkRows(
    full.cluster,
    rows,
    indexes.map(at => [keyOf(at), valueOf(full, rows, at)]),
  )

const sampleOf = ({ rng }: Full, first: number, rowCount: number, size = 100): number[] =>
  range(0, size).map(() => first + rng.below(rowCount))

async function contextOf({ cluster }: Full, rows: Rows, index: number): Promise<RequestContext> {
  return { ...(await cluster.karst.routeOf(rows.engineKey(keyOf(index)))).context, timeoutMs }
}

function recordPass({ record }: Full, job: string, cost: Cost, dataBytes: number, required = 1.5): void {
  const note = `${mib(cost.tableReadBytes)} of ${mib(dataBytes)} MiB, in ${cost.cpuSeconds.toFixed(1)} s of CPU time`
  record({ name: `${job}: read ÷ data`, unit: '×', required, note }, cost.tableReadBytes / dataBytes)
}

/** The load has updated a third of one region's rows, and the store has never had a safe point. */
async function collect(full: Full): Promise<void> {
  const { cluster, updates } = full
  const [{ store }, { rows, first, end }] = [cluster, updates]
  const middle = keyOf(3 * Math.round((first + end) / 6))
  const cost = await store.measure(async () => {
    await cluster.advanceSafePoint()
    await store.until('GC has collected an old version', async () => (await versionsOf(cluster, [middle]))[0] === 1)
    await store.settle(2_000)
  })
  const sample = sampleOf(full, first, end - first)
  await check(full, rows, sample)
  const left = (await versionsOf(cluster, sample.map(keyOf))).filter(versions => versions > 1).length
  // GC leaves a file alone if less than an eighth of it is dead.
  if (left > sample.length / 8) throw new BenchError(`${left} of ${sample.length} rows still have an old version`)
  recordPass(full, 'GC after a restart', cost, full.bytesOf(rows, end - first) + full.updateBytes, 4)
}

/** Each passes over rows from the start of the first region, and checks what it found. @returns their number */
const jobs: Readonly<Record<string, (full: Full, rows: Rows) => Promise<number>>> = {
  'consistency check': async (full, rows) => {
    const request = { context: await contextOf(full, rows, 0), safePoint: await full.cluster.pd.tso(1) }
    const [replica] = (await full.cluster.call('CheckRegion', request)).replicas
    if (replica?.verdict !== 'equal') throw new BenchError(`the check ended with ${JSON.stringify(replica)}`)
    return rows.layout.regionRows
  },
  // Without a target, the store scans as for a backup, and computes only the digests.
  backup: async (full, rows) => {
    const { regionRows } = rows.layout
    const context = await contextOf(full, rows, 0)
    const ts = await full.cluster.pd.tso(1)
    const isRaw = rows.mode === 'raw'
    const spec = { context, ts, isRaw, sinceTs: tsZero, commitTs: tsZero, resolvedLocks: [], fileBytes: 64 << 20 }
    let found = 0
    const from = (start: Uint8Array): Promise<Responses['Export']> =>
      full.cluster.call('Export', {
        target: undefined,
        range: { ...spec, start, end: rows.engineKey(keyOf(regionRows)) },
      })
    for (let page = await from(rows.engineKey(keyOf(0))); ; page = await from(page.resume)) {
      found += page.digests[isRaw ? 2 : 0]?.keys ?? 0
      if (page.resume === undefined) break
    }
    if (found !== regionRows) throw new BenchError(`the backup found ${found} of ${regionRows} rows`)
    return found
  },
  scan: async (full, rows) => {
    const { client } = full.cluster
    const wanted = Math.min(scannedRowsMax, rows.layout.regionRows)
    const keys = { start: keyOf(0), end: keyOf(wanted) }
    let found = 0
    for await (const page of (rows.mode === 'raw' ? client.raw.scan(keys) : client.snapshot().scan(keys)).pages()) {
      for (const { key, value } of page) {
        if (!equalBytes(key, utf8(keyOf(found))) || !equalBytes(value, valueOf(full, rows, found++)))
          throw new BenchError(`the scan returned a wrong row near ${keyOf(found)}`)
      }
    }
    if (found !== wanted) throw new BenchError(`the scan found ${found} of ${wanted} rows`)
    return found
  },
}

async function runJobs(full: Full): Promise<void> {
  const { store, data } = full.cluster
  for (const [name, job] of Object.entries(jobs)) {
    for (const rows of [data.raw, data.txn]) {
      let passed = 0
      const cost = await store.measure(async () => {
        passed = await job(full, rows)
      })
      recordPass(full, `${rows.mode} ${name}`, cost, full.bytesOf(rows, passed))
    }
  }
}

async function getAndInsert(full: Full, ratio: number, cacheBytes: number): Promise<void> {
  const { cluster } = full
  const { store, data, client } = cluster
  const requests = Math.min(requestsMax, Math.ceil(data.txn.count / 5_000))
  const inserted: Record<string, Expected[number][]> = { raw: [], txn: [] }
  const insert = (rows: Rows, indexes: readonly number[]): Promise<void> =>
    inParallel(indexes.length, 16, async at => {
      const own = inserted[rows.mode]!
      const key = `${keyAfter(indexes[at]!, own.length)}/${ratio}`
      const value = rows.value(at)
      own.push([key, value])
      if (rows.mode === 'txn') await client.transact(txn => txn.insert(key, value))
      else if (!(await client.raw.putIfAbsent(key, value)).swapped) throw new BenchError(`${key} existed already`)
    })
  for (const name of ['get', 'insert']) {
    for (const rows of [data.raw, data.txn]) {
      const send = (): Promise<void> => {
        const indexes = sampleOf(full, 0, rows.count, requests)
        return name === 'get' ? check(full, rows, indexes) : insert(rows, indexes)
      }
      // The first half fills the cache.
      await send()
      const { tableReadBytes, cpuSeconds } = await store.measure(send)
      const note = `${count(requests)} requests, ${count((cpuSeconds * 1e6) / requests)} µs of CPU time each, ${mib(cacheBytes)} MiB of cache`
      full.record(
        { name: `${rows.mode} ${name} at ${ratio}`, unit: 'KiB', required: 48, note },
        tableReadBytes / requests / 1_024,
      )
    }
  }
  for (const rows of [data.raw, data.txn]) await checkRows(cluster, rows, inserted[rows.mode]!.slice(-100))
}

async function moveReplica(full: Full): Promise<void> {
  const { cluster } = full
  const [{ store }, rows] = [cluster, cluster.data.txn]
  const [first, { regionRows }] = [full.updates.end, rows.layout]
  const other = await cluster.addStore()
  const dataBytes = full.bytesOf(rows, regionRows)
  const { tableBytes } = store
  const sent = await store.measure(() => moveTo(cluster, rows.engineKey(keyOf(first)), other))
  recordPass(full, 'Raft snapshot', sent, dataBytes)
  const { compactedBytes } = await store.measure(async () => {
    await store.until('the space is freed', () => tableBytes - store.tableBytes >= dataBytes / 2)
    await store.settle()
  })
  await check(full, rows, [first - 1, ...sampleOf(full, first, regionRows)])
  const rewritten = sent.compactedBytes + compactedBytes
  const name = 'a replica that leaves: rewritten ÷ data'
  const note = `${mib(rewritten)} MiB, with ${settingsText(fastTimers)}`
  full.record({ name, unit: '×', required: Infinity, note }, rewritten / dataBytes)
}

async function measure(full: Full, parts: readonly FullPart[], tableBytes: number): Promise<void> {
  const { cluster, record } = full
  const { store } = cluster
  const cacheAt = (ratio: number): number => Math.max(cacheBytesMin, Math.round(tableBytes / ratio))
  const readsOnLoop = async (): Promise<number> => await store.probe('metric', 'engine_table_reads_on_loop_total')
  let onLoop = 0
  const afterRestart = async (ratio: number, more: Settings, work: () => Promise<void>): Promise<void> => {
    say(`starting the store with ${mib(cacheAt(ratio))} MiB of cache, and no table in the page cache`)
    dropPageCache(store.path)
    store.settings = { ...settings, ...more, 'storage.block-cache.capacity': cacheAt(ratio) }
    await cluster.open()
    // The loaded levels exceed their targets, and the compactions that follow are no job's reads.
    await store.settle()
    await work()
    onLoop += await readsOnLoop()
    await store.stop('SIGTERM')
  }
  /** A part that the store fails counts as a miss, and the others still run. */
  const run = async (part: FullPart, work: () => Promise<void>): Promise<void> => {
    try {
      if (parts.includes(part)) await work()
    } catch (error) {
      if (!(error instanceof BenchError)) throw error
      record({ name: part, unit: '', required: 0, note: `invalid: ${error.message}` }, NaN)
    }
  }
  const readAt = (ratio: number): Promise<void> =>
    run('reads', () => getAndInsert(full, Math.round(tableBytes / cacheAt(ratio)), cacheAt(ratio)))
  await afterRestart(ratios.besideTidb, {}, async () => {
    full.notes.push(`The store has ${shapeText(await cluster.shape())}.`)
    say(full.notes.at(-1)!)
    await run('gc', () => collect(full))
    await run('jobs', () => runJobs(full))
    await readAt(ratios.besideTidb)
  })
  // A store this small has the least cache at both ratios.
  if (parts.includes('reads') && cacheAt(ratios.alone) > cacheBytesMin)
    await afterRestart(ratios.alone, {}, () => readAt(ratios.alone))
  if (parts.includes('move'))
    await afterRestart(ratios.besideTidb, fastTimers, () => run('move', () => moveReplica(full)))
  record({ name: 'table reads on the event loop', unit: '', required: 0, note: 'in all parts' }, onLoop)
}

export async function runFull(bench: Bench, parts: readonly FullPart[]): Promise<void> {
  const { options } = bench
  const rowCount = (options.mib * 2 ** 20) / orderBytes
  // Rows this small reach the limit on a region's keys before that on its size.
  const regionRows = Math.min(defaultStoreConfig.regionSplitKeys, Math.floor(rowCount / regionsMin))
  const layout = { scale: 1, loadScales: { lowest: 1, upper: 1 }, regionRows, hasOrders: true }
  const data = dataIn(Math.round(rowCount / regionRows), options.seed, layout)
  const first = data.txn.regionAt(1 / 2)
  const updates = {
    rows: data.txn,
    first,
    end: first + regionRows,
    has: (at: number) => at % 3 === 0,
    valueShift: 1_000,
  }
  const large = { data, updates: [updates], settings }
  await runLarge(large, bench, async (cluster, reporter) => {
    const tables = tablesOf(cluster.store.path)
    // The updates are in level 0, as after a flush.
    const tableBytes = (cf: Cf, isLevel0: boolean): number =>
      tables.reduce(
        (sum, { family, level, bytes }) => sum + (family === cf && (level === 0) === isLevel0 ? bytes : 0),
        0,
      )
    const familyBytes = ({ mode }: Rows): number => tableBytes(mode === 'txn' ? Cf.Write : Cf.Default, false)
    const bytesOf = (rows: Rows, some: number): number => (familyBytes(rows) * some) / rows.count
    for (const rows of [data.raw, data.txn]) {
      const note = `${count(rows.count)} orders in JSON take ${mib(familyBytes(rows))} MiB`
      reporter.record(
        { name: `${rows.mode} tables ÷ rows`, unit: '×', required: 0.45, note },
        bytesOf(rows, 1) / orderBytes,
      )
    }
    const full = {
      ...reporter,
      cluster,
      updates,
      updateBytes: tableBytes(Cf.Write, true),
      bytesOf,
      rng: new Rng(options.seed),
    }
    await measure(full, parts, familyBytes(data.raw) + familyBytes(data.txn))
  })
}
