/** Scheduling requests to PD, and the load that stores report for it. Later versions may add values to the `string` fields. */
import type { RegionId, StoreId } from '../common/ids.js'

/** Rates per second, averaged over the last few seconds. */
export interface Flow {
  readonly reads: number
  readonly writes: number
  readonly writtenBytes: number
}

export const requestsOf = ({ reads, writes }: Flow): number => reads + writes

export interface RegionFlow extends Flow {
  readonly regionId: RegionId
}

/** The load on a store's leaders, and the store's latency. */
export interface StoreLoad extends Flow {
  /** The busiest regions, at most `busiestMax`. */
  readonly busiest: readonly RegionFlow[]
  /** The minimum duration of a Raft log sync, and of a write to the engine. 0: too few samples. */
  readonly syncMs: number
  readonly applyMs: number
  readonly isStopping: boolean
  /** How much of the last seconds the event loop was busy, from 1 to 100. Absent if the store does not measure it. */
  readonly busyPercent?: number | undefined
  /** How long requests waited for the event loop, on average since the last heartbeat. Absent if the store does not measure it. */
  readonly queueMs?: number | undefined
}

/** The event loop utilization (`busyPercent`) from which PD moves load to less busy stores. */
export const busyPercentMin = 80
/** The most parts of one split by load. */
export const loadSharesMax = 64
/** A leader splits a region by load within this time, or not at all. */
export const loadSplitSecondsMax = 9

export const busiestMax = 64
/** Below these latencies a store never counts as slow, however fast the others are. At or above them it reports every second. */
export const slowMsMin = { syncMs: 25, applyMs: 250 } as const

export interface SchedulerStatus {
  readonly name: string
  readonly isPaused: boolean
  readonly operators: number
  /** The result of the scheduler's last run. */
  readonly verdict: string
}

/** The progress of a store that is being filled or drained, or whose replicas are being rebuilt because it is lost. */
export interface StoreProgress {
  readonly percent: number
  /** The estimated time left. Negative if unknown, because nothing has moved recently. */
  readonly secondsLeft: number
}

export interface StoreStatus {
  readonly storeId: StoreId
  /** The store's state: preparing, serving, removing or removed. */
  readonly state: string
  /** The store's liveness: up, unheard, disconnected or down. */
  readonly liveness: string
  readonly leaders: number
  readonly regions: number
  readonly regionBytes: number
  /** Requests per second to its leaders. */
  readonly requests: number
  /** The slow score, from 1 to 100; at 100 the store counts as slow. 0: unknown. */
  readonly slowScore: number
  /** The store limit, in regions per minute. */
  readonly limit: number
  /** Why it receives no leaders, or '' if it does. */
  readonly leaderBar: string
  readonly progress: StoreProgress | undefined
  /** The time since its last heartbeat, or since the PD leader's election if that was later. */
  readonly silentMs?: number | undefined
  /** True if PD has recorded that the store's node is in maintenance. */
  readonly isInMaintenance?: boolean | undefined
}

export interface SchedulingStatus {
  readonly isPaused: boolean
  /** Why the store statistics are still incomplete, or '' if they are complete. */
  readonly unknown: string
  readonly schedulers: readonly SchedulerStatus[]
  readonly stores: readonly StoreStatus[]
  /** The labels above `host` by which PD groups stores into nodes. */
  readonly hostParents?: readonly string[] | undefined
}

/** The actions that take a node's name in `scheduler`, or for `remove-store` a `storeId`. */
export type NodeAction =
  'begin-maintenance' | 'force-maintenance' | 'end-maintenance' | 'remove-node' | 'force-remove-node' | 'remove-store'

export interface SchedulingRequest {
  /** The action to take: add, remove, pause, resume, limit, or a `NodeAction`. */
  readonly action: string
  /** The scheduler's name, such as `balance-leader`, `evict-leader-4` or `scatter-range-orders`. pause and resume also accept `all`. */
  readonly scheduler: string
  /** The range of a new scatter-range scheduler, in engine keys. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** For action `limit`: the store, and its limit in regions per minute (0: the configured limit). */
  readonly storeId: StoreId | 0
  readonly limit: number
}

/** The name and creator of the operators that ScatterRegions starts. TiKV's clients wait for operators with this name. */
export const scatterName = 'scatter-region'

export interface OperatorRecord {
  readonly regionId: RegionId
  readonly name: string
  /** A scheduler's name, `checker` or `manual`. */
  readonly by: string
  readonly reason: string
  readonly steps: readonly string[]
  readonly stepsDone: number
  /** The operator's status: waiting or running; once finished: done, void, late, replaced or refused. */
  readonly status: string
  /** Why it is waiting or was refused, if known. */
  readonly detail: string
  readonly startedMsAgo: number
  readonly tookMs: number
}

/** A candidate that was not chosen. An id is 0 if the reason applies to all regions or all stores. */
export interface Rejection {
  readonly regionId: RegionId | 0
  readonly storeId: StoreId | 0
  readonly reason: string
}

export interface DecisionRecord {
  readonly scheduler: string
  readonly msAgo: number
  readonly text: string
  readonly rejected: readonly Rejection[]
}

export interface Explanation {
  /** The current state, one sentence each. */
  readonly facts: readonly string[]
  /** For a store: what would prevent draining it. */
  readonly obstacles: readonly string[]
  /** For a node: the kind of each obstacle, which is `scheduling-paused`, `pd-quorum` or `other`. */
  readonly obstacleKinds?: readonly string[] | undefined
  /** For `node-stop`: the names of PD's voters on the node's host. */
  readonly stoppedMembers?: readonly string[] | undefined
  /** The decisions, newest first. */
  readonly decisions: readonly DecisionRecord[]
}

export interface HotRegion extends RegionFlow {
  readonly storeId: StoreId
}

interface Nothing {
  readonly kind?: undefined
}

export interface ScheduleRequests {
  GetScheduling: Nothing
  ChangeScheduling: SchedulingRequest
  /** Lists the operators of these regions. An empty list means all regions. */
  GetOperators: { readonly regionIds: readonly RegionId[] }
  /** `subject` is region, store or scheduler, and `name` is its id or name. */
  Explain: { readonly subject: string; readonly name: string }
  /** The regions of one group are spread evenly, even across several requests. */
  ScatterRegions: {
    readonly regionIds: readonly RegionId[]
    readonly group: string
    readonly holder?: string | undefined
  }
  GetHotRegions: Nothing
}

export interface ScheduleResponses {
  GetScheduling: SchedulingStatus
  ChangeScheduling: Nothing
  /** Unfinished operators, then finished ones, newest first. */
  GetOperators: { readonly operators: readonly OperatorRecord[] }
  Explain: Explanation
  ScatterRegions: { readonly refused: readonly Rejection[] }
  GetHotRegions: { readonly regions: readonly HotRegion[] }
}
