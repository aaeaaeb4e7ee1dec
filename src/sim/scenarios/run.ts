import { toSettings } from '../program/options.js'
import { ProgramRun } from '../program/run.js'
import { scenarios } from './table.js'

export interface ScenarioOutcome {
  /** Undefined if the seed passed. */
  readonly failure: string | undefined
  /** What the scenario has counted, and the number of injected faults. */
  readonly counts: Readonly<Record<string, number>>
  readonly hash: string
  readonly simulatedMs: number
}

/** Runs one seed of a scenario from table.ts. @param print  receives the log lines of the actors, and the faults */
export async function runScenario(
  name: string,
  seed: number,
  print?: (line: string) => void,
): Promise<ScenarioOutcome> {
  const { options, plan, create } = await scenarios[name]!()
  const counts: Record<string, number> = {}
  const count = (what: string, times = 1): void => {
    counts[what] = (counts[what] ?? 0) + times
  }
  const jumpClocks = (byMs: number): void => {
    count('clock jumps')
    run.jumpPdClocks(byMs)
  }
  const settings = toSettings({ ...options, ...(print && { print }) }, seed)
  const run: ProgramRun<unknown> = new ProgramRun(
    create({ count, jumpClocks, world: () => run.world }),
    settings,
    seed,
    plan,
  )
  const { breach, faults, hash, simulatedMs } = await run.play()
  for (const times of Object.values(faults)) count('faults', times)
  const cause = breach?.cause
  const failure = breach && `${breach.where}: ${(cause instanceof Error ? cause.stack : undefined) ?? String(cause)}`
  return { failure, counts, hash, simulatedMs }
}
