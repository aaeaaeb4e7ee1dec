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
  uncommittedBytesMax: 64 * mebibyte,
  proposalsPendingMax: 65_536,
  applyPendingBytesMax: 64 * mebibyte,
  writesPendingBytesMax: 100 * mebibyte,
  memtableBytesMax: 128 * mebibyte,
  compactionBytesMax: 32_768 * mebibyte,
  logGcTickMs: 1_000,
  logGcCountLimit: 100_000,
  logGcBytesLimit: 128 * mebibyte,
  idleFlushMs: 30_000,
  snapshotChunkBytes: 256 << 10,
  snapshotBytesPerSecond: 100 * mebibyte,
  snapshotConcurrencyMax: 4,
  regionHeartbeatMs: 10_000,
  storeHeartbeatMs: 5_000,
  peerStaleMs: 300_000,
  hibernateAfterMs: 5_000,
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
}

/** A follower counts whole ticks, the first of which may be short; clocks of two stores drift apart by less than 5 %. */
const driftShare = 0.95

/** @returns every mistake at once, in words that name the fields; empty when the configuration is good */
export function storeConfigMistakes(config: StoreConfig): readonly string[] {
  const mistakes: string[] = []
  const check = (good: boolean, text: string): void => { if (!good) mistakes.push(text) }
  const { tickMs, heartbeatTicks, electionTicksMin, leaseTicks, leaseMs } = config
  for (const [name, value] of Object.entries(config) as [string, number][]) {
    const least = name === 'reserveDiskBytes' || name === 'lazyAppendMs' ? 0 : 1
    check(Number.isFinite(value) && value >= least, `${name} must be at least ${least}, not ${value}`)
  }
  check(electionTicksMin > heartbeatTicks, `electionTicksMin (${electionTicksMin}) must exceed heartbeatTicks (${heartbeatTicks})`)
  check(electionTicksMin > leaseTicks, `electionTicksMin (${electionTicksMin}) must exceed leaseTicks (${leaseTicks})`)
  check(leaseTicks > heartbeatTicks, `leaseTicks (${leaseTicks}) must exceed heartbeatTicks (${heartbeatTicks})`)
  const leaseMsMax = (leaseTicks - 1) * tickMs * driftShare
  check(leaseMs < leaseMsMax, `leaseMs (${leaseMs}) must be below (leaseTicks - 1) * tickMs * ${driftShare} = ${leaseMsMax}`)
  // With less between them a region would be cut, and its parts merged again.
  for (const [max, split] of [['regionMaxBytes', 'regionSplitBytes'], ['regionMaxKeys', 'regionSplitKeys']] as const) {
    check(config[max] >= 1.25 * config[split], `${max} (${config[max]}) must be 1.25 times ${split} (${config[split]}) or more`)
  }
  check(config.snapshotChunkBytes <= 8 * mebibyte, 'snapshotChunkBytes must fit into a frame (8 MiB)')
  return mistakes
}

