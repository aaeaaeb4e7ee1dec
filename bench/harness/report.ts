import { median, medianOf, sumOf, type LoadFigures } from './figures.js'
import { fixed, percent, rangeOf, tableOf, type Table } from './section.js'
import type { Usage } from './subject.js'

/** One run: a workload at one concurrency, driven one way, in one round. */
export interface Measurement extends LoadFigures, Partial<Usage> {
  readonly system: string
  readonly client: string
  readonly work: string
  readonly inFlight: number
  readonly round: number
  /** Processor time of all servers of the system, microseconds an operation; NaN when they run elsewhere. */
  readonly serverCpuUs: number
  /** The part of it on the servers' main threads, which in karst run the event loops. */
  readonly loopCpuUs?: number
}

type FigureName = 'perSecond' | 'p50' | 'p99' | 'p999' | 'serverCpuUs' | 'clientCpuUs'

export interface Summary extends Readonly<Record<FigureName, number>> {
  readonly work: string
  readonly inFlight: number
  readonly system: string
  readonly rounds: number
  /** Lowest and highest rate of a round. */
  readonly perSecondMin: number
  readonly perSecondMax: number
  readonly failed: number
  /** Share of one core that the client used: near 1, the client is what is measured. */
  readonly clientBusy: number
}

/** Medians over the rounds. */
export const summarize = (measurements: readonly Measurement[]): Summary[] =>
  [...Map.groupBy(measurements, one => [one.work, one.inFlight, one.system].join('|')).values()].map(summaryOf)

function summaryOf(group: readonly Measurement[]): Summary {
  const { work, inFlight, system } = group[0]!
  const rates = group.map(one => one.perSecond)
  return {
    work,
    inFlight,
    system,
    rounds: group.length,
    perSecond: median(rates),
    perSecondMin: Math.min(...rates),
    perSecondMax: Math.max(...rates),
    p50: medianOf(group, 'p50'),
    p99: medianOf(group, 'p99'),
    p999: medianOf(group, 'p999'),
    serverCpuUs: medianOf(group, 'serverCpuUs'),
    clientCpuUs: medianOf(group, 'clientCpuUs'),
    failed: sumOf(group.map(one => one.failed)),
    clientBusy: median(group.map(one => (one.perSecond * one.clientCpuUs) / 1e6)),
  }
}

export const summaryTable = (rows: readonly Summary[]): Table =>
  tableOf(
    rows.map(row => ({
      work: row.work,
      'in flight': String(row.inFlight),
      system: row.system,
      'ops/s': row.perSecond,
      'min–max': rangeOf([row.perSecondMin, row.perSecondMax]),
      'p50 ms': fixed(row.p50, 2),
      'p99 ms': fixed(row.p99, 2),
      'p99.9 ms': fixed(row.p999, 2),
      'server µs/op': row.serverCpuUs,
      'client µs/op': fixed(row.clientCpuUs, 1),
      failed: row.failed,
    })),
  )

const busyShare = 0.85

/** What a reader of the table must know beside it. */
export function remarks(rows: readonly Summary[], cores: number): string[] {
  const nameOf = (row: Summary): string => `${row.work} ×${row.inFlight} ${row.system}`
  const busy = rows
    .filter(row => row.clientBusy >= busyShare)
    .map(row => `${nameOf(row)}: the client used ${percent(row.clientBusy)} of a core and may be the limit`)
  const full = rows.filter(row => (row.perSecond * (row.serverCpuUs + row.clientCpuUs)) / 1e6 >= cores * busyShare)
  return full.length > 0 ? [...busy, `all ${cores} cores were busy in: ${full.map(nameOf).join('; ')}`] : busy
}

/** One line for each run in which operations failed. */
export const failedRuns = (measurements: readonly Measurement[]): string[] =>
  measurements
    .filter(one => one.failed > 0)
    .map(
      one =>
        `${one.work} ×${one.inFlight}, ${one.system}: ${one.failed} failed in round ${one.round}: ${one.firstError}`,
    )
