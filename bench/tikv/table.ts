import { median } from '../harness/figures.js'
import { comparedIn, pairsOf, ratioOf, ratioText, type Ratio } from '../harness/paired.js'
import type { Measurement } from '../harness/report.js'
import { fixed, tableOf, type Table } from '../harness/section.js'

export const figureNames = ['perSecond', 'p99', 'serverCpuUs', 'serverMib'] as const
export type FigureName = (typeof figureNames)[number]

/** The medians of both systems, and the median of the rounds' ratios of karst to TiKV. */
export interface Compared {
  readonly karst: number
  readonly tikv: number
  readonly ratio: Ratio
}

/** One workload at one concurrency. */
export interface Outcome extends Readonly<Record<FigureName, Compared>> {
  readonly title: string
  readonly inFlight: number
  readonly rounds: number
}

/** Only the rounds that both systems finished count. @returns undefined if there is none */
export function outcomeOf(title: string, measurements: readonly Measurement[]): Outcome | undefined {
  const runsOf = (system: string): Measurement[] => measurements.filter(one => one.system === system)
  const pairs = pairsOf(runsOf('karst'), runsOf('tikv'))
  if (pairs[0] === undefined) return undefined
  const compare = (name: FigureName): Compared => {
    const { karst, other, ratio } = comparedIn(pairs, name)
    return { karst, tikv: other, ratio }
  }
  return {
    title,
    inFlight: pairs[0][0].inFlight,
    rounds: pairs.length,
    perSecond: compare('perSecond'),
    p99: compare('p99'),
    serverCpuUs: compare('serverCpuUs'),
    serverMib: compare('serverMib'),
  }
}

const pair = ({ karst, tikv }: Compared, text: (value: number) => string = fixed): string =>
  `${text(karst)} / ${text(tikv)}`

/** A pair is karst / TiKV. The manual has the same table. */
export const besideTableOf = (outcomes: readonly Outcome[]): Table =>
  tableOf(
    outcomes.map(({ title, inFlight, perSecond, p99, serverCpuUs, serverMib }) => ({
      Workload: title,
      'In flight': String(inFlight),
      'ops/s': pair(perSecond, rateText),
      Ratio: ratioText(perSecond.ratio),
      'p99, ms': pair(p99, latencyText),
      'CPU µs/op': pair(serverCpuUs),
      'CPU ratio': ratioText(serverCpuUs.ratio),
      'Memory, MiB': pair(serverMib),
    })),
  )

/** One workload at one concurrency on karst alone: the medians of the rounds, and the interval of the rate's median. */
export interface AloneOutcome extends Readonly<Record<Exclude<FigureName, 'perSecond'> | 'p50', number>> {
  readonly title: string
  readonly inFlight: number
  readonly perSecond: Ratio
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
  }
}

export const rateText = (perSecond: number): string => fixed(perSecond, perSecond < 100 ? 1 : 0)
const latencyText = (ms: number): string => fixed(ms, ms < 10 ? 2 : 1)

export const aloneTableOf = (outcomes: readonly AloneOutcome[]): Table => ({
  heads: ['Workload', 'In flight', 'ops/s (95% interval)', 'p50, ms', 'p99, ms', 'CPU µs/op', 'Memory, MiB'],
  rows: outcomes.map(({ title, inFlight, perSecond, p50, p99, serverCpuUs, serverMib }) => [
    title,
    String(inFlight),
    `${rateText(perSecond.median)} (${rateText(perSecond.low)}–${rateText(perSecond.high)})`,
    latencyText(p50),
    latencyText(p99),
    fixed(serverCpuUs, 0),
    fixed(serverMib, 0),
  ]),
})
