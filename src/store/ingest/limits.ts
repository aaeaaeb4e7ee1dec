import type { RefusalCode, ServerError } from '../../common/errors.js'

/** Who waits for a file that is being staged. A higher priority gets space, rate and threads first. */
export const Priority = {
  Client: 0,
  /** A leader that is preparing an ingest. */
  Prepare: 1,
  /** An entry of the Raft log, and with it all later writes of its region. */
  Committed: 2,
} as const
export type Priority = (typeof Priority)[keyof typeof Priority]

export const ingestLimits = {
  /** The most concurrent uploads of one priority. Each has up to three open SST files. */
  uploadsMax: 128,
  filesMax: 65_536,
  filesPerIngestMax: 8_192,
  /** Staging stops when less than this is free beyond the disk reserve, unless the disk is so small that this is over a tenth of it. */
  freeBytesMin: 2 ** 30,
  /** How long an upload waits for space that other uploads may free. */
  spaceWaitMs: 5_000,
  /** The most rows that a conversion writes without checking its space, its rate and its cancellation. */
  conversionStepBytes: 32 << 20,
  /**
   * The pages that a store requests from another at a time to prepare ingests. A committed entry's page waits behind
   * them.
   */
  preparePagesMax: 8,
  /** The size of a page that is read from a staged file. */
  pageBytes: 512 << 10,
  pageTimeoutMs: 30_000,
  /** The pause before a failed fetch, preparation or ingest is tried again. */
  retryMs: 300,
  /** Once a majority has the files, the leader waits this long for the remaining live replicas to get them. */
  stragglersMs: 2_000,
  /** How long an ingest is delayed while compaction is behind. */
  backlogMsMax: 5_000,
  /**
   * The level-0 files from which no ingest is proposed or prepared, and from which no follower applies one. The second is higher, because
   * a replica that waits there applies nothing else. An ingest adds a flush and perhaps its own file.
   */
  level0: { proposeFilesMax: 22, applyFilesMax: 26, filesPerIngest: 2 },
  /** A replica that waits for a requested snapshot accepts no entries for this long after each response of the leader. */
  pauseMs: 1_500,
  /** The pause between two checks of a condition that an ingest waits for. */
  pollMs: 50,
  /** The same, for a disk write that its apply waits for. */
  settleMs: 2,
  /** The limits of a page of existing rows. At most one page is read in vain for each key of a file. */
  walkRows: 256,
  walkBytes: 128 << 10,
  /** The size of the Delete records that an entry can carry. An ingest with more versions under later Deletes is refused. */
  deletesBytesMax: 4 << 20,
} as const

type Busy = Extract<ServerError, { kind: 'ServerIsBusy' }>

export const busy = (reason: string, backoffMs: number = ingestLimits.retryMs): Busy => ({
  kind: 'ServerIsBusy',
  reason,
  backoffMs,
})
/**
 * A ServerIsBusy error whose backoff is too long for the gateway to retry by itself, because the client has to restart
 * the file.
 */
export const startAgain = (reason: string): ServerError => busy(reason, 3_000)
export const compactionHold = (reason: string): ServerError => ({ ...busy(reason), code: 'IngestHeld' })
export const invalid = (reason: string, code?: RefusalCode): ServerError => ({
  kind: 'InvalidArgument',
  reason,
  ...(code && { code }),
})
