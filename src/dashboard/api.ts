/** The JSON that PD serves under /dashboard/api/ to the web page and `karst top`. Absolute times are Unix ms on PD's timestamp clock. */
import type { Waterfall } from '../common/request-trace.js'
import type { Measure } from '../common/traffic.js'
import type { Explanation, HotRegion, OperatorRecord, SchedulerStatus, StoreStatus } from '../wire/schedule-messages.js'

export const apiPrefix = '/dashboard/api/'

export interface KeyLabel {
  /** The engine key in hex, usable as `start` or `end` of a query. Empty means unbounded. */
  readonly hex: string
  /** `raw`, `txn` or `TiDB`, with the keyspace unless it is 0. Empty if unknown. */
  readonly space: string
  readonly text: string
}

export interface RangeLabel { readonly start: KeyLabel; readonly end: KeyLabel }

export interface StoreRow extends StoreStatus {
  readonly address: string
  readonly labels: Readonly<Record<string, string>>
  /** The most severe condition that applies: `up`, `slow`, `low space`, `disk full`, `no answer`, or its liveness. */
  readonly condition: string
  readonly capacityBytes: number
  readonly availableBytes: number
  /** Incoming and outgoing Raft snapshots in progress. */
  readonly snapshots: number
}

export interface MemberRow { readonly name: string; readonly address: string; readonly role: string; readonly answers: boolean }

/** A transaction, identified by its start timestamp `txn`, and its age. */
export interface TxnAge { readonly txn: string; readonly ageMs: number }

export interface LockWaitRow {
  readonly storeId: number
  readonly key: KeyLabel
  /** Null if the holder is unknown or has just released the lock. */
  readonly holder: TxnAge | null
  readonly waiting: number
  readonly waitedMs: number
}

export interface TransactionRow extends TxnAge { readonly storeId: number; readonly key: KeyLabel }

export interface SlowRow {
  readonly storeId: number
  readonly kind: string
  readonly msAgo: number
  readonly key: KeyLabel | null
  readonly outcome: string
  readonly waterfall: Waterfall
}

/** Requests per second, and server-side latency quantiles in ms. */
export const seriesNames = ['reads', 'writes', 'readP50', 'readP99', 'writeP50', 'writeP99', 'tsoP50', 'tsoP99'] as const
export type SeriesName = (typeof seriesNames)[number]
/** One sample of each series. A value is null if there was nothing to measure. */
export type Reading = Readonly<Record<SeriesName, number | null>>
export type Series = { readonly atMs: readonly number[] } & Readonly<Record<SeriesName, readonly (number | null)[]>>

export interface Overview {
  readonly clusterId: string
  readonly atMs: number
  /** The refresh interval. Polling faster returns the same data. */
  readonly refreshMs: number
  /** End of the recorded heat data. Fetch the heat map again when it changes. */
  readonly heatUntilMs: number
  readonly regions: number
  /** The first few problems; `problemCount` is the total. */
  readonly problems: readonly string[]
  readonly problemCount: number
  readonly members: readonly MemberRow[]
  readonly stores: readonly StoreRow[]
  readonly latest: Reading
  readonly hottest: readonly (HotRegion & RangeLabel)[]
  readonly schedulers: readonly SchedulerStatus[]
  readonly operatorsRunning: number
  /** The first running operators, followed by the most recently finished ones. */
  readonly operators: readonly OperatorRecord[]
  /** The number of stores that `lockWaits` covers. A large cluster is polled in rotation. */
  readonly storesAsked: number
  readonly lockWaits: readonly LockWaitRow[]
  readonly transactions: readonly TransactionRow[]
  readonly slowest: readonly SlowRow[]
}

export interface HeatMap {
  readonly measure: Measure
  /** Row boundaries: one more than there are rows. */
  readonly borders: readonly KeyLabel[]
  /** For each row, the region that now contains it, or 0 if it spans several. */
  readonly regionIds: readonly number[]
  readonly fromMs: number
  readonly columnMs: number
  /** Each column has one count per row, recorded during `coveredMs` of the column's duration. */
  readonly columns: readonly { readonly coveredMs: number; readonly counts: readonly number[] }[]
}

/** A run of `count` adjacent regions, represented by the first. */
export interface RegionTile {
  readonly regionId: number
  readonly count: number
  readonly start: KeyLabel
  /** The leader's store id, or 0 if there is no leader. */
  readonly leader: number
  readonly stores: readonly number[]
}

export interface RegionMap { readonly tiles: readonly RegionTile[]; readonly end: KeyLabel }

export interface Explained extends Explanation { readonly range?: RangeLabel }

export const faults = ['kill', 'pause', 'slow', 'cut'] as const
export type Fault = (typeof faults)[number]
/** Faults and `heal` take a store id; the other actions take a region id. */
export const actions = [...faults, 'heal', 'split', 'scatter'] as const
export interface Action { readonly action: (typeof actions)[number]; readonly id: number }

export interface Note { readonly atMs: number; readonly text: string }

export interface PlaygroundState {
  /** The faults that this playground can inject. */
  readonly faults: readonly Fault[]
  readonly stores: readonly { readonly storeId: number; readonly fault: Fault | null }[]
  /** The current `--demo` scene, or empty. */
  readonly scene: string
  /** The most recent actions. */
  readonly notes: readonly Note[]
}

/** The playground that started this PD. */
export interface Playground {
  state(): Promise<PlaygroundState>
  /** Rejects with an Error that explains why the action failed. */
  act(action: Action): Promise<void>
}

/** Response types by path. */
export interface Answers {
  overview: Overview
  series: Series
  heat: HeatMap
  regions: RegionMap
  explain: Explained
  playground: PlaygroundState | null
}
