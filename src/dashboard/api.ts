/** The JSON that PD serves under /dashboard/api/ to the web page and `karst top`. Absolute times are Unix ms on PD's timestamp clock. */
import type { Waterfall } from '../common/metrics/request-trace.js'
import type { Measure } from '../common/cluster/traffic.js'
import type { NodeStatus } from '../pd/core/stores/node-status.js'
import type { EventList } from '../wire/event-messages.js'
import type { Explanation, HotRegion, OperatorRecord, SchedulerStatus, StoreStatus } from '../wire/schedule-messages.js'

export const apiPrefix = '/dashboard/api/'

export interface KeyLabel {
  /** The engine key in hex, usable as `start` or `end` of a query. Empty means unbounded. */
  readonly hex: string
  /** The key's layout: `raw`, `txn`, `raw-v1`, `txn-v1`, `TiDB` or `TiDB-v2`, or one with its keyspace, as `txn:7`. Empty if unknown. */
  readonly space: string
  readonly text: string
}

export interface RangeLabel {
  readonly start: KeyLabel
  readonly end: KeyLabel
}

export interface StoreRow extends StoreStatus {
  readonly address: string
  readonly labels: Readonly<Record<string, string>>
  /** The zone with the labels above it, such as `eu/z1`. Absent if that is just the `zone` label. */
  readonly zone?: string
  /** The most severe condition that applies: its `label` in the table of conditions, `no answer`, or the store's liveness. */
  readonly condition: string
  readonly capacityBytes: number
  readonly availableBytes: number
  /** Incoming and outgoing Raft snapshots in progress. */
  readonly snapshots: number
  /** The age of its last heartbeat, which is the source of the figures above. */
  readonly silentMs: number
  /** The leaders that the store itself last reported. `leaders` still counts those that stepped down without a successor. */
  readonly reportedLeaders: number
  /** Reads and writes per second. Null if the store does not respond or has not been polled twice. */
  readonly served: { readonly ok: number; readonly failed: number } | null
  readonly version: string
  /** By the store's own clock. */
  readonly startedAtMs: number
  /** The restarts and crashes that the event history holds. */
  readonly restarts: number
  readonly crashes: number
  /** The CPU and memory use of its process. Absent unless it was polled twice within the last minute. */
  readonly process?: NonNullable<NodeStats['process']> | undefined
  /** `partly`: files from before are still plaintext. Absent if the store does not report it. */
  readonly encryption?: 'on' | 'partly' | 'off' | undefined
}

export interface TidbRow {
  /** That of its SQL port. */
  readonly address: string
  readonly isRunning: boolean
  readonly keyspace: number | null
  readonly version: string
  /** By its own clock. */
  readonly startedAtMs: number | null
}

export interface MemberRow {
  readonly name: string
  readonly address: string
  readonly role: string
  readonly answers: boolean
}

/** A transaction, identified by its start timestamp `txn`, and its age. */
export interface TxnAge {
  readonly txn: string
  readonly ageMs: number
}

export interface LockWaitRow {
  readonly storeId: number
  readonly key: KeyLabel
  /** The transaction that holds the lock; null if it is unknown or has just released the lock. */
  readonly holder: TxnAge | null
  readonly waiting: number
  readonly waitedMs: number
}

export interface TransactionRow extends TxnAge {
  readonly storeId: number
  readonly key: KeyLabel
}

export interface SlowRow {
  readonly storeId: number
  readonly kind: string
  readonly msAgo: number
  readonly key: KeyLabel | null
  readonly outcome: string
  readonly waterfall: Waterfall
}

/**
 * The chart series: requests per second, and server-side latency quantiles in ms. Those without `Ok` in the name include failed requests.
 * `coprocessorThreads` is worker time per second, and `coprocessorRows` the rows scanned per second.
 */
export const seriesNames = [
  'reads',
  'writes',
  'readP50',
  'readP99',
  'writeP50',
  'writeP99',
  'tsoP50',
  'tsoP99',
  'readsOk',
  'readsFailed',
  'writesOk',
  'writesFailed',
  'readOkP50',
  'readOkP99',
  'writeOkP50',
  'writeOkP99',
  'coprocessorOk',
  'coprocessorFailed',
  'coprocessorThreads',
  'coprocessorRows',
] as const
export type SeriesName = (typeof seriesNames)[number]
/** One sample of each series. A value is null if there was nothing to measure. */
export type Reading = Readonly<Record<SeriesName, number | null>>
export type Series = { readonly atMs: readonly number[] } & Readonly<Record<SeriesName, readonly (number | null)[]>>

/** One direction between two zones, as their stores report it. A figure is null unless it is current. */
export interface ZoneLinkRow {
  readonly from: string
  readonly to: string
  readonly isConnected: boolean
  readonly rttMs: number | null
  /** The traffic between the two zones' stores, after compression. */
  readonly bytesPerSecond: number | null
  readonly savedBytesPerSecond: number | null
}

/** All problems with one cause. */
export interface Cause {
  readonly kind: string
  /** The number of regions, stores or members that are affected. */
  readonly count: number
  readonly text: string
  /** Whether some keys cannot be read or written. */
  readonly isOutage: boolean
  /** A few of the affected regions. */
  readonly regionIds: readonly number[]
}

/** Adjacent regions that cannot serve, or keys for which PD knows no region. */
export interface UnavailableRange extends RangeLabel {
  /** The first region, or 0 if PD knows none. */
  readonly regionId: number
  readonly regions: number
  /** The stores of its replicas that do not respond. */
  readonly storeIds: readonly number[]
}

