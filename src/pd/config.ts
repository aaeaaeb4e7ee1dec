import type { LogLevel } from '../common/env.js'
import { err, ok, type Result } from '../common/result.js'
import type { GcConfig } from './core/gc-state.js'
import type { ConfirmBy } from './core/leader-proof.js'
import type { MergeConfig } from './core/merge-checker.js'
import type { PdMember } from './core/records.js'
import type { LivenessConfig } from './core/stores/store-liveness.js'
import type { OperatorConfig } from './core/operators/operators.js'
import type { ReplicaConfig } from './core/replica-checker.js'
import { defaultScheduleConfig, type ScheduleConfig } from './core/schedule/config.js'
import type { TsoConfig } from './core/tso.js'

/** PD's settings. Names in backticks are the configuration keys, which match those of TiKV's PD. Times are in ms and sizes in bytes. */
export interface PdConfig
  extends TsoConfig,
    LivenessConfig,
    ReplicaConfig,
    OperatorConfig,
    MergeConfig,
    GcConfig,
    ScheduleConfig {
  /** A continuous backup whose newest base is older is a problem. 0: none is. */
  readonly baseAgeMsMax: number
  /** The setting `tick-interval`. */
  readonly tickMs: number
  /** The log level. PD only replicates a change of it, and each member's process applies it. */
  readonly logLevel: LogLevel
  readonly heartbeatTicks: number
  /** `election-interval`, in ticks; a follower waits [n, 2n). */
  readonly electionTicks: number
  /**
   * The vote guard: for how many ticks after hearing a leader a member refuses votes.
   * (leaseTicks - 1) · tickMs must exceed leaseMs by the drift between two clocks.
   */
  readonly leaseTicks: number
  /** `lease`: how long a leader may serve requests on its own, counted from when it sent the round that a quorum confirmed. */
  readonly leaseMs: number
  /** `leadership.confirm-by`. `auto` is `quorum`. */
  readonly confirmBy: ConfirmBy
  /** Leadership returns to a preferred member once it has responded without a gap for this long. */
  readonly stableMs: number
  /** The number of entries after which the state is saved and the log is truncated. */
  readonly compactEntries: number
  /** The entries that truncation keeps, for members that lag slightly. */
  readonly compactKeepEntries: number
  /** The number of ids that one command reserves. */
  readonly idWindowIds: number
  /** Limits on requests that wait for a timestamp window, ids or a quorum. Beyond them, clients are told to retry. */
  readonly waitMsMax: number
  readonly waitingMax: number
  /** The most requests that wait for a quorum round. All do, so it must hold any burst that a lease would serve at once. */
  readonly confirmationsMax: number
  /** `patrol-region-interval`: how often the leader checks for lost stores and stale operators. */
  readonly patrolMs: number
  readonly scanRegionsMax: number
  /** The most regions or new ids that one request may name. */
  readonly splitCountMax: number
  /** `strictly-match-label`: a store must have each of `locationLabels`, and no other location label. */
  readonly strictlyMatchLabel: boolean
  /** `resource-control.enforce`. `auto` is on in a new cluster, and off in an upgraded one. */
  readonly resourceControl: 'auto' | 'on' | 'off'
  /** `replication.copysets`, with the same `auto`. */
  readonly copysets: 'auto' | 'on' | 'off'
  /** `copyset-width`: how many stores of one node are in a copyset. */
  readonly copysetWidth: number
}

export const defaultPdConfig: PdConfig = {
  ...defaultScheduleConfig,
  tickMs: 100,
  heartbeatTicks: 2,
  electionTicks: 15,
  leaseTicks: 7,
  leaseMs: 500,
  confirmBy: 'auto',
  stableMs: 10_000,
  compactEntries: 2_000,
  compactKeepEntries: 200,
  idWindowIds: 1_000,
  saveIntervalMs: 3_000,
  forwardJumpMsMax: 1_000,
  waitMsMax: 2_000,
  waitingMax: 4_096,
  confirmationsMax: 65_536,
  storeDisconnectMs: 20_000,
  maxStoreDownMs: 30 * 60_000,
  maxReplicas: 3,
  locationLabels: ['zone', 'rack', 'host'],
  isolationLevel: '',
  strictlyMatchLabel: false,
  lowSpaceRatio: 0.8,
  learnerTimeoutMs: 10 * 60_000,
  maxPendingPeers: 4,
  operatorTimeoutMs: 10 * 60_000,
  replicaScheduleLimit: 64,
  enableRegionMerge: true,
  mergeScheduleLimit: 8,
  maxMergeRegionBytes: 54 << 20,
  maxMergeRegionKeys: 540_000,
  splitMergeIntervalMs: 60 * 60_000,
  operatorBackoffMsMin: 10_000,
  operatorBackoffMsMax: 10 * 60_000,
  patrolMs: 1_000,
  scanRegionsMax: 4_096,
  splitCountMax: 1_024,
  gcLifeTimeMs: 10 * 60_000,
  isGcLifeTimeSet: false,
  baseAgeMsMax: 48 * 3_600_000,
  logLevel: 'info',
  resourceControl: 'auto',
  copysets: 'auto',
  copysetWidth: 1,
}

