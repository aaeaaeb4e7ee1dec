/** `karst bench shape miniature`: writes to a scaled-down store of 13,000 full regions, after a tenth of it is dropped. */
import { setTimeout as sleep } from 'node:timers/promises'
import { KarstError } from '../../src/client/errors.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { backlogLimits } from '../../src/store/context/compaction-backlog.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { inParallel } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { Rng } from '../workloads/rng.js'
import { mib } from './bounds.js'
import { dataIn, keyAfter, keyOf, rowBytes } from './data.js'
import { runLarge, type Reporter } from './large-run.js'
import { count, shapeText } from './report.js'
import { usualRegions } from './rows.js'
import { debtLimitKey, sizesAt } from './scale.js'
import type { ShapeCluster } from './shape-cluster.js'
import { checkRows, loaded, range, type Expected } from './work.js'

/**
 * A drop writes about 400 bytes for each region at any scale, which causes up to 50 MiB of debt. With a larger factor, that alone
 * would exceed the scaled limit.
 */
const scale = 1_024
const regionRows = defaultStoreConfig.regionSplitBytes / scale / rowBytes
const bulk = { lanes: 4, rows: 8 } as const
const dropMsMax = 600_000
const smallWritePauseMs = 50
/** Longer than a store takes to notice its debt, or to begin a compaction. */
const noticeMs = 1_500

/** Commits transactions at random places after the old table. @returns rows per second */
async function writeBulk(cluster: ShapeCluster, rng: Rng, seconds: number): Promise<number> {
  const { client, data, signal } = cluster
  const { txn: rows } = data
  const written: Expected[number][] = []
  const startedMs = performance.now()
  await inParallel(bulk.lanes, bulk.lanes, async () => {
    while (performance.now() - startedMs < 1_000 * seconds) {
      signal.throwIfAborted()
      const index = rows.oldCount + rng.below(rows.count - rows.oldCount)
      const offset = rng.below(900_000)
      const batch = range(offset, bulk.rows).map(at => [keyAfter(index, at), rows.value(at)] as const)
      try {
        await client.transact(txn => {
          for (const [key, value] of batch) txn.put(key, value)
        })
        written.push(...batch)
      } catch (error) {
        // A store that refuses writes until the deadline shows in the rate.
        if (!(error instanceof KarstError)) throw error
      }
    }
  })
  const rate = (1_000 * written.length) / (performance.now() - startedMs)
  await checkRows(cluster, rows, written.slice(-100))
  return rate
}

/** With this many files, the tables can stay unchanged for seconds while compaction is far behind. So the backlog is checked too. */
async function awaitCompactions({ store }: ShapeCluster): Promise<void> {
  await store.until('its backlog is gone', async () => (await store.probe('stats')).pendingCompactionBytes === 0)
  await store.settle(noticeMs)
}

/** Drops the old table. Meanwhile it sends small puts without the client, which would retry them. */
async function dropTable(cluster: ShapeCluster, { record }: Reporter, limitBytes: number): Promise<void> {
  const { store, client, data } = cluster
  const { txn, raw } = data
  const { context } = await cluster.karst.routeOf(raw.engineKey('small'))
  const put = { context, key: raw.wireKey('small'), value: raw.value(0).subarray(0, 100), ttlSeconds: 0 }
  const refusals: string[] = []
  const state = { isDropping: true, sent: 0, peakBytes: 0 }
  const drop = async (): Promise<void> => {
    const { tableBytes } = store
    await client.destroyRange({ start: txn.engineKey(keyOf(0)), end: txn.engineKey(keyOf(txn.oldCount)) }, dropMsMax)
    await store.until('the space is freed', () => tableBytes - store.tableBytes >= 0.8 * txn.oldCount * rowBytes)
    await sleep(noticeMs)
  }
  const write = async (): Promise<void> => {
    for (; state.isDropping; state.sent++, await sleep(smallWritePauseMs)) {
      await cluster.call('RawPut', put).catch((error: unknown) => refusals.push(String(error)))
      state.peakBytes = Math.max(state.peakBytes, (await store.probe('stats')).pendingCompactionBytes)
    }
  }
  await Promise.all([drop().finally(() => (state.isDropping = false)), write()])
  const note = [`of ${count(state.sent)}`, ...refusals.slice(0, 1)].join('; the first: ')
  record({ name: 'small writes refused after a drop', unit: '', required: 0, note }, refusals.length)
  record(
    {
      name: "RocksDB's peak backlog ÷ the limit on debt",
      unit: '×',
      required: 1,
      isRate: true,
      note: `${mib(state.peakBytes)} MiB; below the limit, the drop would have tested nothing`,
    },
    state.peakBytes / limitBytes,
  )
}

export async function runMiniature(bench: Bench): Promise<void> {
  const { regions, seconds, seed } = bench.options
  // The files of the two lowest levels get the sizes that compactions give them in a store of 13,000 regions.
  const loadScales = { lowest: scale / 8, upper: scale / 4 }
  const data = dataIn(regions, seed, { scale, loadScales, regionRows, oldRegions: Math.round(regions / 10) })
  // Fewer regions get a lower limit, down to the setting's minimum.
  const share = Math.min(1, regions / usualRegions)
  const limitBytes = Math.max(2 ** 20, Math.round((share * backlogLimits.debt.bytesMax) / scale))
  const settings = {
    ...sizesAt(scale),
    [debtLimitKey]: limitBytes,
    'storage.block-cache.capacity': '64MiB',
    'raftstore.idle-flush-interval': '1s',
    'raftstore.pd-heartbeat-tick-interval': '1s',
    'raftstore.pd-store-heartbeat-tick-interval': '500ms',
    'raftstore.consistency-check-interval': 0,
  }
  const large = { data, updates: [], settings }
  await runLarge(large, bench, async (cluster, reporter) => {
    const [{ store }, { txn }, { record, notes }, rng] = [cluster, data, reporter, new Rng(seed)]
    say('starting the store')
    await cluster.open()
    say('warming up, and waiting for compactions')
    await writeBulk(cluster, rng, seconds / 2)
    await awaitCompactions(cluster)
    notes.push(`Sizes are divided by ${count(scale)}. The store has ${shapeText(await cluster.shape())}.`)
    say(notes.at(-1)!)
    const before = await writeBulk(cluster, rng, seconds)
    if (before === 0) throw new BenchError('no transaction was committed before the drop')
    say(`the bulk writer wrote ${count(before)} rows a second; waiting for compactions`)
    await awaitCompactions(cluster)
    say(`dropping ${count(txn.oldCount / regionRows)} regions`)
    await dropTable(cluster, reporter, limitBytes)
    const after = await writeBulk(cluster, rng, seconds)
    const backlog = mib((await store.probe('stats')).pendingCompactionBytes)
    const note = `${count(after)} and ${count(before)} rows a second; the backlog was ${backlog} MiB at the end`
    record(
      { name: "a bulk writer's rate after a drop ÷ before", unit: '×', required: 0.5, isRate: true, note },
      after / before,
    )
    const sample = (first: number, end: number): number[] => range(0, 100).map(() => first + rng.below(end - first))
    const dropped = [txn.oldCount - 1, ...sample(0, txn.oldCount)].map(at => [keyOf(at), undefined] as const)
    await checkRows(cluster, txn, [...dropped, ...loaded(txn, [txn.oldCount, ...sample(txn.oldCount, txn.count)])])
    const onLoop = await store.probe('metric', 'engine_table_reads_on_loop_total')
    record({ name: 'table reads on the event loop', unit: '', required: 0, note: 'since the store started' }, onLoop)
  })
}
