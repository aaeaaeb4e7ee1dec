import { median } from '../harness/figures.js'
import { ratioOf, type Ratio } from '../harness/paired.js'
import type { Measurement } from '../harness/report.js'
import type { Section } from '../harness/section.js'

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
  const pairs = measurements
    .filter(one => one.system === 'karst')
    .flatMap(own =>
      measurements.filter(one => one.system === 'tikv' && one.round === own.round).map(peer => ({ own, peer })),
    )
  if (pairs[0] === undefined) return undefined
  const compare = (name: FigureName): Compared => {
    const values = pairs.map(({ own, peer }) => [own[name] ?? NaN, peer[name] ?? NaN] as const)
    return {
      karst: median(values.map(([own]) => own)),
      tikv: median(values.map(([, peer]) => peer)),
      ratio: ratioOf(values.map(([own, peer]) => own / peer)),
    }
  }
  return {
    title,
    inFlight: pairs[0].own.inFlight,
    rounds: pairs.length,
    perSecond: compare('perSecond'),
    p99: compare('p99'),
    serverCpuUs: compare('serverCpuUs'),
    serverMib: compare('serverMib'),
  }
}

export const fixed = (value: number, digits: number): string =>
  value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })

export function tableOf(outcomes: readonly Outcome[]): Pick<Section, 'heads' | 'rows' | 'left'> {
  const heads = [
    'workload',
    'in flight',
    'karst ops/s',
    'TiKV ops/s',
    'ratio',
    '95%',
    'karst p99 ms',
    'TiKV p99 ms',
    'karst CPU µs/op',
    'TiKV CPU µs/op',
    'CPU ratio',
    'CPU 95%',
    'karst MiB',
    'TiKV MiB',
  ]
  const both = ({ karst, tikv }: Compared, digits: number): string[] => [fixed(karst, digits), fixed(tikv, digits)]
  const interval = ({ ratio }: Compared): string[] => [
    fixed(ratio.median, 2),
    `${fixed(ratio.low, 2)}–${fixed(ratio.high, 2)}`,
  ]
  const rows = outcomes.map(({ title, inFlight, perSecond, p99, serverCpuUs, serverMib }) => {
    return [
      title,
      String(inFlight),
      ...both(perSecond, perSecond.tikv < 100 ? 1 : 0),
      ...interval(perSecond),
      ...both(p99, p99.tikv < 10 ? 2 : 1),
      ...both(serverCpuUs, 0),
      ...interval(serverCpuUs),
      ...both(serverMib, 0),
    ]
  })
  return { heads, rows, left: new Set(['workload']) }
}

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
export const latencyText = (ms: number): string => fixed(ms, ms < 10 ? 2 : 1)

export const aloneTableOf = (outcomes: readonly AloneOutcome[]): Pick<Section, 'heads' | 'rows' | 'left'> => ({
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
  left: new Set(['Workload']),
})
