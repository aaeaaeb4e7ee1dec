import type t from 'tap'
import { type Level, type Outcome, report } from '../../src/sim/outcome.js'
import { runSeed } from '../../src/sim/run.js'

type Test = typeof t

export const run = (level: Level, seed: number, isOneZone = false, drawsKnobs = false): Promise<Outcome> =>
  runSeed(level, { seed, untilMs: undefined, print: undefined, isOneZone, drawsKnobs })

/** A clean run, or the whole report of what broke. */
export async function mustPass(
  t: Pick<Test, 'equal'>,
  level: Level,
  seed: number,
  isOneZone = false,
  drawsKnobs = false,
): Promise<Outcome> {
  const outcome = await run(level, seed, isOneZone, drawsKnobs)
  t.equal(outcome.failure === undefined ? 'passes' : report(outcome, 'this'), 'passes', `${level} level, seed ${seed}`)
  return outcome
}
