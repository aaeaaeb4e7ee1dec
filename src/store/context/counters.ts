/** Counters since the process started, for /metrics. */
export class StoreCounters {
  turns = 0
  /** Ticks of individual regions that had work due. */
  regionTicks = 0
  appends = 0
  syncs = 0
  /** How long a log sync has been in progress without any completing. */
  diskHungMs = 0
  writes = 0
  /** Reads and writes that got a routing error. While it grows, some clients still have stale routes. */
  redirects = 0
  leaseReads = 0
  /** Reads that a round between stores has confirmed. */
  roundReads = 0
  indexReads = 0
  /** Reads served by a replica other than the leader. */
  replicaReads = 0
  messagesIn = 0
  /** Raft messages that failed validation. */
  messagesRefused = 0
  messagesOut = 0
  /** Lease heartbeats and their responses, which `messagesOut` does not include. */
  leaseMessagesOut = 0
  supportWithdrawals = 0
  splits = 0
  merges = 0
  /** Regions that unsafe recovery has created on this store. */
  unsafeRecoveries = 0
  snapshotsSent = 0
  /** As the leader: snapshots that another replica sent instead, and those that it failed to send. */
  snapshotsDelegated = 0
  snapshotFallbacks = 0
  snapshotsReceived = 0
  snapshotsFailed = 0
  elections = 0
  /** PD's leader transfers that were ignored because their target was not stable. */
  transfersDeferred = 0
  /** Appends that were dropped because the disk is full. */
  appendsRefused = 0
  followersDemoted = 0
  snapshotsRefused = 0
}
