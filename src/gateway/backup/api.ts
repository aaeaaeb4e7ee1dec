import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { Result } from '../../common/result.js'
import type { BuiltFile, BuiltSet, FileFormat } from '../../engine/sst-export.js'
import type { PeerInfo, RequestContext } from '../../wire/messages.js'

export interface ExportRequest {
  readonly context: RequestContext
  /** The range to export. It must start in the region, and is clipped to it. An empty end is the region's. */
  readonly range: KeyRange
  readonly format: FileFormat
  /** The timestamp to read at. Raw exports ignore `ts`, `sinceTs` and `resolvedLocks`. */
  readonly ts: Ts
  /** Only changes after this timestamp are exported. 0: all rows are. */
  readonly sinceTs: Ts
  /** Transactions that cannot commit at or below `ts`. */
  readonly resolvedLocks: readonly Ts[]
  /** If set, no file is built (`FileSetSpec.digestTs`). That is part of a restore, and has the rate limit of imports. */
  readonly digestTs?: Ts | undefined
  /** As in `FileSetSpec`. */
  readonly digestKeyspace?: number | undefined
  /** Lowers `backup.sst-max-size`. */
  readonly bytesMax?: number
  /** The files are finished after this long, the wait for other exports included, even if they are not full. */
  readonly scanMs?: number
  readonly signal: AbortSignal
}

export interface ExportedFile extends BuiltFile {
  readonly sha256: Uint8Array
}

export interface ExportedSet extends BuiltSet {
  readonly files: readonly ExportedFile[]
  /** The files cover the range up to this key. undefined: up to its end, or that of the region. */
  readonly resume: Uint8Array | undefined
}

/** `errors` has the locks that have to be resolved first, or the reason why the timestamp cannot be read. */
export type ExportOutcome<Saved> = Result<
  { readonly saved: Saved } | { readonly errors: readonly KeyError[] },
  ServerError
>

/** A store's export of key ranges as SST files. src/backup/export implements it. */
export interface Exports {
  /** This store's replicas. */
  peers(): readonly PeerInfo[]
  /**
   * Builds one set of files from the start of the range, with the checks of a read.
   * @param save  runs before the files' memory goes to another export. What it throws is passed on.
   */
  exportFiles<Saved>(request: ExportRequest, save: (set: ExportedSet) => Promise<Saved>): Promise<ExportOutcome<Saved>>
  sha256(bytes: Uint8Array): Promise<Uint8Array>
  /** Encrypts with AES-CTR under a random IV. */
  encrypt(key: Uint8Array, bytes: Uint8Array): Promise<{ readonly iv: Uint8Array; readonly bytes: Uint8Array }>
}
