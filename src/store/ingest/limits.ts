import type { RefusalCode, ServerError } from '../../common/errors.js'

export const ingestLimits = {
  /** The most concurrent uploads. Each has up to three open SST files. */
  uploadsMax: 128,
  filesMax: 65_536,
  filesPerIngestMax: 8_192,
  /** Staging stops when less than this is free beyond the disk reserve, unless the disk is so small that this is over a tenth of it. */
  freeBytesMin: 2 ** 30,
  /** The size of a page that is copied between stores, or written through the Raft log. */
  pageBytes: 512 << 10,
  pageTimeoutMs: 30_000,
  /** The pause before a failed fetch, preparation or ingest is tried again. */
  retryMs: 300,
  /** Once a majority has the files, the leader waits this long for the remaining live replicas to get them. */
  stragglersMs: 2_000,
  /** How long an ingest is delayed while compaction is behind. */
  backlogMsMax: 5_000,
  /** With this many foreground requests and entries a second, staging gets 1/`busyShare` of its rate. */
  busyPerSecond: 200,
  busyShare: 8,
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

export const busy = (reason: string, backoffMs: number = ingestLimits.retryMs): ServerError => ({
  kind: 'ServerIsBusy',
  reason,
  backoffMs,
})
export const invalid = (reason: string, code?: RefusalCode): ServerError => ({
  kind: 'InvalidArgument',
  reason,
  ...(code && { code }),
})
