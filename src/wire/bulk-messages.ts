import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type { RequestContext } from './context.js'
import type { IngestRequests, IngestResponses } from './ingest-messages.js'

export interface ExportTarget {
  /** The local directory, used if `s3` is not set. */
  readonly directory: string
  readonly s3: Readonly<Record<S3Field, string>> | undefined
  /** The folder for the data files, which are named after their SHA-256. This path and the next are relative to the location. */
  readonly folder: string
  /** A store writes nothing unless the file of this name plus `.token` holds `token`. */
  readonly tokenPath: string
  readonly token: string
  /**
   * How long the command waits for the response. The context's timeout then limits only the time without progress.
   * Absent: it waits for that timeout.
   */
  readonly waitMs?: number | undefined
}

type S3Field = 'bucket' | 'prefix' | 'endpoint' | 'region' | 'accessKey' | 'secretAccessKey' | 'sessionToken'

export interface ExportRange {
  readonly context: RequestContext
  readonly isRaw: boolean
  /** The range to export, which the store clips to the region. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly ts: Ts
  /** Only changes after this timestamp are exported. 0: all rows are. */
  readonly sinceTs: Ts
  readonly resolvedLocks: readonly Ts[]
  /** A file is finished when its rows reach this size. */
  readonly fileBytes: number
  /** Without a target: only the puts that were committed at this timestamp count in the digest of the rows. */
  readonly commitTs: Ts
  /** Without a target: the digests are those that the keys would have in this keyspace. */
  readonly asKeyspace?: number | undefined
}

export interface BackupRange {
  readonly context: RequestContext
  readonly fileId: Uint8Array
  /** An SST file that Export has written, and the file of its long values if it has one. */
  readonly files: readonly { readonly sha256: Uint8Array; readonly storedBytes: number }[]
  /** The commit timestamp of the rows; 0 if they are raw. */
  readonly commitTs: Ts
  /** The rows to stage. An empty end is open. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** The rows are staged in this keyspace. `start`, `end` and the response's `resume` remain keys of the files. */
  readonly toKeyspace?: number | undefined
}

export interface ExportedFile {
  /** `default`, `write` or `deletes`. */
  readonly part: string
  readonly sha256: Uint8Array
  readonly storedBytes: number
  readonly rows: number
  readonly rowBytes: number
  readonly firstKey: Uint8Array
}

/** Bulk reads and writes for index builds, backup and restore. Rows have wire keys, and ranges have engine keys. */
export interface BulkRequests extends IngestRequests {
  /** Writes committed versions without a transaction. Without keys it only checks that the store leads the region. */
  KvIngest: {
    readonly context: RequestContext
    readonly commitTs: Ts
    readonly rows: PackedRows
    readonly deletes: readonly Uint8Array[]
    /** The rows are ascending, and no client uses their range, so the store takes no latches if it is empty. */
    readonly isRangeUnused?: boolean
  }
  /** Writes versions from a log (meta/files/replayed-rows.ts) at their own timestamps. It needs the GC pause. */
  KvReplay: {
    readonly context: RequestContext
    readonly rows: PackedRows
    /** No transaction has used the keys since their range was destroyed, so the store reads nothing. */
    readonly isRangeUnused: boolean
    /** The caller may resume under a later pause without sending these rows again (meta/files/replayed-deletes.ts). */
    readonly isResumable: boolean
  }
  /** Writes rows as RawExport returns them. */
  RawIngest: { readonly context: RequestContext; readonly rows: PackedRows }
  /** One page of the live raw rows in [start, end), of any keyspace. An empty end means the end of the region. */
  RawExport: { readonly context: RequestContext; readonly start: Uint8Array; readonly end: Uint8Array }
  /** Writes the next SST files of a range. Without a range it checks the target, and without a target it only computes digests. */
  Export: { readonly target: ExportTarget | undefined; readonly range: ExportRange | undefined }
  /**
   * Stages rows of a backup for IngestFiles. Without a range it only checks the target. Without a target it only checks that the store
   * supports the request.
   */
  StageBackup: { readonly target: ExportTarget | undefined; readonly range: BackupRange | undefined }
  /** A page of the keys of PD's etcd store that a backup keeps. The last page is empty. */
  PdExport: { readonly after: Uint8Array }
  /** Puts etcd keys, and makes the leader move its timestamps above `afterTs`. A new leader may not know of that: check with Tso. */
  PdIngest: { readonly afterTs: Ts; readonly rows: PackedRows; readonly restoreRun?: number | undefined }
}

export interface BulkResponses extends IngestResponses {
  KvIngest: { readonly errors: readonly KeyError[] }
  KvReplay: { readonly kind?: undefined }
  RawIngest: { readonly kind?: undefined }
  /** Values are in their stored form (rawkv/codec.ts). `resume`: the next page's start, or undefined at the end of the range or region. */
  RawExport: { readonly rows: PackedRows; readonly resume: Uint8Array | undefined }
  Export: {
    readonly errors: readonly KeyError[]
    readonly files: readonly ExportedFile[]
    /** Digests of the transactional keys that exist at `ts` and at `sinceTs`, and of the keys and values of the puts or raw rows. */
    readonly digests: readonly { readonly keys: number; readonly sum: number }[]
    readonly resume: Uint8Array | undefined
    /** Why the store cannot use the target. Empty: it can. */
    readonly failure: string
  }
  /** `resume`: the files' first key at or above `end`. `failure`: why the store cannot use the target or the files, or empty. */
  StageBackup: { readonly isEmpty: boolean; readonly resume: Uint8Array | undefined; readonly failure: string }
  PdExport: { readonly rows: PackedRows }
  PdIngest: { readonly kind?: undefined }
}
