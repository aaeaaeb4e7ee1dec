/** What PD answers under /dashboard/api/, to the page and to `karst top`. Times in ms since 1970 are on the clock of timestamps. */
import type { Waterfall } from '../common/request-trace.js'
import type { Measure } from '../common/traffic.js'
import type { Explanation, HotRegion, OperatorRecord, SchedulerStatus, StoreStatus } from '../wire/schedule-messages.js'

export const apiPrefix = '/dashboard/api/'

export interface KeyLabel {
  /** Of the engine key, for `start` and `end` of a query; '': no bound. */
  readonly hex: string
  /** `raw`, `txn` or `TiDB`, with the keyspace unless that is 0; '': not known. */
  readonly space: string
  readonly text: string
}

export interface RangeLabel { readonly start: KeyLabel; readonly end: KeyLabel }

export interface StoreRow extends StoreStatus {
  readonly address: string
  readonly labels: Readonly<Record<string, string>>
  /** The worst that can be said of it: `up`, `slow`, `low space`, `disk full`, `no answer`, or its liveness. */
  readonly condition: string
  readonly capacityBytes: number
  readonly availableBytes: number
  /** Under way, in and out. */
  readonly snapshots: number
}

export interface MemberRow { readonly name: string; readonly address: string; readonly role: string; readonly answers: boolean }

/** `txn`: its start timestamp. */
export interface TxnAge { readonly txn: string; readonly ageMs: number }

export interface LockWaitRow {
  readonly storeId: number
  readonly key: KeyLabel
  /** null: not known, or it has just given the lock back. */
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

/** Requests a second, and quantiles in ms as the servers see them. */
export const seriesNames = ['reads', 'writes', 'readP50', 'readP99', 'writeP50', 'writeP99', 'tsoP50', 'tsoP99'] as const
export type SeriesName = (typeof seriesNames)[number]
/** null: there was nothing to measure. */
export type Reading = Readonly<Record<SeriesName, number | null>>
export type Series = { readonly atMs: readonly number[] } & Readonly<Record<SeriesName, readonly (number | null)[]>>

export interface Overview {
  readonly clusterId: string
  readonly atMs: number
  /** Asking more often brings nothing new. */
  readonly refreshMs: number
  /** The heat map changes when this does. */
  readonly heatUntilMs: number
  readonly regions: number
  /** The first of `problemCount`. */
  readonly problems: readonly string[]
  readonly problemCount: number
  readonly members: readonly MemberRow[]
  readonly stores: readonly StoreRow[]
  readonly latest: Reading
  readonly hottest: readonly (HotRegion & RangeLabel)[]
  readonly schedulers: readonly SchedulerStatus[]
  readonly operatorsRunning: number
  /** The first that run, then the last that ended. */
  readonly operators: readonly OperatorRecord[]
  /** Lock waits are those of so many stores: a large cluster is asked in turns. */
  readonly storesAsked: number
  readonly lockWaits: readonly LockWaitRow[]
  readonly transactions: readonly TransactionRow[]
  readonly slowest: readonly SlowRow[]
}

export interface HeatMap {
  readonly measure: Measure
  /** One more than there are rows. */
  readonly borders: readonly KeyLabel[]
  /** The region that has all of a row now; 0: it takes several. */
  readonly regionIds: readonly number[]
  readonly fromMs: number
  readonly columnMs: number
  /** A count for each row, of the `coveredMs` that were recorded. */
  readonly columns: readonly { readonly coveredMs: number; readonly counts: readonly number[] }[]
}

/** A run of `count` neighbouring regions, shown by its first. */
export interface RegionTile {
  readonly regionId: number
  readonly count: number
  readonly start: KeyLabel
  /** 0: none. */
  readonly leader: number
  readonly stores: readonly number[]
}

export interface RegionMap { readonly tiles: readonly RegionTile[]; readonly end: KeyLabel }

export interface Explained extends Explanation { readonly range?: RangeLabel }

export const faults = ['kill', 'pause', 'slow', 'cut'] as const
export type Fault = (typeof faults)[number]
/** Faults and `heal` take the id of a store, the others that of a region. */
export const actions = [...faults, 'heal', 'split', 'scatter'] as const
export interface Action { readonly action: (typeof actions)[number]; readonly id: number }

export interface Note { readonly atMs: number; readonly text: string }

export interface PlaygroundState {
  /** Those that this playground can cause. */
  readonly faults: readonly Fault[]
  readonly stores: readonly { readonly storeId: number; readonly fault: Fault | null }[]
  /** What `--demo` shows now; else ''. */
  readonly scene: string
  /** What was done last. */
  readonly notes: readonly Note[]
}

/** The playground that has started this PD. */
export interface Playground {
  state(): Promise<PlaygroundState>
  /** Rejects with an Error that says why it was not done. */
  act(action: Action): Promise<void>
}

/** By path. */
export interface Answers {
  overview: Overview
  series: Series
  heat: HeatMap
  regions: RegionMap
  explain: Explained
  playground: PlaygroundState | null
}
