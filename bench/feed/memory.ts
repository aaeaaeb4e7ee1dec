/** A store's peak memory under the same writes, with a consumer that stops reading and without one. */
import { defaultStreamSettings } from '../../src/txn/stream/api.js'
import { inRounds, inTurn, scoped, type Bench } from '../harness/bench.js'
import { median, succeeded } from '../harness/figures.js'
import { pause, residentBytes } from '../harness/processes.js'
import type { Measure } from '../harness/verdicts.js'
import { runGo, type GoOperation } from '../systems/go-load.js'
import { figureOf, KarstCluster, unsplit } from '../systems/karst-cluster.js'
import { checkRows, withConsumer } from './consumer.js'

const tables = 10_000
const tablesInRegion = 20
const rowsInTable = 3
const valueBytes = 4_000
/** The budget that docs/reference/change-feed.md states, for one stream. */
const budgetBytes = defaultStreamSettings.memoryBytes + tables * 2_048 + (18 << 20)

const prefixOf = (table: number): string => `feed${String(table).padStart(6, '0')}`
const regionStarts = Array.from({ length: tables / tablesInRegion }, (_, at) => prefixOf(at * tablesInRegion))
const ranges = Array.from({ length: tables }, (_, at) => [prefixOf(at), prefixOf(at + 1)] as const)
/** Each transaction writes one row of every table in a region. */
const allRows = Array.from({ length: rowsInTable }, (_, row) =>
  regionStarts.map((_, region) => ({
    does: 'write',
    keys: Array.from({ length: tablesInRegion }, (_, at) => `${prefixOf(region * tablesInRegion + at)}-${row}`),
  })),
).flat()
const mib = (bytes: number): number => bytes / 2 ** 20

interface Peaks {
  readonly residentMib: number
  readonly queuedMib: number
}

async function write(
  cluster: KarstCluster,
  operations: readonly GoOperation[],
  splitKeys: string[] = [],
): Promise<void> {
  const plan = { isOnce: true, seconds: 600, inFlight: 8, valueBytes, operations, splitKeys }
  succeeded(await runGo({ address: cluster.pd.join(), ...plan }, cluster.bench.signal))
}

/** Inserts all rows and then updates them, so that half of the changes have an old value. */
async function writeAndSample(cluster: KarstCluster): Promise<number> {
  const writing = write(cluster, [...allRows, ...allRows]).then(() => true)
  let queued = 0
  do queued = Math.max(queued, await figureOf(cluster.processes.stores[0]!, 'change_stream_bytes'))
  while (!(await Promise.race([writing, pause(500).then(() => false)])))
  return mib(queued)
}

function peaksOf(bench: Bench, hasConsumer: boolean): Promise<Peaks> {
  return scoped(bench, async inner => {
    const cluster = await KarstCluster.start(inner, { settings: [unsplit], stores: 1 })
    await write(cluster, [{ does: 'write', keys: ['feed'] }], regionStarts)
    const measure = async (): Promise<Peaks> => {
      const queuedMib = await writeAndSample(cluster)
      return { queuedMib, residentMib: mib(residentBytes(cluster.storePids[0]!, 'VmHWM')) }
    }
    if (!hasConsumer) return await measure()
    const { rows, result } = await withConsumer(cluster, { ranges, stalls: true }, measure)
    checkRows(rows, 2 * tables * rowsInTable)
    return result
  })
}

export async function measureMemory(bench: Bench): Promise<Measure[]> {
  const pairs = await inRounds(bench, 'memory', round =>
    inTurn(
      round,
      () => peaksOf(bench, true),
      () => peaksOf(bench, false),
    ),
  )
  const plainMib = median(pairs.map(([, plain]) => plain.residentMib))
  const queuedMib = Math.max(...pairs.map(([stalled]) => stalled.queuedMib))
  return [
    {
      name: 'added memory with a stalled consumer',
      unit: 'MiB',
      rounds: pairs.map(([stalled, plain]) => stalled.residentMib - plain.residentMib),
      required: mib(budgetBytes),
      note:
        `${tables} subscriptions in ${regionStarts.length} regions missed ${mib(3 * tables * rowsInTable * valueBytes).toFixed(0)} MiB ` +
        `of values and old values, and then received every row. The store counted at most ${queuedMib.toFixed(0)} MiB for them, ` +
        `and peaks at ${plainMib.toFixed(0)} MiB without them.`,
    },
  ]
}