/** A named keyspace or a run of TiDB's tables, with the first region of its first unavailable range. */
export interface KeyOwner {
  readonly name: string
  readonly regionId: number
}

export interface Unavailable {
  /** In key order. */
  readonly ranges: readonly UnavailableRange[]
  readonly owners: readonly KeyOwner[]
  /** False if there are more ranges or owners than these. */
  readonly isComplete: boolean
}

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
  /** The cluster's problems grouped by cause, worst first. */
  readonly causes: readonly Cause[]
  /** Regions without a responding leader or majority. */
  readonly unavailableRegions: number
  /** The keys that cannot be served. Absent if there are none. */
  readonly unavailable?: Unavailable | undefined
  /** Regions with fewer live voters than their rules require. */
  readonly underReplicatedRegions: number
  readonly members: readonly MemberRow[]
  readonly stores: readonly StoreRow[]
  /** Up to 64 TiDB servers that have registered. */
  readonly tidbServers: readonly TidbRow[]
  /** The status of each node. Absent if no store belongs to a `karst node`. */
  readonly nodes?: readonly NodeStatus[]
  /** Round-trip times and traffic between zones. */
  readonly zoneLinks: readonly ZoneLinkRow[]
  /** The names of the nodes in maintenance. */
  readonly maintenance: readonly string[]
  /** The log backup task, with the age of the newest point that can be restored. Absent if there is none. */
  readonly logBackup?:
    | { readonly lagMs: number; readonly isPaused: boolean; readonly hasCheckpoint: boolean }
    | undefined
  /** The subscriptions of change feeds on the stores that respond, and their longest delay. Absent if there are none. */
  readonly feeds?: { readonly subscriptions: number; readonly delayMs: number } | undefined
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
  readonly isAvailable: boolean
}

export interface RegionMap {
  readonly tiles: readonly RegionTile[]
  readonly end: KeyLabel
}

export interface Explained extends Explanation {
  readonly range?: RangeLabel
}

export interface Disk {
  readonly capacityBytes: number
  readonly availableBytes: number
}

/** Rates are per second, measured over the last second. Latencies are in ms, of successful requests. */
export interface NodeStats {
  readonly uptimeMs: number
  /** The node's disk space; null for an in-memory node. */
  readonly disk: Disk | null
  /** The CPU and memory use of the process; null if the node does not report it. */
  readonly process: Readonly<Record<'coresBusy' | 'cores' | 'residentBytes' | 'memoryBytes', number>> | null
  readonly coprocessor: Readonly<Record<Extract<SeriesName, `coprocessor${string}`> | 'tasks', number>> | null
  readonly requests: readonly RequestRow[]
}

export interface RequestRow extends Readonly<Record<'p50' | 'p99' | 'p99SinceStart', number | null>> {
  readonly kind: string
  readonly ok: number
  readonly failed: number
}

export interface NodeView {
  readonly role: 'store' | 'pd'
  /** A store's id or a member's name. */
  readonly name: string
  readonly address: string
  readonly version: string
  readonly labels: Readonly<Record<string, string>>
  /** The node's statistics; null if it does not respond. */
  readonly figures: NodeStats | null
  /** A store's own slowest requests. Absent for a PD member, and if the store does not respond. */
  readonly slowest?: readonly SlowRow[]
}

/** How a search reads its text. `tidb` is for TiDB on the standard port (API V1), and `engine` is an engine key in hex. */
export const keyKinds = ['raw', 'txn', 'raw-v1', 'txn-v1', 'tidb', 'tidb-v2', 'engine', 'region'] as const
export type KeyKind = (typeof keyKinds)[number]

export interface ReplicaRow {
  readonly storeId: number
  readonly peerId: number
  readonly role: string
  /** `leader`, `follower`, `catching up`, `down` (according to its leader), `no leader`, `missing` or `no answer`. */
  readonly state: string
  readonly raft: { readonly term: number; readonly committed: number; readonly applied: number } | null
}

export interface Located extends RangeLabel {
  /** The key that was searched for. Null in a search by region id. */
  readonly key: KeyLabel | null
  readonly regionId: number
  /** The region's size as of its last heartbeat. */
  readonly approximateBytes: number
  readonly approximateKeys: number
  /** False if the leader has reported no estimate, or one that is too small to mean anything. */
  readonly isSizeKnown?: boolean
  readonly isAvailable: boolean
  readonly replicas: readonly ReplicaRow[]
}

export const faults = ['kill', 'pause', 'slow', 'cut'] as const
export type Fault = (typeof faults)[number]
/** Faults and `heal` take a store id, `split` and `scatter` a region id, and the others the id of a `PlaygroundZone`. */
export const actions = [...faults, 'heal', 'split', 'scatter', 'cut-zone', 'heal-zone'] as const
export interface Action {
  readonly action: (typeof actions)[number]
  readonly id: number
}

export interface Note {
  readonly atMs: number
  readonly text: string
}

export interface PlaygroundZone {
  readonly id: number
  readonly name: string
  readonly isCutOff: boolean
  /** The URL of the dashboard on a PD member of this zone. */
  readonly dashboard: string
}

export interface PlaygroundState {
  /** The faults that this playground can inject. */
  readonly faults: readonly Fault[]
  readonly stores: readonly { readonly storeId: number; readonly fault: Fault | null }[]
  /** The playground's zones; present only with `--geo`. */
  readonly zones?: readonly PlaygroundZone[]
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
export interface ApiResponses {
  overview: Overview
  series: Series
  heat: HeatMap
  regions: RegionMap
  explain: Explained
  node: NodeView
  locate: Located
  events: EventList
  playground: PlaygroundState | null
}
