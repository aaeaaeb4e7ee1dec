/** The measures of the open loop, from the accounts of its load programs. */
import { ratioOf, type Ratio } from '../harness/paired.js'
import type { Account } from './loader.js'
import { slotMs } from './rows.js'

const slotsPerSecond = 1_000 / slotMs
/** Rates, as multiples of the capacity. */
export const factors = { overload: 4, afterwards: 0.7, neighbour: 0.1 }
/**
 * A round is invalid if a call started later than this, or if the capacity turned out higher than planned by more than this factor.
 * A call's time limit counts from when it was due, so a late start counts against that call. But the stores get a pause meanwhile, which
 * can help the second keyspace, so the report shows the lag.
 */
export const lagMsMax = 1_000
const capacityGrowthMax = 4 / 3
export const required = {
  goodput: { TypeScript: 0.7, Go: 0.5 },
  recoverySeconds: 5,
  undetermined: 0.01,
  neighbour: 0.99,
}

export const requiredOfLight = { get: 0.6, put: 0.5, neighbour: 0.95 }

export type ClientName = keyof typeof required.goodput | 'light'

export interface Capacity {
  readonly perSecond: number
  /** The CPU seconds a second of an uncapped leader. */
  readonly cores?: number
}

export interface Round {
  /** Operations a second in the closed loops before and after the open loop. */
  readonly capacities: readonly [number, number]
  /** The capacity that the rates were multiples of. */
  readonly plannedCapacity: number
  readonly overloadSeconds: number
  /** The first part of the overload, which does not count for the rate of calls in time. */
  readonly leadInSeconds?: number
  /** Of an uncapped leader: its CPU seconds a second in the two closed loops, and in the overload after its lead-in. */
  readonly capacityCores?: readonly [number, number] | undefined
  readonly overloadCores?: number
  readonly flood: Account
  /** The load of the second keyspace, which API V1 lacks. */
  readonly neighbour?: Account | undefined
  /** With `--deadlines`: the closed loop without deadlines. */
  readonly loaded?: Account
  /** Beside TiKV: the stores' CPU time after the lead-in; the peak memory of PD and the stores, and their files after the round. */
  readonly usage?: { readonly cpuSeconds: number; readonly memoryMib: number; readonly diskMib: number }
  /** Beside TiKV: the regions whose leader has changed. */
  readonly elections: number
  /** The CPU time of the program that sends the flood. */
  readonly loadCpuSeconds: number
  /** The share of all cores' time in which they had nothing to run. */
  readonly machineIdle: number
}

export interface RowResult {
  readonly row: string
  readonly client: ClientName
  /** Rows with the same cluster never run at once. Default: `row`. */
  readonly cluster?: string
  /** Also the invalid ones. */
  readonly rounds: Round[]
  /** Why the row was stopped. */
  error?: string
}

export interface Measures {
  readonly capacity: number
  readonly goodput: number
  /** Infinity: the last second still had failures. */
  readonly recoverySeconds: number
  readonly undetermined: number
  readonly neighbour: number
}

export const sum = (slots: readonly number[], fromSlot = 0, toSlot = slots.length): number =>
  slots.slice(fromSlot, toSlot).reduce((all, count) => all + count, 0)

/** Successes a second between two times, in seconds since the command began. */
export const rateOf = ({ ended }: Account, from: number, to: number): number =>
  sum(ended, Math.round(from * slotsPerSecond), Math.round(to * slotsPerSecond)) / (to - from)

export const inTimeRateOf = ({ flood, leadInSeconds = 0, overloadSeconds }: Round): number =>
  rateOf(flood, leadInSeconds, overloadSeconds)

/** The time after `from` from which on 99 % of the operations that were due in any one second succeeded. */
function recoveryOf({ due, succeeded }: Account, from: number): number {
  const [first, last] = [Math.round(from * slotsPerSecond), due.length - slotsPerSecond]
  for (let slot = Math.max(first, last); slot >= first; slot--) {
    if (sum(succeeded, slot, slot + slotsPerSecond) < 0.99 * sum(due, slot, slot + slotsPerSecond))
      return slot >= last ? Infinity : (slot + 1 - first) / slotsPerSecond
  }
  return 0
}

export function measuresOf(round: Round): Measures {
  const { capacities, overloadSeconds, flood, neighbour, capacityCores = [1, 1], overloadCores = 1 } = round
  // A store that is still compiling its code gets faster during the round. The higher capacity keeps that out of the ratio.
  const capacity = Math.max(capacities[0] / capacityCores[0], capacities[1] / capacityCores[1])
  return {
    capacity,
    goodput: inTimeRateOf(round) / overloadCores / capacity,
    recoverySeconds: recoveryOf(flood, overloadSeconds),
    undetermined: (flood.failures['undetermined'] ?? 0) / sum(flood.due, 0, overloadSeconds * slotsPerSecond),
    neighbour: neighbour === undefined ? NaN : sum(neighbour.succeeded) / sum(neighbour.due),
  }
}

export const lagOf = ({ flood, neighbour }: Round): number => Math.max(flood.lagMs, neighbour?.lagMs ?? 0)

/** Why a round did not offer the load that it should have. A capacity that has fallen is no flaw, because the overload may be its cause. */
export function flawOf(round: Round): string | undefined {
  const [planned, after] = [round.plannedCapacity, round.capacities[1]]
  if (lagOf(round) > lagMsMax) return `the load fell ${lagOf(round).toFixed(0)} ms behind its schedule`
  if (after > capacityGrowthMax * planned)
    return `the capacity grew from ${planned.toFixed(0)} to ${after.toFixed(0)} a second`
  return undefined
}

export const validRounds = ({ rounds }: RowResult): Round[] => rounds.filter(round => flawOf(round) === undefined)

/** The median of each measure over the valid rounds, with its interval. */
export function summaryOf(result: RowResult): Record<keyof Measures, Ratio> {
  const all = validRounds(result).map(measuresOf)
  const of = (name: keyof Measures): Ratio => ratioOf(all.map(one => one[name]))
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
  const { goodput, recoverySeconds, undetermined, neighbour } = summaryOf(result)
  const { client, row } = result
  const goodputMin = client === 'light' ? requiredOfLight[row === 'put' ? 'put' : 'get'] : required.goodput[client]
  return Object.entries({
    'in time': goodput.median >= goodputMin,
    recovery: recoverySeconds.median <= required.recoverySeconds,
    undetermined: result.row !== 'txn' || undetermined.median <= required.undetermined,
    'second keyspace': neighbour.median >= (client === 'light' ? requiredOfLight : required).neighbour,
  }).flatMap(([name, isMet]) => (isMet ? [] : [name]))
}
