/** The measures of the open loop, from the accounts of its load programs. */
import type { Account } from './loader.js'
import { slotMs } from './rows.js'

const slotsPerSecond = 1_000 / slotMs
/** Rates, as multiples of the capacity. */
export const factors = { overload: 4, afterwards: 0.7 }
/**
 * A round is invalid if a call started later than this, or if the capacity turned out higher than planned by more than this factor.
 * A call's time limit counts from when it was due, so a late start counts against that call. But the stores get a pause meanwhile.
 */
const lagMsMax = 1_000
const capacityGrowthMax = 4 / 3

export interface Round {
  /** Operations a second in the closed loops before and after the open loop. */
  readonly capacities: readonly [number, number]
  /** The capacity that the rates were multiples of. */
  readonly plannedCapacity: number
  readonly overloadSeconds: number
  /** The first part of the overload, which does not count for the rate of calls in time. */
  readonly leadInSeconds: number
  readonly flood: Account
  /** Of client-go: the closed loop without time limits. */
  readonly loaded: Account | undefined
  /** The share of all cores' time in which they had nothing to run. */
  readonly machineIdle: number
}

export interface RowResult {
  readonly row: string
  readonly system: string
  /** Also the invalid ones. */
  readonly rounds: Round[]
  method?: string
  /** Why the row was stopped. */
  error?: string
}

export interface Measures {
  readonly capacity: number
  readonly goodput: number
  /** Infinity: the last second still had failures. */
  readonly recoverySeconds: number
  readonly undetermined: number
}

export const sum = (slots: readonly number[], fromSlot = 0, toSlot = slots.length): number =>
  slots.slice(fromSlot, toSlot).reduce((all, count) => all + count, 0)

/** Successes a second between two times, in seconds since the command began. */
export const rateOf = ({ ended }: Account, from: number, to: number): number =>
  sum(ended, Math.round(from * slotsPerSecond), Math.round(to * slotsPerSecond)) / (to - from)

/** The time after `from` from which on 99 % of the operations that were due in any one second succeeded. */
function recoveryOf({ due, succeeded }: Account, from: number): number {
  const first = Math.round(from * slotsPerSecond)
  const last = due.length - slotsPerSecond
  for (let slot = Math.max(first, last); slot >= first; slot--) {
    if (sum(succeeded, slot, slot + slotsPerSecond) < 0.99 * sum(due, slot, slot + slotsPerSecond))
      return slot >= last ? Infinity : (slot + 1 - first) / slotsPerSecond
  }
  return 0
}

export function measuresOf({ capacities, leadInSeconds, overloadSeconds, flood }: Round): Measures {
  // A store that is still compiling its code gets faster during the round. The higher capacity keeps that out of the ratio.
  const capacity = Math.max(...capacities)
  return {
    capacity,
    goodput: rateOf(flood, leadInSeconds, overloadSeconds) / capacity,
    recoverySeconds: recoveryOf(flood, overloadSeconds),
    undetermined: (flood.failures['undetermined'] ?? 0) / sum(flood.due, 0, overloadSeconds * slotsPerSecond),
  }
}

/** Why a round did not offer the load that it should have. A capacity that has fallen is no flaw, because the overload may be its cause. */
export function flawOf(round: Round): string | undefined {
  const planned = round.plannedCapacity
  const after = round.capacities[1]
  const { lagMs } = round.flood
  if (lagMs > lagMsMax) return `the load fell ${lagMs.toFixed(0)} ms behind its schedule`
  if (after > capacityGrowthMax * planned)
    return `the capacity grew from ${planned.toFixed(0)} to ${after.toFixed(0)} a second`
  const { goodput, capacity } = measuresOf(round)
  if (goodput * capacity > capacityGrowthMax * planned) return 'the overload finished far more than the closed loop'
  return undefined
}

export const validRounds = ({ rounds }: RowResult): Round[] => rounds.filter(round => flawOf(round) === undefined)
