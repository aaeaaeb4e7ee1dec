import type { Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import { printSection, saveFigures, type Section } from '../harness/section.js'
import type { RowResult } from './measures.js'
import { lineOf } from './report.js'
import type { Rig } from './rig.js'
import { runRounds } from './rounds.js'

interface Plan {
  readonly rigs: ReadonlyMap<string, Rig>
  readonly parallel: number
  /** The report of the rounds so far. */
  readonly section: () => Section
}

/** Runs the rounds, saves the figures after each, and prints the report. */
export async function runAndReport(
  bench: Bench,
  results: readonly RowResult[],
  { rigs, parallel, section }: Plan,
): Promise<void> {
  const { rounds, seconds } = bench.options
  say('running the rounds')
  await runRounds(results, {
    rounds,
    seconds,
    parallel,
    signal: bench.signal,
    rigOf: row => rigs.get(row)!,
    onRound(result, round) {
      say(lineOf(result, round))
      saveFigures(bench, section().figures)
    },
  })
  printSection(bench, section())
}
