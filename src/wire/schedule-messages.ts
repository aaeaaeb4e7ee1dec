/** What people ask PD about scheduling, and what stores tell it for that. Words in `string` fields may become more in later versions. */
import type { RegionId, StoreId } from '../common/ids.js'

/** Each is per second, averaged over the last few. */
export interface Flow {
  readonly reads: number
  readonly writes: number
  readonly writtenBytes: number
}

export interface RegionFlow extends Flow { readonly regionId: RegionId }

/** What is asked of a store's leaders, and how it copes. */
export interface StoreLoad extends Flow {
  /** The busiest regions, at most `busiestMax`. */
  readonly busiest: readonly RegionFlow[]
  /** How long a sync of the raft log takes at least, and a write to the engine; 0: there were too few to tell. */
  readonly syncMs: number
  readonly applyMs: number
  readonly isStopping: boolean
}

export const busiestMax = 64
/** Below these no store counts as slow, however fast the others are. From them on it reports every second. */
export const slowMsMin = { syncMs: 25, applyMs: 250 } as const

export interface SchedulerStatus {
  readonly name: string
  readonly isPaused: boolean
  readonly operators: number
  /** What it concluded last. */
  readonly verdict: string
}

/** Of a store that is being filled or emptied. */
export interface StoreProgress {
  readonly percent: number
  /** Negative: not known, since nothing has moved lately. */
  readonly secondsLeft: number
}

export interface StoreStatus {
  readonly storeId: StoreId
  /** preparing, serving, removing or removed */
  readonly state: string
  /** up, unheard, disconnected or down */
  readonly liveness: string
  readonly leaders: number
  readonly regions: number
  readonly regionBytes: number
  /** Of its leaders, per second. */
  readonly requests: number
  /** 1 to 100, where it counts as slow; 0: not known. */
  readonly slowScore: number
  /** Regions a minute. */
  readonly limit: number
  /** Why it gets no leaders; '': it does. */
  readonly leaderBar: string
  readonly progress: StoreProgress | undefined
}

export interface SchedulingStatus {
  readonly isPaused: boolean
  /** Why the figures of stores are not complete yet; '': they are. */
  readonly unknown: string
  readonly schedulers: readonly SchedulerStatus[]
  readonly stores: readonly StoreStatus[]
}

export interface SchedulingWish {
  /** add, remove, pause, resume; or limit */
  readonly action: string
  /** `balance-leader`, `evict-leader-4`, `scatter-range-orders`; with pause and resume also `all`. */
  readonly scheduler: string
  /** Engine keys, of a scatter-range that is added. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** Of a limit, in regions a minute; limit 0: as configured. */
  readonly storeId: StoreId | 0
  readonly limit: number
}

/** Name and maker of the operators that ScatterRegions causes; clients of TiKV wait for this word. */
export const scatterName = 'scatter-region'

export interface OperatorRecord {
  readonly regionId: RegionId
  readonly name: string
  /** A scheduler's name, `checker` or `manual`. */
  readonly by: string
  readonly reason: string
  readonly steps: readonly string[]
  readonly stepsDone: number
  /** waiting, running; done, void, late, replaced or refused */
  readonly status: string
  /** Why it waits or was refused, where that is known. */
  readonly detail: string
  readonly startedMsAgo: number
  readonly tookMs: number
}

/** A candidate that was not chosen. Either id is 0 where the reason holds for all. */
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
  /** How things stand now, a sentence each. */
  readonly facts: readonly string[]
  /** Of a store: why it could not be emptied. */
  readonly obstacles: readonly string[]
  /** The newest first. */
  readonly decisions: readonly DecisionRecord[]
}

export interface HotRegion extends RegionFlow { readonly storeId: StoreId }

interface Nothing { readonly kind?: undefined }

export interface ScheduleRequests {
  GetScheduling: Nothing
  ChangeScheduling: SchedulingWish
  /** No ids: of all regions. */
  GetOperators: { readonly regionIds: readonly RegionId[] }
  /** subject: region, store or scheduler; name: its id or name. */
  Explain: { readonly subject: string; readonly name: string }
  /** Regions of one group are spread evenly, also over several requests. */
  ScatterRegions: { readonly regionIds: readonly RegionId[]; readonly group: string }
  GetHotRegions: Nothing
}

export interface ScheduleResponses {
  GetScheduling: SchedulingStatus
  ChangeScheduling: Nothing
  /** Those that have not ended, then the others from the newest on. */
  GetOperators: { readonly operators: readonly OperatorRecord[] }
  Explain: Explanation
  ScatterRegions: { readonly refused: readonly Rejection[] }
  GetHotRegions: { readonly regions: readonly HotRegion[] }
}
