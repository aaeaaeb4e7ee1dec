/** The rounds of one row. The capacity after one round is also that before the next. */
import { BenchError, median } from '../harness/figures.js'
import { validRounds, type Round, type RowResult } from './measures.js'
import type { Rig } from './rig.js'

/** How many invalid rounds a row may repeat, as a share of its rounds. The result is rounded down, so a short probe repeats none. */
const repeatedShare = 1 / 3
/** The length of the unmeasured overload before the first round, in which the client and the stores compile their code for refusals. */
const rehearsalSeconds = 4

export interface Schedule {
  /** The valid rounds that the row needs. */
  readonly rounds: number
  /** The length of each overload. */
  readonly seconds: number
  readonly signal: AbortSignal
  readonly onRound: (round: Round) => void
}

/** Adds rounds to `result`. */
export async function runRounds(
  result: RowResult,
  rig: Rig,
  { rounds, seconds, signal, onRound }: Schedule,
): Promise<void> {
  const roundsMax = rounds + Math.floor(repeatedShare * rounds)
  let before = await rig.capacity()
  if (before > 0) await rig.overload(before, rehearsalSeconds)
  before = await rig.capacity()
  while (!signal.aborted && validRounds(result).length < rounds && result.rounds.length < roundsMax) {
    if (before === 0) throw new BenchError('the slowed stores finish no call in time; raise --store-cpu')
    // One stall of a store lowers a measurement, and must not make the next round an easy one.
    const usual = median([before, ...result.rounds.map(({ capacities }) => capacities[0])])
    const overloaded = await rig.overload(Math.max(before, usual), seconds)
    const round: Round = { ...overloaded, capacities: [before, await rig.capacity()] }
    result.rounds.push(round)
    onRound(round)
    before = round.capacities[1]
  }
}
