/** Times are in ms and sizes in bytes; the defaults are in store/config.ts. The config file uses TiKV's names (`raftstore.*`). */
export interface StoreConfig {
  readonly tickMs: number
  readonly heartbeatTicks: number
  readonly electionTicksMin: number
  /** The length of the vote guard (docs/design/leases.md). */
  readonly leaseTicks: number
  readonly leaseMs: number
  readonly raftMessageBytesMax: number
  readonly raftInflightMessagesMax: number
  /** How long entries may be withheld from followers that the quorum does not need. 0: they never are. */
  readonly lazyAppendMs: number
  /** How long a write may wait for others while the store competes for cores. 0: it never does. */
  readonly groupCommitMs: number
  /** The writes in flight that no group waits for, because their number varies by chance. */
  readonly groupCommitMargin: number
  readonly uncommittedBytesMax: number
  readonly proposalsPendingMax: number
  /** Limit on committed bytes, over all regions, that are waiting for the engine. Above it, no more entries are taken from Raft. */
  readonly applyPendingBytesMax: number
  /** Limit on the bytes of unsettled client writes, over all regions. Above it, writes get `ServerIsBusy`. */
  readonly writesPendingBytesMax: number
  /** Limits on memtable size and pending compaction bytes. Above either, writes get `ServerIsBusy`. */
  readonly memtableBytesMax: number
  /** 0: it follows the store's size and free space. */
  readonly compactionBytesMax: number
  readonly logGcTickMs: number
  /** A region's entries that are kept for slow followers before they need a snapshot. */
  readonly logGcCountLimit: number
  /** Above this size of the log, the engine is flushed, so that the log can be truncated. */
  readonly logGcBytesLimit: number
  /** Limits on what is kept for absent or lagging replicas: the logs of all stores on a disk, and the memory for this store's index. */
  readonly keptLogBytesMax: number
  readonly keptIndexBytesMax: number
  /** `keptLogBytesMax`, if the operator has set it. It then lowers `logGcBytesLimit` too. */
  readonly statedLogBytesMax: number
  /** The engine is flushed at this interval if writes have paused, so that the Raft log can be truncated. */
  readonly idleFlushMs: number
  readonly snapshotChunkBytes: number
  readonly snapshotBytesPerSecond: number
  readonly snapshotConcurrencyMax: number
  /** Limits on the rows that a store stages for ingests, and the time after which an unused staged file is removed. */
  readonly ingestBytesPerSecond: number
  readonly stagedBytesMax: number
  readonly ingestIdleMs: number
  readonly regionHeartbeatMs: number
  readonly storeHeartbeatMs: number
  readonly peerStaleMs: number
  /** Whether this store's leaders use leases between stores (liveness/store-leases.ts). Otherwise even idle ones send Raft heartbeats. */
  readonly storeLeases: boolean
  /** Whether reads without a timestamp rely on the lease, which a stopped clock prolongs. Otherwise a quorum confirms them. */
  readonly readsByLease: boolean
  /** How long another store must respond again after an outage before leaders are transferred to it. Default: 10 s. */
  readonly stableMs?: number
  /** Checks loop/invariants.ts after every turn. It is for the simulator and tests, and no user setting turns it on. */
  readonly checksInvariants?: boolean
  /** A stopping store exits when it has had no request to redirect for this long. */
  readonly stopQuietMs: number
  readonly reserveDiskBytes: number
  /** A region above either `Max` limit is split into parts of about the `Split` size (split/split-checker.ts). */
  readonly regionSplitBytes: number
  readonly regionMaxBytes: number
  readonly regionSplitKeys: number
  readonly regionMaxKeys: number
  readonly splitCheckMs: number
  /** A region with this many requests a second for `splitDetectSeconds` is split to halve its load (split/load-splits.ts). */
  readonly splitRequestsMin: number
  readonly splitDetectSeconds: number
  /** How often the store checks for expired rows that are worth sweeping. */
  readonly ttlCheckMs: number
  /** How often the store checks for old versions to collect. */
  readonly gcCheckMs: number
  /** The period in which each region gets a consistency check. 0: no automatic checks, not even after an ingest. */
  readonly consistencyCheckMs: number
}
