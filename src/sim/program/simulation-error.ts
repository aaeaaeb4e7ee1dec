import { relative } from 'node:path'
import type { ProgramOutcome } from './run.js'

export const seedVariable = 'KARST_SIM_SEED'
const storyLinesShown = 15
const unsteady =
  'A second run of this seed behaved differently. Check whether the program keeps data between runs, outside of `state`.'

/** A seed failed. `cause` is what the program threw. */
export class SimulationError extends Error {
  override readonly name = 'SimulationError'
  readonly seed: number
  /** A hash of all events. A replay has the same hash. */
  readonly hash: string
  /** Where it failed: an actor such as `teller-2`, `setup`, `check`, or `karst` if the database violated one of its guarantees. */
  readonly where: string
  /** The actors' log lines and the injected faults, in order. */
  readonly story: readonly string[]
  /** A command that runs this seed again. */
  readonly replay: string

  /** @param otherHash  the hash of a second run, if that run behaved differently */
  constructor(
    { seed, hash, story, cluster, simulatedMs }: ProgramOutcome,
    where: string,
    cause: unknown,
    otherHash: string | undefined,
  ) {
    const replay = replayLine(seed)
    super(
      [
        `seed ${seed} fails in ${where}, after ${(simulatedMs / 1_000).toFixed(1)} simulated seconds`,
        ...describeCause(cause).map(line => `  ${line}`),
        ...(where === 'karst' ? ['  This is a bug in karst, not in your program. Please report it.'] : []),
        ...(story.length === 0
          ? []
          : [`  story (the last ${Math.min(story.length, storyLinesShown)} of ${story.length} lines)`]),
        ...story.slice(-storyLinesShown).map(line => `  ${line}`),
        `  cluster  ${cluster}`,
        ...(otherHash === undefined ? [] : [`  ${unsteady}`]),
        `  hash     ${hash}`,
        `  replay   ${replay}`,
      ].join('\n'),
      { cause },
    )
    this.seed = seed
    this.hash = hash
    this.where = where
    this.story = story
    this.replay = replay
  }
}

/** The message, and the first stack frame in the user's code. */
function describeCause(cause: unknown): readonly string[] {
  if (!(cause instanceof Error)) return [`thrown: ${String(cause)}`]
  const frames = (cause.stack ?? '').split('\n').filter(line => /^\s+at /.test(line))
  const own = frames.find(line => !/node:|\(<anonymous>\)$|\/node_modules\/|\/src\/sim\//.test(line))
  const message = `${cause.name}: ${cause.message}`.split('\n').filter(line => line.trim() !== '')
  return own === undefined ? message : [...message, `  ${own.trim()}`]
}

function replayLine(seed: number): string {
  const [, script] = process.argv
  const setting = `${seedVariable}=${seed}`
  if (process.env['VITEST'] !== undefined) return `${setting} npx vitest run`
  if (script === undefined) return `${setting} before the command that you ran`
  return [setting, 'node', ...process.execArgv, relative(process.cwd(), script)].join(' ')
}
