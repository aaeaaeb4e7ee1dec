import type { KarstClient } from '../../src/client/client.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import type { Bench } from '../harness/bench.js'
import { BenchError, latencyFigures, type LoadFigures } from '../harness/figures.js'
import { inParallel, msOf, pause } from '../harness/processes.js'
import { fixed, latencyCells, printSection, tableOf, type Cells } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'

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
export async function runLocks(bench: Bench): Promise<void> {
  const { client } = await KarstCluster.start(bench)
  for (const { name } of ranges) await client.transact(txn => putRows(txn, name))
  const [results, rows]: [object[], Cells[]] = [[], []]
  for (const { name, about, disturb } of ranges) {
    if (bench.signal.aborted) break
    const tookSeconds = (await msOf(() => disturb(client, name))) / 1_000
    if (tookSeconds > recentSeconds)
      bench.caveats.add(`${name}: acquiring and releasing the locks took ${fixed(tookSeconds, 1)} s`)
    const { clean, disturbed } = await scans(
      client,
      name,
      Math.max(1, Math.min(bench.options.seconds, recentSeconds - tookSeconds)),
    )
    results.push({ range: name, tookSeconds, clean, disturbed })
    rows.push({
      range: about,
      'locks took s': fixed(tookSeconds, 1),
      scans: disturbed.operations,
      ...latencyCells(disturbed),
      'clean p50 ms': fixed(clean.p50, 2),
      'clean p99 ms': fixed(clean.p99, 2),
      'p50 ×': fixed(disturbed.p50 / clean.p50, 2),
      'p99 ×': fixed(disturbed.p99 / clean.p99, 2),
    })
  }
  printSection(bench, {
    ...tableOf(rows),
    notes: ['target: at most twice the latency of a clean range'],
    figures: { results },
  })
}

function putRows(txn: Transaction, range: string): void {
  for (let row = 0; row < rowCount; row++) txn.put(keyOf(range, row), new Uint8Array(valueBytes))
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
  for (let turn = 0; turn < lockCount / rowCount; turn++)
    await client.transact(txn => putRows(txn, name), { onePc: false })
}

/** By turns of the range and of the clean one, so that both meet the same cluster. */
async function scans(
  client: KarstClient,
  name: string,
  seconds: number,
): Promise<Record<'clean' | 'disturbed', LoadFigures>> {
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
  for (const end = performance.now() + seconds * 1_000; performance.now() < end;) {
    await scan('clean', taken.clean)
    await scan(name, taken.disturbed)
  }
  return { clean: latencyFigures(taken.clean, seconds, NaN), disturbed: latencyFigures(taken.disturbed, seconds, NaN) }
}
