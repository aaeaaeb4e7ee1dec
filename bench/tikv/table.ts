import { median } from '../harness/figures.js'
import { comparedIn, pairsOf, ratioOf, ratioText, type Compared, type Ratio } from '../harness/paired.js'
import type { Measurement } from '../harness/report.js'
import { fixed, percent, tableOf, type Cells, type Table } from '../harness/section.js'
import type { Usage } from '../harness/subject.js'

export const figureNames = ['perSecond', 'p99', 'serverCpuUs', 'serverMib'] as const
export type FigureName = (typeof figureNames)[number]

/** The medians of one system's rounds. */
export type Disk = Pick<Usage, 'diskMib' | 'tableMib' | 'cachedShare'>

function diskOf(runs: readonly Measurement[]): Disk {
  const of = (name: keyof Disk): number => median(runs.map(one => one[name] ?? NaN))
  const hasTables = runs[0]?.tableMib !== undefined
  return { diskMib: of('diskMib'), ...(hasTables && { tableMib: of('tableMib'), cachedShare: of('cachedShare') }) }
}

function diskCells(disks: readonly Disk[]): Cells {
  const each = (name: keyof Disk, text: (value: number) => string = fixed): string =>
    disks.map(disk => text(disk[name] ?? NaN)).join(' / ')
  return {
    'Disk, MiB': each('diskMib'),
    ...(disks[0]?.tableMib !== undefined && {
      'Table files, MiB': each('tableMib'),
      'In the page cache': each('cachedShare', percent),
    }),
  }
}

/** One workload at one concurrency. */
export interface Outcome extends Readonly<Record<FigureName, Compared>> {
  readonly title: string
  readonly inFlight: number
  readonly rounds: number
  readonly disks: readonly Disk[]
}

/** Compares karst with the other system in `measurements`. Only the rounds that both finished count. @returns undefined if there is none */
export function outcomeOf(title: string, measurements: readonly Measurement[]): Outcome | undefined {
  const pairs = pairsOf(
    measurements.filter(one => one.system === 'karst'),
    measurements.filter(one => one.system !== 'karst'),
  )
  if (pairs[0] === undefined) return undefined
  return {
    title,
    inFlight: pairs[0][0].inFlight,
    rounds: pairs.length,
    perSecond: comparedIn(pairs, 'perSecond'),
    p99: comparedIn(pairs, 'p99'),
    serverCpuUs: comparedIn(pairs, 'serverCpuUs'),
    serverMib: comparedIn(pairs, 'serverMib'),
    disks: ([0, 1] as const).map(side => diskOf(pairs.map(both => both[side]))),
  }
}

const pair = ({ karst, other }: Compared, text: (value: number) => string = fixed): string =>
  `${text(karst)} / ${text(other)}`

/** A pair is karst / the other system. The manual has the same table. */
export const besideTableOf = (outcomes: readonly Outcome[]): Table =>
  tableOf(
    outcomes.map(({ title, inFlight, perSecond, p99, serverCpuUs, serverMib, disks }) => ({
      Workload: title,
      'In flight': String(inFlight),
      'ops/s': pair(perSecond, rateText),
      Ratio: ratioText(perSecond.ratio),
      'p99, ms': pair(p99, latencyText),
      'CPU µs/op': pair(serverCpuUs),
      'CPU ratio': ratioText(serverCpuUs.ratio),
      'Memory, MiB': pair(serverMib),
      ...diskCells(disks),
    })),
  )

/** One workload at one concurrency on karst alone: the medians of the rounds, and the interval of the rate's median. */
export interface AloneOutcome extends Readonly<Record<Exclude<FigureName, 'perSecond'> | 'p50', number>> {
  readonly title: string
  readonly inFlight: number
  readonly perSecond: Ratio
  readonly disk: Disk
}

/** @param measurements  at least one */
export function aloneOutcomeOf(title: string, measurements: readonly Measurement[]): AloneOutcome {
  const medianOf = (name: FigureName | 'p50'): number => median(measurements.map(one => one[name] ?? NaN))
  return {
    title,
    inFlight: measurements[0]!.inFlight,
    perSecond: ratioOf(measurements.map(one => one.perSecond)),
    p50: medianOf('p50'),
    p99: medianOf('p99'),
    serverCpuUs: medianOf('serverCpuUs'),
    serverMib: medianOf('serverMib'),
    disk: diskOf(measurements),
  }
}

const rateText = (perSecond: number): string => fixed(perSecond, perSecond < 100 ? 1 : 0)
const latencyText = (ms: number): string => fixed(ms, ms < 10 ? 2 : 1)

export const aloneTableOf = (outcomes: readonly AloneOutcome[]): Table =>
  tableOf(
    outcomes.map(({ title, inFlight, perSecond, p50, p99, serverCpuUs, serverMib, disk }) => ({
      Workload: title,
      'In flight': String(inFlight),
      'ops/s (95% interval)': `${rateText(perSecond.median)} (${rateText(perSecond.low)}–${rateText(perSecond.high)})`,
      'p50, ms': latencyText(p50),
      'p99, ms': latencyText(p99),
      'CPU µs/op': serverCpuUs,
      'Memory, MiB': serverMib,
      ...(disk.tableMib !== undefined && diskCells([disk])),
    })),
  )