/** Fixed sizes that are nobody's knob. */
export const storeLimits = {
  /** An entry is closed when it has grown to this; one request alone may be larger (limits.entryBytesMax). */
  entryBytesAim: 1 << 20,
  loneWriteBytesMin: 16 << 10,
  /** Of one region in one turn of the loop: they are copied to the log and to each follower. The others wait for the next. */
  proposeTurnBytes: 256 << 10,
  /** Sections of one entry: they are counted in 16 bits. */
  entrySectionsMax: 0xffff,
  /** Conditional operations read the engine at apply: an entry of them is over in a few ms. */
  conditionalSectionsMax: 1024,
  /** Committed bytes handed out to apply and not done yet, per region. */
  applyingBytesMax: 8 << 20,
  /** A follower of a busy region lets this much wait before it applies it (apply-deferral.ts). Below `replicaLagEntriesMax`. */
  deferredApplyEntriesMax: 32,
  deferredApplyBytesMax: 64 << 10,
  /** What a leader withholds from a lazy follower at most. With the deferred entries, below `replicaLagEntriesMax`. */
  withheldProposalsMax: 64,
  withheldBytesMax: 256 << 10,
  /** Entries applied in one turn, over all regions; the rest waits for the next. */
  applyTurnBytes: 2 << 20,
  /** After so long a turn applies no further conditional entries. */
  applyTurnMs: 4,
  /** One engine batch of a turn; the next one begins beyond. */
  applyBatchBytesAim: 1 << 20,
  /** Vote requests kept for children that are not split off yet. */
  parkedMessagesMax: 4096,
  /** For so long. A candidate asks again. */
  parkedMsMax: 10_000,
  /** Peers that are no members as far as we know, and where they wrote from; per replica. */
  strangersMax: 16,
  /** Replicas that a message called into being, and that have no region yet. */
  unbornMax: 4_096,
  /** How long a request without a budget of its own waits. */
  requestTimeoutMs: 10_000,
  /** States of the engine that readers hold on to beyond a turn of the loop, and how long each may without getting on. */
  pinsMax: 4_096,
  pinMsMax: 600_000,
  /** A follower keeps this many entries behind its applied index, for the day it leads. */
  followerKeepEntries: 4096,
  /** At so many times the size limit the log is cut although a living follower still needs it. */
  logGcPatience: 4,
  /** A long log makes the engine flush when this share of its limit is new since the last flush. */
  logGcFlushShare: 8,
  /** Log GC goes round all regions in slices: regions of a slice, those of them for which the engine is asked, pause. */
  logGcSliceRegions: 4096,
  logGcSliceLooks: 128,
  logGcSlicePauseMs: 20,
  /** A region that had nothing to cut is looked at again after this long, if nothing else calls for it. */
  logGcLookAgainMs: 5_000,
  /** Compaction below this many entries is not worth a record. */
  compactEntriesMin: 256,
  /** A peer that was not heard for this long is reported as down. */
  peerDownMs: 10_000,
  /** A transfer target that is farther behind is refused: proposals stand still meanwhile. */
  transferLagEntriesMax: 1024,
  /** So is one that has not even been sent more than so many committed entries. */
  transferUnsentEntriesMax: 16,
  /** A store that stops and leads nothing goes after this long though clients go on asking it, unless `stopQuietMs` is longer. */
  stopLingerMsMax: 1_000,
  /** A replica that is farther behind is reported as pending. */
  pendingLagEntries: 512,
  /** A replica that is farther behind what a read must show refuses it; another is quicker. */
  replicaLagEntriesMax: 100,
  /** And so does one that does not catch up in this time. */
  replicaWaitMsMax: 1_000,
  /** A region without writes and reads for this long is quiet: no lease is kept for it, and it heartbeats less. */
  quietMs: 1_000,
  /** Chunks of one snapshot on their way. */
  snapshotWindow: 4,
  /** Chunks of one snapshot that wait for the receiver's disk: a window, and what streams that broke have left. */
  snapshotUnwrittenMax: 16,
  /** Pause before an ingest that found no room is tried again. */
  ingestRetryMs: 500,
  /** Between two engine flushes that only let the logs of removed replicas go. */
  flushRestMs: 5_000,
  snapshotStallMs: 30_000,
  /** How long a store or a replica that took no snapshot is left alone: at first, and at most. */
  snapshotBackoffMs: [500, 30_000],
  /** The same of a replica whose range is somebody else's for now: asking costs little. */
  snapshotOverlapBackoffMs: [250, 2_000],
  /** Pauses after which a broken stream goes on; when none of them brings a block through, the snapshot is given up. */
  snapshotResumeMs: [100, 400, 1_000],
  /** A snapshot that arrives keeps others out of its range, unless nothing of it has come for so long. */
  snapshotClaimMs: 3_000,
  /** Pages of entries that a restart replays at a time. */
  replayBytes: 4 << 20,
  /** Appends sent to one follower of a region and not answered: a stopped one must not fill our memory. */
  inflightBytesMax: 16 << 20,
  /** Regions whose size is looked at in one run of the split checker; parts that one is cut into at once, and pauses after failures. */
  splitLooksPerRun: 32,
  splitPartsMax: 4,
  splitBackoffMs: [500, 120_000],
  /** It is looked at when this share (one in …) of a region's size was written to it. */
  splitCheckShare: 16,
  /** Regions that PD is told of in one turn of the loop. */
  beatsPerTurn: 128,
  /** How often a store looks at what has no clock of its own: disk space, waiting requests, stale peers. */
  patrolMs: 1_000,
  /** Expired rows are taken away when they are this share (one in …) of a region's bytes: no more is wasted, nor read in vain. */
  expiredShare: 8,
  /** Below so much, files are not rewritten for them. */
  expiredBytesMin: 1 << 20,
  /** One page of a sweep: rows, their keys, what they take on disk. */
  sweepRows: 1024,
  sweepKeyBytes: 256 << 10,
  sweepReadBytes: 8 << 20,
  /** After each page a sweep rests for this many times as long as that took, and at least so long. */
  sweepRest: 4,
  sweepRestMsMin: 10,
  /** A busy store is asked again after this long. */
  sweepBusyMs: 1_000,
  /** Regions whose files are looked at in one turn. */
  sweepSliceRegions: 64,
  /** Writes to a region while one of its pages is read; with more, the sweep ends and another round goes on. */
  watchedBytesMax: 4 << 20,
  /** Deleted keys that are seen to in one turn, what is read of each, and the pause behind a batch of deletes. */
  gcKeys: 64,
  gcRows: 256,
  gcBytes: 256 << 10,
  gcRestMs: 5,
  /** A file is rewritten for old versions when it is older than so many checks. */
  gcFileRestChecks: 6,
  /** A store that stops asks each replica so often to take a region over. */
  heirTriesMax: 2,
  /** A transfer, a stop or a split waits so long for those who have something in memory to bring through raft first. */
  observersMsMax: 1_000,
  /** A leader in a joint configuration tries so often to leave it. */
  jointExitMs: 10,
  /** A leadership hand-over that has not happened by then is given up. */
  transferTimeoutMs: 3_000,
  /** Writes to a region wait so long until all of its replicas have all entries, so that it can become part of its neighbour. */
  mergeFreezeMsMax: 300,
  /** How often a merge is looked at while it is new, for so long, and how often afterwards. */
  mergePollMs: 5,
  mergeFreshMs: 1_000,
  /** How often a leader looks whether voters have answered before it changes who votes. */
  votesPollMs: 5,
} as const

/** Log and apply of a region begin here, so that "nothing" and "an empty region" differ. */
export const initialLog = { index: 5, term: 5 } as const
