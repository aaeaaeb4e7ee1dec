import type { ServerError, StorageError } from '../common/errors.js'
import type { RegionId, Ts } from '../common/ids.js'
import type { RequestRange } from '../common/keys/request-range.js'
import type { Result } from '../common/result.js'
import type { BackupFile, WriteBatches, WrittenRows } from '../meta/files/staged-rows.js'
import type { TikvFile, TikvRange } from '../meta/files/tikv-file.js'
import type { Cf, Row, StagedFile } from '../engine/api.js'
import type { RpcHandlers } from '../transport/api.js'
import type { RequestContext } from '../wire/messages.js'

export type Done<T> = (result: Result<T, ServerError>) => void

/** A row that the engine already has for a key of a staged file. */
export interface ExistingRow extends Row {
  readonly file: StagedFile
  /** The key without a timestamp. All rows of one key in one file share this array. */
  readonly engineKey: Uint8Array
  /** The key's oldest commit timestamp in the file, or in a file of long values alone its oldest start timestamp. */
  readonly ingestedTs: Ts
}

/** Receives the next rows, of which there is at least one. The walk is abandoned unless `next` is called. */
export type Visit = (rows: readonly ExistingRow[], next: () => void) => void
export type WalkDone = (error: StorageError | undefined) => void

/** The region that a file is meant for, and the version of its epoch. */
export interface FileTarget {
  readonly regionId: RegionId
  readonly version: number
}

/** A file that is being staged on this store. Make one call at a time. A failure discards it. */
export interface FileUpload {
  /** False once it is sealed, discarded, or has been idle for too long. */
  readonly isOpen: boolean
  /** Where the caller puts the SST file for `convert`. Undefined if the store keeps its data in memory, and only `add` works. */
  readonly scratchPath: string | undefined
  /** Like `scratchPath`, for the long values of `addBackup`. */
  readonly valuesScratchPath: string | undefined
  /**
   * Reserves space for the scratch files. Call it before they grow, and as they do.
   * @param bytes  the total size that they will reach
   * @param writtenBytes  how much of that is on the disk already
   */
  reserveScratch(bytes: number, writtenBytes: number, done: Done<undefined>): void
  /**
   * Adds packed records (`StagedFileWriter.add`). They must stay unchanged until `done`, which waits for the rate
   * limit.
   * @param isStamped  see `PreparedIngest`
   */
  add(records: Uint8Array, done: Done<undefined>, isStamped?: boolean): void
  /** Adds the rows of ImportSST write batches. `done` waits for the store's rate limit. */
  addBatches(input: WriteBatches, done: Done<WrittenRows>): void
  convert(file: TikvFile, done: Done<TikvRange>): void
  /** See `StagedFileWriter.addBackup`. */
  addBackup(file: BackupFile, done: Done<Uint8Array | undefined>): void
  /** Makes the file durable. One without rows is dropped. */
  seal(done: Done<StagedFile>): void
  /** Keeps the upload from expiring. @returns why a download to its scratch path must stop: the upload expired, or disk space is low */
  touch(): string | undefined
  /** Deletes the unfinished file. Idempotent. */
  discard(): void
}

export interface ProposeOptions {
  /** Runs after the keys were examined, in the same event-loop iteration as the proposal. */
  readonly refusal?: () => ServerError | undefined
  /** Accepts versions under a Delete at or below the GC safe point. */
  readonly mayUndelete?: boolean
}

/** An ingest whose files are on a majority of the region's replicas. Call exactly one of its methods. */
export interface PreparedIngest {
  readonly files: readonly StagedFile[]
  /** The key range from the smallest to the largest row of the files. */
  readonly range: RequestRange
  /** Each version is known to have equal start and commit timestamps. A store knows that only of files that it built since its start. */
  readonly isStamped: boolean
  /** Finds out whether the files have a version of an engine key that matches. It reads them up to the first such key. */
  hasKey(matches: (engineKey: Uint8Array) => boolean, done: Done<boolean>): void
  /** Visits what CF write or CF lock has for the files' keys (key-walk.ts). An exception in a callback stops the store. */
  walk(cf: Cf, visit: Visit, done: WalkDone): void
  /** @param onSettled  runs once, when the rows are visible or this leader can no longer apply them; see `WriteOptions` */
  propose(onSettled: () => void, done: Done<unknown>, options?: ProposeOptions): void
  cancel(): void
}

/** A store's interface for staging and ingesting SST files (docs/design/ingest.md). */
export interface StoreIngests {
  open(fileId: Uint8Array, target: FileTarget): Result<FileUpload, ServerError>
  /** The number of different staged files with this id. An ingest takes the latest. */
  countOf(fileId: Uint8Array): number
  /** The size of the rows of staged files, or 0 if they have no commit record. */
  versionBytesOf(fileIds: readonly Uint8Array[]): number
  /** The expiry time of a raw row that gets this TTL now, in seconds since 1970. */
  expiryAfter(ttlSeconds: number): number
  /** On the leader: copies the files to a majority of the region's replicas. */
  prepare(context: RequestContext, fileIds: readonly Uint8Array[], done: Done<PreparedIngest>): void
  /** Handlers of the ingest requests that stores send to each other. */
  readonly handlers: Required<Pick<RpcHandlers, 'PrepareIngest' | 'ReadStagedFile' | 'RequestSnapshot'>>
}
