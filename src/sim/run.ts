import { runClusterLevel } from './cluster/run.js'
import { runTimestampDrill } from './cluster/timestamp-drill.js'
import type { Level, Outcome } from './outcome.js'
import { runRaftLevel } from './raft-level/run.js'

export interface SeedOptions {
  readonly seed: number
  /** Simulated ms after which the run ends, without healing or liveness checks. */
  readonly untilMs: number | undefined
  readonly print: ((text: string) => void) | undefined
  /** At cluster level, also corrupt and fill disks. A seed runs differently with and without it. */
  readonly disksFail?: boolean
  readonly isOneZone?: boolean
}

/** Cluster seeds 1, 9, 17 and so on begin with the timestamp scenarios of cluster/timestamp-drill.ts. */
const drillEach = 8

/** Runs one seed at one level in this thread. Only the outcome's `wallMs` is nondeterministic. */
export async function runSeed(level: Level, options: SeedOptions): Promise<Outcome> {
  const clock = performance
  const wallMs = (): number => clock.now()
  if (level === 'raft') return await runRaftLevel({ ...options, wallMs })
  const drill = options.seed % drillEach === 1 ? await runTimestampDrill({ ...options, wallMs }) : undefined
  return drill?.failure === undefined ? await runClusterLevel({ ...options, wallMs }) : drill
}

/** Runs a seed twice to check determinism. `otherHash` is set if the second run differs. */
export async function runTwice(
  level: Level,
  options: SeedOptions,
): Promise<{ outcome: Outcome; otherHash: string | undefined }> {
  const outcome = await runSeed(level, options)
  const again = await runSeed(level, { ...options, print: undefined })
  return { outcome, otherHash: again.hash === outcome.hash && again.events === outcome.events ? undefined : again.hash }
}
