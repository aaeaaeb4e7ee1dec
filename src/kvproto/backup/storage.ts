/** A store's external storage. src/backup/external implements it. */
import type { StorageLocation } from '../../meta/files/external-storage.js'
import type { FileCipher } from './cipher.js'
import type { LogCiphers } from './log-keys.js'

export interface DownloadOptions {
  readonly signal: AbortSignal
  /** A longer file fails the download. */
  readonly bytesMax: number
  /** A file with another SHA-256 fails the download. */
  readonly sha256?: Uint8Array
  /** For an encrypted file. `sha256` covers its ciphertext. */
  readonly cipher?: FileCipher | undefined
  /**
   * Awaited before each chunk is written, to limit the rate and reserve space.
   * @param offset  the chunk's position in the file
   */
  readonly pace?: (bytes: number, offset: number) => Promise<void> | undefined
}

/** Decides whether a write takes effect: it rejects if not. @param here  reads the directory that the write goes to */
export type Confirm = (here: {
  read(...args: Parameters<ExternalStorage['read']>): Promise<Uint8Array>
}) => Promise<void>

/** Names are relative, have no part `.` or `..`, and end in `.sst` or `.token`. Methods reject with ExternalStorageError. */
export interface ExternalStorage {
  /** The file's path or URL, for messages. */
  describe(name: string): string
  /**
   * Atomic and durable: a reader sees the whole file or none.
   * @param confirm  only for a directory. The file gets its name in the directory that this has read or in none, even if another one
   *   is mounted meanwhile. Its error is passed on unchanged.
   * @param isNew  it fails with `exists` and does not replace a file, if the storage supports that. The file that is there is durable.
   */
  write(name: string, bytes: Uint8Array, signal: AbortSignal, confirm?: Confirm, isNew?: boolean): Promise<void>
  /**
   * Copies a file to `toPath`, which is created or truncated, is not synced, and is removed on failure. It may be
   * encrypted there, so only the addon can read it.
   * @returns its size
   */
  download(name: string, toPath: string, options: DownloadOptions): Promise<number>
  /** @param offset  with it, only the `bytesMax` bytes from there on are read, or fewer at the end of the file */
  read(name: string, bytesMax: number, signal: AbortSignal, offset?: number): Promise<Buffer>
  /** Closes its connections. */
  close(): void
}

/** A store's access to external storage. The caller checks who is asking, and this checks what is asked for. */
export interface ExternalStorages {
  /**
   * @param retryMs  how long an S3 request is retried without progress. Default: five minutes.
   * @throws ExternalStorageError
   */
  open(location: StorageLocation, retryMs?: number): Promise<ExternalStorage>
  /** Whether PD's `security.tidb-hosts` lists an IP address. */
  isTidbHost(address: string): Promise<boolean>
  readonly logCiphers: LogCiphers
}
