/** The table and the verdict of `karst bench sustained`. */
import type { Cells } from '../harness/section.js'
import type { Usage } from '../systems/store-usage.js'
import type { Written } from '../workloads/random-writes.js'

export interface Interval extends Written {
  readonly phase: 'load' | 'overwrite'
  /** From the start of the phase. */
  readonly endSeconds: number
  readonly seconds: number
  /** What the store has written to disk, with its Raft log. */
  readonly writtenBytes: number
  readonly usage: Usage
}

interface Total {
  readonly seconds: number
  readonly mibPerSecond: number
  readonly rowsPerSecond: number
  readonly p99Ms: number
  readonly writeAmplification: number
  readonly failed: number
}

const mib = 2 ** 20
/** The backlog counts as level unless it grows by more than this factor, plus what a few compactions change. */
const backlog = { factor: 1.1, slackBytes: 256 * mib }

const sum = (intervals: readonly Interval[], of: (interval: Interval) => number): number =>
  intervals.reduce((total, interval) => total + of(interval), 0)

function totalOf(intervals: readonly Interval[]): Total {
  const seconds = sum(intervals, one => one.seconds)
  const bytes = sum(intervals, one => one.bytes)
  const latencies = Float64Array.from(intervals.flatMap(one => one.latenciesMs)).sort()
  return {
    seconds,
    mibPerSecond: bytes / mib / seconds,
    rowsPerSecond: sum(intervals, one => one.rows) / seconds,
    p99Ms: latencies[Math.ceil(0.99 * latencies.length) - 1] ?? NaN,
    writeAmplification: sum(intervals, one => one.writtenBytes) / bytes,
    failed: sum(intervals, one => one.failed),
  }
}

const fixed = (value: number, digits = 0): string => (Number.isFinite(value) ? value.toFixed(digits) : '–')

export function rowOf(interval: Interval): Cells {
  const { mibPerSecond, p99Ms, failed, writeAmplification } = totalOf([interval])
  const { compactionBytes, stalledShare, refused, storeBytes, diskBytes } = interval.usage
  return {
    phase: interval.phase,
    'until s': fixed(interval.endSeconds),
    'MiB/s': fixed(mibPerSecond, 1),
    'p99 ms': fixed(p99Ms),
    failed,
    'write amplification': fixed(writeAmplification, 1),
    'backlog MiB': fixed(compactionBytes / mib),
    stalled: `${fixed(100 * stalledShare)} %`,
    ServerIsBusy: refused,
    'store MiB': fixed(storeBytes / mib),
    'disk MiB': fixed(diskBytes / mib),
  }
}

const textOf = ({ seconds, mibPerSecond, rowsPerSecond, p99Ms, writeAmplification, failed }: Total): string =>
  `${fixed(seconds)} s, ${fixed(mibPerSecond, 1)} MiB/s, ${fixed(rowsPerSecond)} rows/s, p99 of a batch ${fixed(p99Ms)} ms, ` +
  `write amplification ${fixed(writeAmplification, 1)}, ${failed} failed batches`

export function summaryOf(intervals: readonly Interval[]): { notes: string[]; problems: string[]; figures: object } {
  const overwrites = intervals.filter(one => one.phase === 'overwrite')
  const length = overwrites.at(-1)?.endSeconds ?? 0
  // An interval belongs to the quarter in which its middle lies.
  const quarters = [0, 1, 2, 3].map(quarter =>
    overwrites.filter(one => Math.min(3, Math.floor((4 * (one.endSeconds - one.seconds / 2)) / length)) === quarter),
  )
  const backlogBytes = quarters.map(
    quarter => sum(quarter, one => one.seconds * one.usage.compactionBytes) / sum(quarter, one => one.seconds),
  )
  const [, second = NaN, , last = NaN] = backlogBytes
  const load = totalOf(intervals.filter(one => one.phase === 'load'))
  const steady = totalOf(quarters.slice(2).flat())
  const { failed } = totalOf(intervals)
  const problems = [
    failed > 0 && `${failed} batches failed`,
    Number.isNaN(second + last) && 'the overwrite has too few intervals to judge the backlog: lower --seconds',
    last > backlog.factor * second + backlog.slackBytes &&
      `the compaction backlog did not level off: it grew from ${fixed(second / mib)} to ${fixed(last / mib)} MiB`,
  ].filter(problem => problem !== false)
  return {
    notes: [
      `load: ${textOf(load)}`,
      `steady (the second half of the overwrite): ${textOf(steady)}`,
      `backlog by quarter of the overwrite, MiB: ${backlogBytes.map(bytes => fixed(bytes / mib)).join(', ')}`,
    ],
    problems,
    figures: { load, steady, backlogBytes, problems, intervals },
  }
}
