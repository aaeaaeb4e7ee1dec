import { namesRun } from '../harness/changelog.js'
import { pairsOf, ratioIn, type Ratio } from '../harness/paired.js'
import { summarize, type Measurement, type Summary } from '../harness/report.js'
import { fixed, tableOf, type Cells, type Table } from '../harness/section.js'
import { guardRatioMax, variantNames, variantRatioMin, type SetUp, type Target } from './rows.js'

/** The name of the cluster given with --pd. */
export const external = 'external'

export interface Outcome {
  readonly name: string
  readonly peer: string
  /** Absent for a guard. */
  readonly required: number | undefined
  /** The limit of a guard. */
  readonly cpuRatioMax: number
  /** Medians by system. Of a system with several clients, the fastest counts. */
  readonly systems: Readonly<Record<string, Summary>>
  /** karst over the peer, round by round: the rate, or for a guard the server CPU per operation. */
  readonly ratio: Ratio | undefined
  /** karst's rate over that of the cluster given with --pd. */
  readonly externalRatio: Ratio | undefined
  /** The rate of each cluster of --with-tls and --with-node over karst's. */
  readonly variantRatios: Readonly<Record<string, Ratio>>
  /** Undefined without a peer. A row with a failed operation is not met. */
  readonly isMet: boolean | undefined
  /** The row misses its figure against the previous release, without a failed operation, and the changelog says so. */
  readonly isAllowed: boolean
}

/** The peak resident memory of the largest store, in MiB. */
export interface PeakMemory {
  readonly setUp: SetUp
  readonly karst: number
  readonly before: number
}

/** @param changelog  its code spans for this version */
export function outcomeOf(
  { name, peer, required, work, cpuRatioMax = guardRatioMax }: Target,
  all: readonly Measurement[],
  changelog: readonly string[] = [],
): Outcome {
  const measurements = all.filter(one => one.work === work.name)
  const slowestFirst = summarize(measurements, undefined).sort((left, right) => left.perSecond - right.perSecond)
  const systems = Object.fromEntries(slowestFirst.map(row => [row.system, row]))
  const runsOf = (system: string): Measurement[] =>
    measurements.filter(one => one.system === system && one.client === systems[system]?.client)
  const ratioTo = (other: string, figure: 'perSecond' | 'serverCpuUs', system = 'karst'): Ratio | undefined => {
    const pairs = pairsOf(runsOf(system), runsOf(other))
    return pairs.length === 0 ? undefined : ratioIn(pairs, one => one[figure])
  }
  const ratio = ratioTo(peer, required === undefined ? 'serverCpuUs' : 'perSecond')
  const hasFailures = [systems['karst'], systems[peer]].some(row => row !== undefined && row.failed > 0)
  const isMet =
    ratio && !hasFailures && (required === undefined ? ratio.median <= cpuRatioMax : ratio.median >= required)
  const variantRatios = Object.fromEntries(
    variantNames.flatMap(variant => {
      const found = ratioTo('karst', 'perSecond', variant)
      return found === undefined ? [] : [[variant, found] as const]
    }),
  )
  const externalRatio = ratioTo(external, 'perSecond')
  const isAllowed =
    isMet === false && !hasFailures && peer === 'before' && namesRun(changelog, 'karst bench targets', name)
  return { name, peer, required, cpuRatioMax, systems, ratio, externalRatio, variantRatios, isMet, isAllowed }
}

const verdict = (isMet: boolean | undefined): string => (isMet === undefined ? '–' : isMet ? 'yes' : 'no')
const verdictOf = ({ isMet, isAllowed }: Outcome): string => (isAllowed ? 'see changelog' : verdict(isMet))
const interval = (ratio: Ratio | undefined): string =>
  ratio === undefined ? '–' : `${fixed(ratio.low, 2)}–${fixed(ratio.high, 2)}`

const ratioCells = (ratio: Ratio | undefined, required: number | undefined, met: string): Cells => ({
  ratio: fixed(ratio?.median, 2),
  '95 %': interval(ratio),
  required: fixed(required, 2),
  met,
})

function rateTable(outcomes: readonly Outcome[]): Table {
  return tableOf(
    outcomes.flatMap(outcome => {
      const { karst, before } = outcome.systems
      const line = (peer: string, ratio: Ratio | undefined, required?: number, met = verdict(undefined)): Cells => ({
        row: outcome.name,
        peer,
        'ops/s': fixed(karst?.perSecond),
        'peer ops/s': fixed(outcome.systems[peer]?.perSecond),
        ...ratioCells(ratio, required, met),
        'p99 ms': fixed(karst?.p99, 1),
        'peer p99': fixed(outcome.systems[peer]?.p99, 1),
        'before p99': fixed(before?.p99, 1),
        'server µs/op': fixed(karst?.serverCpuUs),
        'peer µs/op': fixed(outcome.systems[peer]?.serverCpuUs),
        'before µs/op': fixed(before?.serverCpuUs),
        'client µs/op': fixed(karst?.clientCpuUs),
      })
      const own = line(outcome.peer, outcome.ratio, outcome.required, verdictOf(outcome))
      return outcome.externalRatio ? [own, line(external, outcome.externalRatio)] : [own]
    }),
  )
}

function variantTable(outcomes: readonly Outcome[]): Table {
  return tableOf(
    outcomes.flatMap(({ name, systems, variantRatios }) =>
      Object.entries(variantRatios).map(([variant, ratio]) => {
        const [own, usual] = [systems[variant], systems['karst']]
        return {
          row: name,
          variant,
          'ops/s': fixed(own?.perSecond),
          'default ops/s': fixed(usual?.perSecond),
          ...ratioCells(
            ratio,
            variantRatioMin,
            verdict(ratio.median >= variantRatioMin && own?.failed === 0 && usual?.failed === 0),
          ),
          'server µs/op': fixed(own?.serverCpuUs),
          'default server': fixed(usual?.serverCpuUs),
          'client µs/op': fixed(own?.clientCpuUs),
          'default client': fixed(usual?.clientCpuUs),
        }
      }),
    ),
  )
}

function guardTable(outcomes: readonly Outcome[], memory: readonly PeakMemory[]): Table {
  const limit = fixed(guardRatioMax, 2)
  const cpu = outcomes.map(({ name, systems: { karst, before }, ratio, cpuRatioMax }, at) => [
    `${name}: server µs/op`,
    fixed(karst?.serverCpuUs, 1),
    fixed(before?.serverCpuUs, 1),
    fixed(ratio?.median, 2),
    interval(ratio),
    fixed(cpuRatioMax, 2),
    verdictOf(outcomes[at]!),
  ])
  const peaks = memory.map(({ setUp, karst, before }) => [
    `${setUp}: peak store MiB`,
    fixed(karst, 0),
    fixed(before, 0),
    fixed(karst / before, 2),
    '–',
    limit,
    verdict(karst / before <= guardRatioMax),
  ])
  return { heads: ['guard', 'karst', 'before', 'ratio', '95 %', 'limit', 'met'], rows: [...cpu, ...peaks] }
}

export function tablesOf(outcomes: readonly Outcome[], memory: readonly PeakMemory[]): Table[] {
  const rates = rateTable(outcomes.filter(one => one.required !== undefined))
  const guards = guardTable(
    outcomes.filter(one => one.required === undefined),
    memory,
  )
  return [rates, variantTable(outcomes), guards].filter(table => table.rows.length > 0)
}
