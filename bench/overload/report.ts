/** The table of the open loop. */
import { median } from '../harness/figures.js'
import type { Ratio } from '../harness/paired.js'
import type { Section } from '../harness/section.js'
import {
  factors,
  flawOf,
  inTimeRateOf,
  lagMsMax,
  lagOf,
  measuresOf,
  missesOf,
  required,
  requiredOfLight,
  sum,
  summaryOf,
  validRounds,
} from './measures.js'
import type { Measures, Round, RowResult } from './measures.js'

const percent = (share: number): string => (100 * share).toFixed(2)
const columns: readonly (readonly [keyof Measures, head: string, format: (value: number) => string])[] = [
  ['capacity', 'capacity/s', value => value.toFixed(0)],
  ['goodput', 'in time ÷ capacity', value => value.toFixed(2)],
  ['recoverySeconds', 'recovery s', value => (Number.isFinite(value) ? value.toFixed(1) : 'never')],
  ['undetermined', 'undetermined %', percent],
  ['neighbour', 'second keyspace %', percent],
]

/** The progress line of a row's latest round. */
export function lineOf({ row, client, rounds }: RowResult, round: Round): string {
  const [measures, flaw] = [measuresOf(round), flawOf(round)]
  const figures = columns
    .filter(([name]) => round.neighbour !== undefined || name !== 'neighbour')
    .map(([name, head, format]) => `${head} ${format(measures[name])}`)
    .join(', ')
  const validity = flaw === undefined ? `lag ${lagOf(round).toFixed(0)} ms` : `INVALID: ${flaw}`
  return `${row}, ${client}, round ${rounds.length}: ${figures}; ${validity}`
}

/** @param wanted  the valid rounds that a row needs */
export function verdictOf(result: RowResult, wanted: number): string {
  const valid = validRounds(result).length
  const misses = valid === 0 ? [] : missesOf(result)
  const faults = [
    ...(valid < wanted ? [`INCOMPLETE: ${valid} of ${wanted} valid rounds`] : []),
    ...(misses.length > 0 ? [`MISSED: ${misses.join(', ')}`] : []),
  ]
  return faults.length === 0 ? 'met' : faults.join('; ')
}

function cellsOf(result: RowResult, wanted: number): string[] {
  const valid = validRounds(result)
  const summary = summaryOf(result)
  const withInterval = ({ median, low, high }: Ratio, format: (value: number) => string): string =>
    valid.length === 1 ? format(median) : `${format(median)} (${format(low)}–${format(high)})`
  const figures = [
    ...columns.map(([name, , format]) => withInterval(summary[name], format)),
    Math.min(...valid.map(round => measuresOf(round).goodput)).toFixed(2),
    Math.max(...valid.map(lagOf)).toFixed(0),
  ]
  return [
    result.row,
    result.client,
    `${valid.length} of ${result.rounds.length}`,
    ...figures.map(figure => (valid.length === 0 ? '' : figure)),
    String(sum(result.rounds.map(({ elections }) => elections))),
    verdictOf(result, wanted),
  ]
}

function failuresOf(rounds: readonly Round[]): string {
  const counts = new Map<string, number>()
  for (const [name, count] of rounds.flatMap(({ flood }) => Object.entries(flood.failures)))
    counts.set(name, (counts.get(name) ?? 0) + count)
  if (counts.size === 0) return 'no failure'
  const meanMs = sum(rounds.map(({ flood }) => flood.failedMs)) / sum([...counts.values()])
  return `${[...counts].map(([name, count]) => `${count} ${name}`).join(', ')}; a failure took ${meanMs.toFixed(0)} ms on average`
}

/** It exceeds the planned multiple if the load programs take CPU time from the leader. */
const multipleOf = (round: Round): number =>
  (factors.overload * round.plannedCapacity) / (round.overloadCores ?? 1) / measuresOf(round).capacity

/** What a ratio for each CPU second leaves out. */
function loadOf(rounds: readonly Round[]): string {
  const of = (figure: (round: Round) => number): number => median(rounds.map(figure))
  return (
    `${of(round => factors.overload * round.plannedCapacity).toFixed(0)} calls a second were due, and ` +
    `${of(inTimeRateOf).toFixed(0)} finished in time; ` +
    `a round had ${of(round => round.flood.refusals ?? 0).toFixed(0)} refusals; ` +
    `the leader used ${of(round => round.overloadCores ?? 0).toFixed(2)} cores, and for each CPU second got ` +
    `${of(multipleOf).toFixed(1)} times its capacity`
  )
}

export function notesOf(result: RowResult): string[] {
  const valid = validRounds(result)
  const idle = Math.min(...valid.map(({ machineIdle }) => machineIdle))
  return [
    ...(valid.length === 0 ? [] : [`${failuresOf(valid)}; the machine was at least ${(100 * idle).toFixed(0)} % idle`]),
    ...(valid.length > 0 && result.client === 'light' ? [loadOf(valid)] : []),
    ...result.rounds.flatMap((round, at) => {
      const flaw = flawOf(round)
      return flaw === undefined ? [] : [`round ${at + 1} is invalid and not counted: ${flaw}`]
    }),
    ...(result.error === undefined ? [] : [`stopped: ${result.error}`]),
  ].map(note => `${result.row}, ${result.client}: ${note}`)
}

/** A row in the file of `--json`. */
export const savedOf = (result: RowResult): object => ({
  ...result,
  summary: summaryOf(result),
  rounds: result.rounds.map(round => ({ invalid: flawOf(round), measures: measuresOf(round), ...round })),
})

/** @param wanted  the valid rounds that a row needs */
export function sectionOf(results: readonly RowResult[], wanted: number, method: string): Section {
  const { goodput, recoverySeconds, undetermined, neighbour } = required
  const heads = [
    'work',
    'client',
    'valid rounds',
    ...columns.map(([, head]) => head),
    'worst in time',
    'lag ms',
    'elections',
    'verdict',
  ]
  const rows = results.map(result => cellsOf(result, wanted))
  const notes = [
    method,
    `medians of the valid rounds, with 95 % intervals; lag is the longest that a call started late, and may be ${lagMsMax} ms`,
    results.some(({ client }) => client === 'light')
      ? `required: ${requiredOfLight.get} of gets and ${requiredOfLight.put} of puts in time, recovery in ${recoverySeconds} s, ` +
        `${100 * requiredOfLight.neighbour} % success in the second keyspace`
      : `required: ${goodput.TypeScript} in time (Go: ${goodput.Go}), recovery in ${recoverySeconds} s, ` +
        `${100 * undetermined} % of transactions undetermined, ${100 * neighbour} % success in the second keyspace`,
    ...(results.some(({ client }) => client === 'Go')
      ? ["Go's late calls are cancelled; these rows do not hold for a program whose contexts have deadlines"]
      : []),
    ...results.flatMap(notesOf),
  ]
  return {
    heads,
    rows,
    notes,
    isMet: results.every(result => verdictOf(result, wanted) === 'met'),
    figures: { table: [heads, ...rows], notes, results: results.map(savedOf) },
  }
}