/** @returns one message per invalid setting; empty if the configuration is valid */
export function checkPdConfig(config: PdConfig): readonly string[] {
  const mistakes: string[] = []
  const must = (condition: boolean, text: string): void => {
    if (!condition) mistakes.push(text)
  }
  must(config.tickMs > 0, 'tick-interval must be positive')
  must(config.electionTicks > config.heartbeatTicks, 'election-interval must exceed the heartbeat interval')
  must(config.leaseTicks <= config.electionTicks, 'the vote guard must not exceed the election interval')
  must(
    (config.leaseTicks - 1) * config.tickMs >= config.leaseMs * 1.1,
    'lease must be 10 % shorter than the vote guard',
  )
  must(config.saveIntervalMs >= 4 * config.tickMs, 'tso-save-interval must be at least four ticks')
  must(config.maxReplicas >= 1, 'max-replicas must be at least 1')
  must(
    config.isolationLevel === '' || config.locationLabels.includes(config.isolationLevel),
    `isolation-level must be one of location-labels: ${config.locationLabels.join(', ')}`,
  )
  must(config.maxStoreDownMs >= config.storeDisconnectMs, 'max-store-down-time must be at least 20s')
  must(
    config.compactEntries > config.compactKeepEntries,
    'the log compaction threshold must exceed the number of entries that are kept',
  )
  must(config.lowSpaceRatio > 0 && config.lowSpaceRatio <= 1, 'low-space-ratio must be above 0 and at most 1')
  must(config.copysetWidth >= 1, 'copyset-width must be at least 1')
  must(config.maxPendingPeers >= 1, 'max-pending-peer-count must be at least 1')
  must(config.mergeScheduleLimit >= 0, 'merge-schedule-limit must not be negative')
  must(
    config.maxMergeRegionBytes >= 0 && config.maxMergeRegionKeys >= 0,
    'max-merge-region-size and -keys must not be negative',
  )
  must(config.splitMergeIntervalMs >= 0, 'split-merge-interval must not be negative')
  must(config.learnerTimeoutMs > 0, 'learner-timeout must be positive')
  must(config.gcLifeTimeMs >= 0, 'gc.life-time must not be negative')
  must(config.idWindowIds >= 1, 'the id window must not be empty')
  return mistakes
}

export type { PdMember } from './core/records.js'

/** A member's id: the 32-bit FNV-1a hash of its name, never 0. All members compute the same id, and adding members changes none. */
export function memberIdOf(name: string): number {
  let hash = 0x811c9dc5
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193) >>> 0
  return hash === 0 ? 1 : hash
}

/**
 * Parses `initial-cluster`: `pd-1=http://10.0.0.1:2380,pd-2=http://10.0.0.2:2380`. A name may occur more than once. Client URLs
 * are not part of it: each member records its own in PD's state.
 */
export function parseInitialCluster(text: string): Result<readonly PdMember[], string> {
  const urls = new Map<string, string[]>()
  for (const part of text.split(',').map(piece => piece.trim())) {
    const at = part.indexOf('=')
    if (at <= 0 || at === part.length - 1) return err(`initial-cluster: "${part}" is not name=url`)
    const name = part.substring(0, at)
    urls.set(name, [...(urls.get(name) ?? []), part.substring(at + 1)])
  }
  const members = [...urls].map(([name, peerUrls]) => ({ name, memberId: memberIdOf(name), clientUrls: [], peerUrls }))
  if (new Set(members.map(member => member.memberId)).size !== members.length) {
    return err('initial-cluster: two names have the same id; rename one')
  }
  return ok(members)
}
