/**
 * The order of the rounds. A row runs a few rounds in a series, so that the capacity after one round is also that before the next.
 * The rows then take turns, so that a slow spell of the machine does not hit all rounds of one row.
 */
import { BenchError, median } from '../harness/figures.js'
import { validRounds, type Capacity, type Round, type RowResult } from './measures.js'
import type { Rig } from './rig.js'

const seriesRounds = 3
/** How many invalid rounds a row may repeat, as a share of its rounds. The result is rounded down, so a short probe repeats none. */
const repeatedShare = 1 / 3
/**
 * The length of the unmeasured overload before a row's first round, in which the client and the stores compile their code for refusals.
 * A single round of client-go, which has nothing to compile, goes without it.
 */
const rehearsalSeconds = 4

export interface Schedule {
  /** The valid rounds that each row needs. */
  readonly rounds: number
  /** The length of each overload. */
  readonly seconds: number
  /** How many rows run at once. Those that share a cluster never do. */
  readonly parallel: number
  readonly signal: AbortSignal
  readonly rigOf: (row: string) => Rig
  readonly onRound: (result: RowResult, round: Round) => void
}

/** Adds rounds to `results`. A row that fails gets its `error`, and the others continue. */
export async function runRounds(results: readonly RowResult[], schedule: Schedule): Promise<void> {
  const busy = new Set<string>()
  const next = (): RowResult | undefined =>
    results
      .filter(result => !busy.has(clusterOf(result)) && needsRound(result, schedule))
      .sort((left, right) => validRounds(left).length - validRounds(right).length)[0]
  const work = async (): Promise<void> => {
    for (let result = next(); result !== undefined; result = next()) {
      busy.add(clusterOf(result))
      try {
        await runSeries(result, schedule)
      } catch (error) {
        if (!schedule.signal.aborted) result.error = (error as Error).message
      }
      busy.delete(clusterOf(result))
    }
  }
  await Promise.all(Array.from({ length: schedule.parallel }, work))
}

const clusterOf = ({ row, cluster = row }: RowResult): string => cluster

function needsRound(result: RowResult, { rounds, signal }: Schedule): boolean {
  if (signal.aborted || result.error !== undefined) return false
  return validRounds(result).length < rounds && result.rounds.length < rounds + Math.floor(repeatedShare * rounds)
}

async function runSeries(result: RowResult, schedule: Schedule): Promise<void> {
  const { row, client } = result
  const rig = schedule.rigOf(row)
  const goal = validRounds(result).length + seriesRounds
  const coldCapacity = async (): Promise<Capacity> => {
    const capacity = await rig.capacity(client, true)
    if (capacity.perSecond === 0) throw new BenchError(`the capped stores finish no ${row} in time; raise --store-cpu`)
    return capacity
  }
  if (result.rounds.length === 0 && (client !== 'Go' || schedule.rounds > 1))
    await rig.overload(client, (await coldCapacity()).perSecond, rehearsalSeconds)
  for (let before: Capacity | undefined; validRounds(result).length < goal && needsRound(result, schedule);) {
    if (before === undefined || before.perSecond === 0) before = await coldCapacity()
    // One stall of a store lowers a measurement, and must not make the next round an easy one.
    const usual = median([before.perSecond, ...result.rounds.map(({ capacities }) => capacities[0])])
    const overloaded = await rig.overload(client, Math.max(before.perSecond, usual), schedule.seconds)
    const after = await rig.capacity(client, false)
    const round: Round = {
      ...overloaded,
      capacities: [before.perSecond, after.perSecond],
      ...(before.cores !== undefined && { capacityCores: [before.cores, after.cores!] }),
    }
    result.rounds.push(round)
    schedule.onRound(result, round)
    before = after
  }
}
