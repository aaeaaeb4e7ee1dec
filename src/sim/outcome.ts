import type { OracleFailure } from './failure.js'
import { formatEvent, type Trace } from './trace.js'

export type Level = 'raft' | 'cluster' | 'disaster'

/** The result of one seed. */
export interface Outcome {
  readonly seed: number
  readonly level: Level
  readonly failure: OracleFailure | undefined
  readonly hash: string
  readonly phase: 'safety' | 'liveness' | 'verdict' | 'done'
  readonly simulatedMs: number
  readonly wallMs: number
  readonly events: number
  /** Client operations by outcome. */
  readonly operations: { readonly ok: number; readonly fail: number; readonly info: number }
  readonly faults: Readonly<Record<string, number>>
  /** Cluster level: how often each event was logged. */
  readonly logged?: Readonly<Record<string, number>>
  readonly plan: string
  /** Absent if no disk faults were enabled. */
  readonly disksFail?: boolean
  readonly isOneZone?: boolean
  /** false if `raftstore.store-leases` was off throughout. */
  readonly hasStoreLeases?: boolean
  /** The knobs that did not have their usual values. Absent if the run was not allowed to draw them. */
  readonly knobs?: readonly string[]
  /** The last events, formatted. Empty unless the run failed. */
  readonly lastEvents: readonly string[]
}

export function lastEventsOf(trace: Trace, regions: readonly number[], count: number): readonly string[] {
  const events = [...new Set([0, ...regions])].flatMap(region => trace.last(region, count))
  return events.sort((left, right) => left.time - right.time).map(formatEvent)
}

/** The violated rule, the file of its oracle, the last events, and a command that replays the run. */
export function report(outcome: Outcome, commit: string): string {
  const { failure } = outcome
  if (failure === undefined) return `✓ sim  seed=${outcome.seed}  level=${outcome.level}  hash=${outcome.hash}`
  const until = Math.ceil(outcome.simulatedMs) + 1
  const flags = [
    outcome.disksFail === true ? ' --disks' : '',
    outcome.isOneZone === true ? ' --one-zone' : '',
    outcome.hasStoreLeases === false ? ' --no-store-leases' : '',
    outcome.level !== 'raft' && outcome.knobs === undefined ? ' --usual-knobs' : '',
  ].join('')
  return [
    `✗ sim  seed=${outcome.seed}  level=${outcome.level}  commit=${commit}  at=${outcome.simulatedMs.toFixed(1)}ms  phase=${outcome.phase}`,
    `  plan     ${outcome.plan}`,
    ...(outcome.knobs ?? []).map(line => `  knob     ${line}`),
    `  violated ${failure.rule}    ${failure.oracle}`,
    ...failure.facts.split('\n').map(line => `  ${line}`),
    `        ms  node       region  event          (last ${outcome.lastEvents.length}, --log full for all)`,
    ...outcome.lastEvents,
    `  replay   npm run sim -- --seed ${outcome.seed} --level ${outcome.level} --until ${until}ms --log full${flags}`,
  ].join('\n')
}
