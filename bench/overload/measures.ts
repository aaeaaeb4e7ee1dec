/** The measures of the open loop, from the accounts of its load programs, and their table. */
import { median } from '../harness/figures.js'
import type { Section } from '../harness/section.js'
import type { Account } from './loader.js'

export const slotMs = 100
const slotsPerSecond = 1_000 / slotMs
const required = { goodput: { TypeScript: 0.7, Go: 0.5 }, recoverySeconds: 5, undetermined: 0.01, neighbour: 0.99 }

export type ClientName = keyof typeof required.goodput

export interface Round {
  /** Operations a second in the closed loops before and after the open loop. */
  readonly capacities: readonly [number, number]
  readonly overloadSeconds: number
  readonly flood: Account
  readonly neighbour: Account
  readonly elections: number
}

export interface RowResult {
  readonly row: string
  readonly client: ClientName
  readonly rounds: Round[]
}

export interface Measures {
  readonly capacity: number
  readonly goodput: number
  /** Infinity: the last second still had failures. */
  readonly recoverySeconds: number
  readonly undetermined: number
  readonly neighbour: number
}

const sum = (slots: readonly number[], fromSlot = 0, toSlot = slots.length): number =>
  slots.slice(fromSlot, toSlot).reduce((all, count) => all + count, 0)

/** Successes a second between two times, in seconds since the command began. */
export const rateOf = ({ ended }: Account, from: number, to: number): number =>
  sum(ended, Math.round(from * slotsPerSecond), Math.round(to * slotsPerSecond)) / (to - from)

/** The time after `from` from which on 99 % of the operations that were due in any one second succeeded. */
function recoveryOf({ due, succeeded }: Account, from: number): number {
  const [first, last] = [Math.round(from * slotsPerSecond), due.length - slotsPerSecond]
  for (let slot = Math.max(first, last); slot >= first; slot--) {
    if (sum(succeeded, slot, slot + slotsPerSecond) < 0.99 * sum(due, slot, slot + slotsPerSecond))
      return slot >= last ? Infinity : (slot + 1 - first) / slotsPerSecond
  }
  return 0
}

export function measuresOf({ capacities, overloadSeconds, flood, neighbour }: Round): Measures {
  // A store that is still compiling its code gets faster during the round. The higher capacity keeps that out of the ratio.
  const capacity = Math.max(...capacities)
  return {
    capacity,
    goodput: rateOf(flood, 0, overloadSeconds) / capacity,
    recoverySeconds: recoveryOf(flood, overloadSeconds),
    undetermined: (flood.failures['undetermined'] ?? 0) / sum(flood.due, 0, overloadSeconds * slotsPerSecond),
    neighbour: sum(neighbour.succeeded) / sum(neighbour.due),
  }
}

function mediansOf({ rounds }: RowResult): Measures {
  const all = rounds.map(measuresOf)
  const of = (name: keyof Measures): number => median(all.map(one => one[name]))
  return {
    capacity: of('capacity'),
    goodput: of('goodput'),
    recoverySeconds: of('recoverySeconds'),
    undetermined: of('undetermined'),
    neighbour: of('neighbour'),
  }
}

/** The measures whose median misses its required value. */
export function missesOf(result: RowResult): string[] {
  const { goodput, recoverySeconds, undetermined, neighbour } = mediansOf(result)
  return Object.entries({
    'in time': goodput >= required.goodput[result.client],
    recovery: recoverySeconds <= required.recoverySeconds,
    undetermined: result.row !== 'txn' || undetermined <= required.undetermined,
    'second keyspace': neighbour >= required.neighbour,
  }).flatMap(([name, isMet]) => (isMet ? [] : [name]))
}

function failuresOf({ row, client, rounds }: RowResult): string {
  const counts = new Map<string, number>()
  for (const [name, count] of rounds.flatMap(({ flood }) => Object.entries(flood.failures)))
    counts.set(name, (counts.get(name) ?? 0) + count)
  const meanMs = sum(rounds.map(({ flood }) => flood.failedMs)) / Math.max(1, sum([...counts.values()]))
  const list = [...counts].map(([name, count]) => `${count} ${name}`).join(', ')
  const failed = list === '' ? 'no failure' : `${list}; a failure took ${meanMs.toFixed(0)} ms on average`
  const lagMs = Math.max(...rounds.map(({ flood }) => flood.lagMs))
  return `${row}, ${client}: ${failed}; the load was at most ${lagMs.toFixed(0)} ms behind its schedule`
}

export function sectionOf(all: readonly RowResult[], caps: string): Section {
  const results = all.filter(({ rounds }) => rounds.length > 0)
  const percent = (share: number): string => `${(100 * share).toFixed(2)} %`
  const rows = results.map(result => {
    const { capacity, goodput, recoverySeconds, undetermined, neighbour } = mediansOf(result)
    const misses = missesOf(result)
    return [
      result.row,
      result.client,
      capacity.toFixed(0),
      goodput.toFixed(2),
      Math.min(...result.rounds.map(round => measuresOf(round).goodput)).toFixed(2),
      Number.isFinite(recoverySeconds) ? recoverySeconds.toFixed(1) : 'never',
      percent(undetermined),
      percent(neighbour),
      String(sum(result.rounds.map(({ elections }) => elections))),
      misses.length === 0 ? 'met' : `MISSED: ${misses.join(', ')}`,
    ]
  })
  const { goodput, recoverySeconds, undetermined, neighbour } = required
  return {
    heads: [
      'work',
      'client',
      'capacity/s',
      'in time ÷ capacity',
      'worst round',
      'recovery s',
      'undetermined',
      'second keyspace',
      'elections',
      'verdict',
    ],
    rows,
    left: new Set(['work', 'client', 'verdict']),
    notes: [
      caps,
      `required: ${goodput.TypeScript} in time (Go: ${goodput.Go}), recovery in ${recoverySeconds} s, ` +
        `${100 * undetermined} % of transactions undetermined, ${100 * neighbour} % success in the second keyspace`,
      ...results.map(failuresOf),
    ],
    figures: { results },
  }
}
