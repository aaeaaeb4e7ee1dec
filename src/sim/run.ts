import { runCommitOrderDrill } from './cluster/commit-order-drill.js'
import { runResumeDrill } from './cluster/resume-drill.js'
import { runClusterLevel } from './cluster/run.js'
import { runTimestampDrill } from './cluster/timestamp-drill.js'
import type { Level, Outcome } from './outcome.js'
import { runRaftLevel, type RunOptions } from './raft-level/run.js'

export interface SeedOptions {
  readonly seed: number
  /** Simulated ms after which the run ends, without healing or liveness checks. */
  readonly untilMs: number | undefined
  readonly print: ((text: string) => void) | undefined
  /** At cluster level, also corrupt and fill disks. A seed runs differently with and without it. */
  readonly disksFail?: boolean
  readonly isOneZone?: boolean
  /** false: at cluster level, `raftstore.store-leases` is off throughout. */
  readonly hasStoreLeases?: boolean
  /** At cluster level, most seeds draw the values of knobs. Without it all are usual, as for the recorded seeds of injected bugs. */
  readonly drawsKnobs?: boolean
  /** At cluster level, skips what follows this phase. The search for an injected bug needs no more. */
  readonly lastPhase?: RunOptions['lastPhase']
}

/** Some cluster seeds begin with a drill in a world of its own, chosen by the remainder of the seed. */
const drillEach = 8
const drills = new Map([
  [1, runTimestampDrill],
  [4, runResumeDrill],
  [5, runCommitOrderDrill],
])

type Drill = (options: RunOptions) => Promise<Outcome>

// These drills are loaded on demand, because they need the gateway's protobuf definitions.
const logBackup: Drill = async options => await (await import('./log-backup/run.js')).runLogBackupDrill(options)
const disaster: Drill = async options => await (await import('./disaster/run.js')).runDisasterDrill(options)

/** Some cluster seeds end with a drill in a world of its own. Each costs nearly as much as the seed, so they are few. */
export const lastDrillEach = 32
const lastDrills = new Map([
  [3, logBackup],
  [11, logBackup],
  [15, disaster],
  [19, disaster],
  [27, disaster],
  [31, disaster],
])

/** Runs one seed at one level in this thread. Only the outcome's `wallMs` is nondeterministic. */
export async function runSeed(level: Level, options: SeedOptions): Promise<Outcome> {
  const outcome = await runWithDrills(level, options)
  return options.hasStoreLeases === false ? { ...outcome, hasStoreLeases: false } : outcome
}

async function runWithDrills(level: Level, options: SeedOptions): Promise<Outcome> {
  const clock = performance
  const wallMs = (): number => clock.now()
  if (level === 'raft') return await runRaftLevel({ ...options, wallMs })
  if (level === 'disaster') return await disaster({ ...options, wallMs })
  const onlyDrill = drills.get(options.seed % drillEach) ?? lastDrills.get(options.seed % lastDrillEach)
  if (options.lastPhase === 'drill' && onlyDrill !== undefined) return await onlyDrill({ ...options, wallMs })
  const drill = await drills.get(options.seed % drillEach)?.({ ...options, wallMs })
  const outcome = drill?.failure === undefined ? await runClusterLevel({ ...options, wallMs }) : drill
  if (outcome.failure !== undefined || options.untilMs !== undefined || options.lastPhase !== undefined) return outcome
  const last = await lastDrills.get(options.seed % lastDrillEach)?.({ ...options, wallMs })
  return last?.failure === undefined ? outcome : last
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
