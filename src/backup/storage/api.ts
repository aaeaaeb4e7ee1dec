import type { LogCodec } from '../../logbackup/format/codec.js'
import type { ExportTarget } from '../../wire/bulk-messages.js'
import type { BackupError } from '../errors.js'

export type SharedLocation = Pick<ExportTarget, 'directory' | 's3'>

/**
 * Gets each file of a listing that a bucket has archived, before the listing returns its name. It may throw, which ends the listing. The
 * search takes a request for each file in an archive class.
 */
export type OnArchived = (name: string, error: BackupError) => void

/** A place that holds backups. Paths use `/` and are relative to it. Methods reject with BackupError. */
export interface BackupStorage {
  /** The URL of the server, if the user has named one. Otherwise empty. */
  readonly endpoint: string
  /** Whether files can be archived, as in a bucket. */
  readonly mayArchive?: boolean
  /** Replaces zstd and gzip, whose threads the simulator cannot schedule. */
  readonly codec?: LogCodec
  /** Set if the files are encrypted. */
  readonly encryption?: {
    /** The storage of the ciphertext. */
    readonly inner: BackupStorage
    /** The key that the stores get for a log's folder. */
    readonly logKeyOf: (folder: string) => Uint8Array
    /** A keyed hash of a file's checksum. A name with the checksum itself would let anyone test guesses of the contents. */
    readonly nameOf: (sha256: string) => string
  }
  /** The path as the user knows it, for messages. */
  describe(path: string): string
  /** How a store reaches this place, with credentials. Call it after another request. undefined: that is not known. */
  location?(): Promise<SharedLocation | undefined>
  /** Atomic and durable: a reader sees the whole file or none. A bucket that refuses to replace equal contents is no error. */
  write(path: string, bytes: Uint8Array): Promise<void>
  /** Reads a whole file. @returns undefined if there is no such file */
  read(path: string): Promise<Buffer | undefined>
  /** The names of the top-level folders. A listing is complete, or it fails. */
  folders(): Promise<string[]>
  /** The sizes of the files in a folder, by name. */
  sizes(folder: string, onArchived?: OnArchived): Promise<Map<string, number>>
  /**
   * The paths of all files below a folder, relative to it and in any order. It does not hold the listing in memory.
   * @param isShallow  it may yield `NAME/` in place of the files of a subfolder
   */
  files(folder: string, isShallow?: boolean, onArchived?: OnArchived): AsyncIterable<string>
  /**
   * Deletes files, durably and in any order. A file that does not exist is no error.
   * @param onRefused  gets the error of each file that is locked or forbidden, and the others are still deleted
   */
  delete(paths: readonly string[], onRefused?: (error: BackupError) => void): Promise<void>
  /** Removes a folder whose files have been deleted, in a storage that has empty folders. */
  removeFolder?(folder: string): Promise<void>
}
