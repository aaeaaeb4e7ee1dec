import type { KarstClient } from '../../src/client/client.js'
import { BenchError, figuresOf } from '../harness/figures.js'
import type { LoadFigures } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { inParallel, pause } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import type { Section } from '../harness/section.js'

const rowCount = 100
const valueBytes = 256
const lockCount = 100_000
const locksPerTxn = 1_000
const lanes = 8
/** Younger locks live in their leader's memory alone, and leave nothing behind. */
const heldMs = 50
/** Locks are of the last so many seconds when the scans are over. */
const recentSeconds = 10
const restMs = 1

interface Range {
  /** Also the prefix of its keys. */
  readonly name: string
  readonly about: string
  /** Lets locks come and go. */
  readonly disturb: (client: KarstClient, name: string) => Promise<void>
}

const keyOf = (range: string, row: number): string => `${range}/${String(row).padStart(3, '0')}`

const ranges: readonly Range[] = [
  { name: 'clean', about: 'nobody wrote there since', disturb: () => Promise.resolve() },
  { name: 'between', about: '100,000 other keys between the rows were locked and let go', disturb: lockBetween },
  { name: 'rows', about: 'each row was written 1,000 times', disturb: writeRows },
]

/** Scans of 100 rows where many locks have just come and gone. */
export async function runLocks(options: BenchOptions, context: RunContext): Promise<void> {
  await onOwnCluster(options, context, [], async ({ connection: { client } }) => {
    for (const { name } of ranges) {
      await client.transact(txn => {
        for (let row = 0; row < rowCount; row++) txn.put(keyOf(name, row), new Uint8Array(valueBytes))
      })
    }
    const results: Result[] = []
    for (const range of ranges) {
      if (context.signal.aborted) break
      const startedAt = performance.now()
      await range.disturb(client, range.name)
      const tookSeconds = (performance.now() - startedAt) / 1_000
      if (tookSeconds > recentSeconds)
        context.print(`${range.name}: acquiring and releasing the locks took ${tookSeconds.toFixed(1)} s`)
      const seconds = Math.max(1, Math.min(options.seconds, recentSeconds - tookSeconds))
      results.push({ range, tookSeconds, ...(await scans(client, range.name, seconds)) })
    }
    return sectionOf(results)
  })
}

async function lockBetween(client: KarstClient, name: string): Promise<void> {
  const perRow = lockCount / rowCount
  await inParallel(lockCount / locksPerTxn, lanes, async at => {
    const txn = client.begin({ pessimistic: true })
    await txn.lock(
      Array.from({ length: locksPerTxn }, (_, i) => `${keyOf(name, at)}/${String(i % perRow).padStart(6, '0')}`),
    )
    await pause(heldMs)
    await txn.rollback()
  })
}

async function writeRows(client: KarstClient, name: string): Promise<void> {
  for (let turn = 0; turn < lockCount / rowCount; turn++) {
    await client.transact(
      txn => {
        for (let row = 0; row < rowCount; row++) txn.put(keyOf(name, row), new Uint8Array(valueBytes))
      },
      { onePc: false },
    )
  }
}

interface Result {
  readonly range: Range
  readonly tookSeconds: number
  readonly clean: LoadFigures
  readonly disturbed: LoadFigures
}

/** By turns of the range and of the clean one, so that both meet the same cluster. */
async function scans(client: KarstClient, name: string, seconds: number): Promise<Pick<Result, 'clean' | 'disturbed'>> {
  const taken = { clean: [] as number[], disturbed: [] as number[] }
  const scan = async (range: string, microseconds: number[]): Promise<void> => {
    const startedAt = performance.now()
    const rows = await client
      .snapshot()
      .scan({ start: `${range}/`, end: `${range}0` }, { limit: rowCount })
      .toArray()
    microseconds.push((performance.now() - startedAt) * 1_000)
    if (rows.length !== rowCount) throw new BenchError(`a scan of ${range} found ${rows.length} rows, not ${rowCount}`)
    await pause(restMs)
  }
  for (const end = performance.now() + seconds * 1_000; performance.now() < end; ) {
    await scan('clean', taken.clean)
    await scan(name, taken.disturbed)
  }
  const figures = (microseconds: readonly number[]): LoadFigures =>
    figuresOf(Float64Array.from(microseconds).sort(), {
      operations: microseconds.length,
      failed: 0,
      seconds,
      cpuSeconds: NaN,
    })
  return { clean: figures(taken.clean), disturbed: figures(taken.disturbed) }
}

function sectionOf(results: readonly Result[]): Section {
  const ms = (value: number): string => value.toFixed(2)
  return {
    heads: ['range', 'locks took s', 'scans', 'p50 ms', 'p99 ms', 'clean p50 ms', 'clean p99 ms', 'p50 ×', 'p99 ×'],
    left: new Set(['range']),
    rows: results.map(({ range, tookSeconds, clean, disturbed }) => [
      range.about,
      tookSeconds.toFixed(1),
      String(disturbed.operations),
      ms(disturbed.p50),
      ms(disturbed.p99),
      ms(clean.p50),
      ms(clean.p99),
      ms(disturbed.p50 / clean.p50),
      ms(disturbed.p99 / clean.p99),
    ]),
    notes: ['target: at most twice the latency of a clean range'],
    figures: { results: results.map(({ range, ...rest }) => ({ range: range.name, ...rest })) },
  }
}
