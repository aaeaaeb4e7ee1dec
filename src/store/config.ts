import { driftShare } from '../raft/timing.js'
import type { StoreConfig } from './api.js'

const mebibyte = 1 << 20

export const defaultStoreConfig: StoreConfig = {
  tickMs: 100,
  heartbeatTicks: 2,
  electionTicksMin: 10,
  leaseTicks: 7,
  leaseMs: 500,
  raftMessageBytesMax: mebibyte,
  raftInflightMessagesMax: 256,
  lazyAppendMs: 50,
  groupCommitMs: 5,
  groupCommitMargin: 4,
  uncommittedBytesMax: 64 * mebibyte,
  proposalsPendingMax: 65_536,
  applyPendingBytesMax: 64 * mebibyte,
  writesPendingBytesMax: 100 * mebibyte,
  memtableBytesMax: 512 * mebibyte,
  compactionBytesMax: 0,
  logGcTickMs: 1_000,
  logGcCountLimit: Number.MAX_SAFE_INTEGER,
  logGcBytesLimit: 512 * mebibyte,
  keptLogBytesMax: 10_240 * mebibyte,
  statedLogBytesMax: Number.MAX_SAFE_INTEGER,
  keptIndexBytesMax: 512 * mebibyte,
  idleFlushMs: 30_000,
  snapshotChunkBytes: 256 << 10,
  snapshotBytesPerSecond: 100 * mebibyte,
  snapshotConcurrencyMax: 4,
  ingestBytesPerSecond: 512 * mebibyte,
  stagedBytesMax: 32_768 * mebibyte,
  ingestIdleMs: 600_000,
  regionHeartbeatMs: 10_000,
  storeHeartbeatMs: 5_000,
  peerStaleMs: 300_000,
  storeLeases: true,
  readsByLease: false,
  stopQuietMs: 150,
  reserveDiskBytes: 256 * mebibyte,
  regionSplitBytes: 256 * mebibyte,
  regionMaxBytes: 384 * mebibyte,
  regionSplitKeys: 2_560_000,
  regionMaxKeys: 3_840_000,
  splitCheckMs: 1_000,
  splitRequestsMin: 3_000,
  splitDetectSeconds: 10,
  ttlCheckMs: 60_000,
  gcCheckMs: 10_000,
  consistencyCheckMs: 30 * 24 * 3_600_000,
}

const mayBeZero = [
  'compactionBytesMax',
  'reserveDiskBytes',
  'lazyAppendMs',
  'groupCommitMs',
  'groupCommitMargin',
  'consistencyCheckMs',
]

/** @returns a message for each invalid setting, naming the fields; empty if the configuration is valid */
export function validateStoreConfig(config: StoreConfig): readonly string[] {
  const problems: string[] = []
  const check = (good: boolean, text: string): void => {
    if (!good) problems.push(text)
  }
  const { tickMs, heartbeatTicks, electionTicksMin, leaseTicks, leaseMs } = config
  for (const [name, value] of Object.entries(config) as [string, number][]) {
    if (name === 'checksInvariants' || name === 'storeLeases' || name === 'readsByLease') continue
    const least = mayBeZero.includes(name) ? 0 : 1
    check(Number.isFinite(value) && value >= least, `${name} must be at least ${least}, not ${value}`)
  }
  check(
    electionTicksMin > heartbeatTicks,
    `electionTicksMin (${electionTicksMin}) must exceed heartbeatTicks (${heartbeatTicks})`,
  )
  check(electionTicksMin > leaseTicks, `electionTicksMin (${electionTicksMin}) must exceed leaseTicks (${leaseTicks})`)
  check(leaseTicks > heartbeatTicks, `leaseTicks (${leaseTicks}) must exceed heartbeatTicks (${heartbeatTicks})`)
  const leaseMsMax = (leaseTicks - 1) * tickMs * driftShare
  check(
    leaseMs < leaseMsMax,
    `leaseMs (${leaseMs}) must be below (leaseTicks - 1) * tickMs * ${driftShare} = ${leaseMsMax}`,
  )
  // Require a gap between the maximum and the split size. With a smaller one, a region would be split and its parts merged again.
  for (const [max, split] of [
    ['regionMaxBytes', 'regionSplitBytes'],
    ['regionMaxKeys', 'regionSplitKeys'],
  ] as const) {
    check(
      config[max] >= 1.25 * config[split],
      `${max} (${config[max]}) must be 1.25 times ${split} (${config[split]}) or more`,
    )
  }
  check(config.snapshotChunkBytes <= 8 * mebibyte, 'snapshotChunkBytes must fit into a frame (8 MiB)')
  return problems
}

