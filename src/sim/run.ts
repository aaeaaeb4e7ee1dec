import { runCommitOrderDrill } from './cluster/commit-order-drill.js'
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
  /** At cluster level, most seeds draw the values of knobs. Without it all are usual, as for the recorded seeds of injected bugs. */
  readonly drawsKnobs?: boolean
}

/** Some cluster seeds begin with a drill in a world of its own, chosen by the remainder of the seed. */
const drillEach = 8
const drills = new Map([
  [1, runTimestampDrill],
  [5, runCommitOrderDrill],
])

/** These seeds end with a log backup in a world of its own, which has the faults of a cluster seed. */
const logBackupRemainder = 3

/** Runs one seed at one level in this thread. Only the outcome's `wallMs` is nondeterministic. */
export async function runSeed(level: Level, options: SeedOptions): Promise<Outcome> {
  const clock = performance
  const wallMs = (): number => clock.now()
  if (level === 'raft') return await runRaftLevel({ ...options, wallMs })
  if (level === 'disaster') return await (await import('./disaster/run.js')).runDisasterDrill({ ...options, wallMs })
  const drill = await drills.get(options.seed % drillEach)?.({ ...options, wallMs })
  const outcome = drill?.failure === undefined ? await runClusterLevel({ ...options, wallMs }) : drill
  if (options.seed % drillEach !== logBackupRemainder || outcome.failure !== undefined || options.untilMs !== undefined)
    return outcome
  // Only this drill needs the gateway's protobuf definitions.
  const logged = await (await import('./log-backup/run.js')).runLogBackupDrill({ ...options, wallMs })
  return logged.failure === undefined ? outcome : logged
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
