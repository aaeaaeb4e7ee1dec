/** A place that holds backups. Paths use `/` and are relative to it. Methods reject with BackupError. */
export interface BackupStorage {
  /** The path as the user knows it, for messages. */
  describe(path: string): string
  /** Atomic and durable: a reader sees the whole file or none. */
  write(path: string, bytes: Uint8Array): Promise<void>
  /** undefined: there is no such file. */
  read(path: string): Promise<Buffer | undefined>
  /** The names of the top-level folders. */
  folders(): Promise<string[]>
  /** The sizes of the files in a folder, by name. */
  sizes(folder: string): Promise<Map<string, number>>
}
