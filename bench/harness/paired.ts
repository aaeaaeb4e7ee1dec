import { Rng } from '../workloads/rng.js'
import { median } from './figures.js'
import type { Measurement } from './report.js'
import { fixed, tableOf, type Table } from './section.js'

/** A ratio now/before: the median of the rounds' ratios, and where it lies with 95 % confidence. */
export interface Ratio {
  readonly median: number
  readonly low: number
  readonly high: number
}

/** One workload at one concurrency, round by round against another system. */
export interface Paired {
  readonly work: string
  readonly inFlight: number
  readonly rounds: number
  readonly rate: Ratio
  readonly p99: Ratio
  /** Of servers and client together, microseconds an operation. */
  readonly cpu: Ratio
}

const resamples = 4_000

export type Pair = readonly [own: Measurement, other: Measurement]

/** The runs of the rounds that both sides finished. They are close in time, so they saw the same machine. */
export const pairsOf = (own: readonly Measurement[], others: readonly Measurement[]): Pair[] =>
  own.flatMap(one => others.filter(other => other.round === one.round).map(other => [one, other] as const))

const ratioIn = (pairs: readonly Pair[], figure: (one: Measurement) => number | undefined): Ratio =>
  ratioOf(pairs.map(([one, other]) => (figure(one) ?? NaN) / (figure(other) ?? NaN)))

/** The medians of both sides, and the median of the rounds' ratios. */
export interface Compared {
  readonly karst: number
  readonly other: number
  readonly ratio: Ratio
}

export function comparedIn(pairs: readonly Pair[], name: 'perSecond' | 'p99' | 'serverCpuUs' | 'serverMib'): Compared {
  const of = (side: 0 | 1): number => median(pairs.map(pair => pair[side][name] ?? NaN))
  return { karst: of(0), other: of(1), ratio: ratioIn(pairs, one => one[name]) }
}

export function pairRounds(measurements: readonly Measurement[], now: string, before: string): Paired[] {
  return [...Map.groupBy(measurements, one => `${one.work} ${one.inFlight}`).values()].flatMap(runs => {
    const runsOf = (system: string): Measurement[] => runs.filter(one => one.system === system)
    const pairs = pairsOf(runsOf(now), runsOf(before))
    if (pairs[0] === undefined) return []
    const { work, inFlight } = pairs[0][0]
    const rate = ratioIn(pairs, one => one.perSecond)
    const p99 = ratioIn(pairs, one => one.p99)
    const cpu = ratioIn(pairs, one => one.serverCpuUs + one.clientCpuUs)
    return { work, inFlight, rounds: pairs.length, rate, p99, cpu }
  })
}

/** Bootstrap of the median; the same figures give the same interval. */
export function ratioOf(ratios: readonly number[]): Ratio {
  const rng = new Rng(ratios.length)
  const medians = Array.from({ length: resamples }, () =>
    median(Array.from({ length: ratios.length }, () => ratios[rng.below(ratios.length)] ?? NaN)),
  ).sort((left, right) => left - right)
  return {
    median: median(ratios),
    low: medians[Math.floor(resamples * 0.025)] ?? NaN,
    high: medians[Math.ceil(resamples * 0.975) - 1] ?? NaN,
  }
}

/** A ratio and its 95% interval. */
export const ratioText = (ratio: Ratio | undefined, digits = 2): string =>
  ratio === undefined ? '–' : `${fixed(ratio.median, digits)} (${fixed(ratio.low, 2)}–${fixed(ratio.high, 2)})`

export const pairedTable = (pairs: readonly Paired[]): Table =>
  tableOf(
    pairs.map(({ work, inFlight, rounds, rate, p99, cpu }) => ({
      work,
      'in flight': String(inFlight),
      rounds,
      'rate × (95%)': ratioText(rate, 3),
      'p99 × (95%)': ratioText(p99),
      'CPU/op × (95%)': ratioText(cpu, 3),
    })),
  )