/** Limits that are not configurable. */
export const storeLimits = {
  /** Requests per entry. The header counts them in 16 bits. */
  entrySectionsMax: 0xffff,
  /** The backlog at which a follower of a busy region applies (apply-deferral.ts). Must be below `replicaLagEntriesMax`. */
  deferredApplyEntriesMax: 32,
  deferredApplyBytesMax: 64 << 10,
  /** The most that a leader withholds from a lazy follower. Together with the deferred entries, below `replicaLagEntriesMax`. */
  withheldProposalsMax: 64,
  withheldBytesMax: 256 << 10,
  /** A turn applies no further conditional entries after this time. */
  applyTurnMs: 4,
  /** Vote requests that are buffered for regions whose split is not applied here yet. */
  parkedMessagesMax: 4096,
  /** How long a vote request is buffered for a region whose split is not applied here yet. A candidate repeats its request. */
  parkedMsMax: 10_000,
  /** A replica without a leader that is in the way of a new one checks its membership with PD after this long, and then as often. */
  obstacleMs: 5_000,
  /** Per replica, the number of senders outside the known membership whose stores are remembered, for responses. */
  nonMembersMax: 16,
  /** The limit of uninitialized replicas, which a Raft message created and which have no region yet. */
  uninitializedMax: 4_096,
  /** The timeout of a request that specifies none. */
  requestTimeoutMs: 10_000,
  /** How long a store waits for a write if a replica of its region has a slow disk: that time, plus ten syncs of 5 s. */
  slowWriteTimeoutMs: 60_000,
  /** Engine snapshots that readers hold across turns, and how long each may be held without renewal. */
  pinsMax: 4_096,
  pinMsMax: 600_000,
  /** A region with nothing to truncate is checked again after this time, unless a flush or new entries prompt it sooner. */
  logGcRecheckMs: 5_000,
  /** The default time for which a store must respond after an outage before leaders are transferred to it. */
  stableMs: 10_000,
  /** A peer that has sent nothing for this long is reported as down. */
  peerDownMs: 10_000,
  /** A transfer target that lags further is rejected, because proposals are blocked while it catches up. */
  transferLagEntriesMax: 1024,
  /** A transfer target is also rejected if more committed entries than this have not even been sent to it. */
  transferUnsentEntriesMax: 16,
  /** A stopping store without leaders exits after this time (or `stopQuietMs`, if longer), even if requests keep arriving. */
  stopLingerMsMax: 1_000,
  /** A replica that is farther behind is reported as pending. */
  pendingLagEntries: 512,
  /** A replica that is more than this many entries behind a read's index rejects the read, because another replica will be faster. */
  replicaLagEntriesMax: 100,
  /** A replica rejects a read if it does not reach the read index within this time. */
  replicaWaitMsMax: 1_000,
  /** A region without reads or writes for this long is idle: its leader lets the lease lapse and sends fewer heartbeats. */
  quietMs: 1_000,
  /** Chunks per snapshot that may wait for the receiver's disk: one window, plus those left by broken streams. */
  snapshotUnwrittenMax: 16,
  /** The pause before an ingest is retried on a full disk, or while compaction is behind. */
  ingestRetryMs: 500,
  /** The minimum interval between engine flushes whose only purpose is to free the logs of destroyed replicas. */
  flushPauseMs: 5_000,
  snapshotStallMs: 30_000,
  /** The initial and maximum backoff for a store or replica that did not accept a snapshot. */
  snapshotBackoffMs: [500, 30_000],
  /** The backoff if the snapshot overlaps another replica on the receiver. It is shorter, because such a retry is cheap. */
  snapshotOverlapBackoffMs: [250, 2_000],
  /** The pauses before resuming a broken stream. If none of the attempts delivers a chunk, the snapshot is abandoned. */
  snapshotResumeMs: [100, 400, 1_000],
  /** An incoming snapshot reserves its range and its slot, until nothing of it has arrived for this long. */
  snapshotClaimMs: 3_000,
  /** Bytes of entries that recovery reads from the log at a time. */
  replayBytes: 4 << 20,
  /** Unacknowledged append bytes per follower of a region. A stalled follower must not fill the leader's memory. */
  inflightBytesMax: 16 << 20,
  /** The split checker's initial and maximum backoff after a failure. */
  splitBackoffMs: [500, 120_000],
  /** A region's size is checked whenever 1/n of the split size has been written to it. */
  splitCheckShare: 16,
  /** A store sends heartbeats at least this often, whatever is configured: PD counts it as disconnected after 20 s. */
  storeHeartbeatMsMax: 10_000,
  /** The interval of periodic checks that have no timer of their own: disk space, request timeouts, stale peers. */
  pollMs: 1_000,
  /** Expired rows are swept when they are 1/n of a region's bytes. That bounds both the wasted space and the wasted reads. */
  expiredShare: 8,
  /** Fewer expired bytes than this do not justify a compaction. */
  expiredBytesMin: 1 << 20,
  /** The bytes that one page of a sweep reads from disk. */
  sweepReadBytes: 8 << 20,
  /** After each page, a sweep pauses for this multiple of the page's duration, and for at least `sweepPauseMsMin`. */
  sweepPauseFactor: 4,
  sweepPauseMsMin: 10,
  /** The pause of GC after a batch of deleted keys. */
  gcPauseMs: 5,
  /** A key whose region changes during this many reads is left for a later compaction to report. */
  gcTriesMax: 64,
  /** GC rewrites a file only if it is older than this many check intervals. */
  gcFileAgeChecks: 6,
  /** How many times a stopping store tries to transfer a region's leadership to each replica. */
  transferTriesMax: 2,
  /** How long a transfer, stop, split or merge waits for observers to replicate their in-memory state. */
  observersMsMax: 1_000,
  /** The interval at which a leader retries leaving a joint configuration. */
  jointExitMs: 10,
  /** A leader transfer that has not completed within this time is abandoned. */
  transferTimeoutMs: 3_000,
  /** How long a merge blocks writes to the source region while its replicas catch up. Distance adds to it. */
  mergeFreezeMsMax: 300,
  /** A merge is polled every `mergePollMs` during its first `mergeFreshMs`, and every `mergeFreshMs` afterwards. */
  mergePollMs: 5,
  mergeFreshMs: 1_000,
  /** Before a change of voters, the leader polls at this interval whether the voters have responded. */
  votesPollMs: 5,
} as const

/** A new region's log and applied index start here, so that an empty region differs from an uninitialized replica. */
export const initialLog = { index: 5, term: 5 } as const
