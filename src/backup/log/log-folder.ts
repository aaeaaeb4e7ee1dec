/** Reads the files of one log of a continuous backup. It uses no Node API, so the simulator can run it. */
import type { Ts } from '../../common/ids.js'
import type { Metadata } from '../../kvproto/generated/backup.js'
import { LogFormatError } from '../../logbackup/format/codec.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import {
  checkMetaFile,
  decodeCheckpoint,
  filesToReplay,
  logFolders,
  parseMetaName,
  reachOf,
} from '../../logbackup/format/continuous.js'
import type { LogCheckpoint, MetaFile } from '../../logbackup/format/continuous.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import { decodeMetadata, readChanges } from '../../logbackup/format/metadata.js'
import { BackupError, isDamage } from '../errors.js'

/** The part of BackupStorage that reading a log needs. */
export interface LogStorage {
  describe(path: string): string
  read(path: string): Promise<Uint8Array | undefined>
  files(folder: string): AsyncIterable<string>
}

export type FileGroup = Metadata['fileGroups'][number]

/** Methods reject with BackupError. Paths are relative to the log's folder. */
export class LogFolder {
  constructor(
    readonly storage: LogStorage,
    readonly name: string,
    readonly codec: LogCodec,
  ) {}

  describe(path: string): string {
    return this.storage.describe(`${this.name}/${path}`)
  }

  files(folder: keyof typeof logFolders): AsyncIterable<string> {
    return this.storage.files(`${this.name}/${logFolders[folder]}`)
  }

  missing(path: string): BackupError {
    return new BackupError('FileMissing', `${this.describe(path)} is missing. Put it back, or restore another point`)
  }

  /** The newest checkpoint, and the problems of the documents that cannot be used. Several stores write one each. */
  async readCheckpoint(): Promise<{ readonly checkpoint?: LogCheckpoint; readonly problems: readonly BackupError[] }> {
    let checkpoint: LogCheckpoint | undefined
    const problems: BackupError[] = []
    for await (const name of this.files('checkpoints')) {
      if (!name.endsWith('.json')) continue
      try {
        const found = await this.#read(`${logFolders.checkpoints}/${name}`, bytes =>
          decodeCheckpoint(bytes, this.codec),
        )
        if (checkpoint === undefined || found.checkpointTs > checkpoint.checkpointTs) checkpoint = found
      } catch (error) {
        if (!isDamage(error)) throw error
        problems.push(error)
      }
    }
    return checkpoint === undefined ? { problems } : { checkpoint, problems }
  }

  /**
   * The `.meta` files with the changes in (`baseTs`, `toTs`], by their oldest timestamp, and those that the listing lacks.
   * It keeps only the names of that interval in memory.
   */
  async select(
    checkpoint: LogCheckpoint,
    baseTs: Ts,
    toTs: Ts,
  ): Promise<{ readonly files: readonly MetaFile[]; readonly missing: readonly BackupError[] }> {
    const names: string[] = []
    /** For each store, its first file that was written after the log had reached `toTs`. */
    const firstLater = new Map<number, MetaFile>()
    for await (const name of this.files('meta')) {
      const file = parseMetaName(name)
      if (file === undefined) continue
      if (file.checkpointTs < toTs) {
        if (reachOf(file) > baseTs) names.push(name)
      } else if (file.sequence < (firstLater.get(file.storeId)?.sequence ?? Infinity))
        firstLater.set(file.storeId, file)
    }
    for (const { name } of firstLater.values()) names.push(name)
    const { files, missing } = filesToReplay(checkpoint, names, baseTs, toTs)
    return {
      files: [...files].sort((left, right) => Number(left.minTs - right.minTs)),
      missing: missing.map(name => this.missing(`${logFolders.meta}/${name}`)),
    }
  }

  readMeta(file: MetaFile): Promise<Metadata> {
    return this.#read(`${logFolders.meta}/${file.name}`, bytes => {
      checkMetaFile(file, bytes, this.codec)
      return decodeMetadata(bytes)
    })
  }

  /** Checks a data file, and passes its changes to `visit`. They are views of its uncompressed parts. */
  readChanges(group: FileGroup, visit: (change: LoggedChange) => void): Promise<void> {
    return this.#read(group.path, async bytes => {
      for (const change of await readChanges(bytes, group, this.codec)) visit(change)
    })
  }

  async #read<Content>(path: string, decode: (bytes: Uint8Array) => Content | Promise<Content>): Promise<Content> {
    const bytes = await this.storage.read(`${this.name}/${path}`)
    if (bytes === undefined) throw this.missing(path)
    try {
      return await decode(bytes)
    } catch (cause) {
      if (!(cause instanceof LogFormatError)) throw cause
      const shown = this.describe(path)
      if (cause.code === 'unsupported')
        throw new BackupError('UnsupportedFormat', `${shown} cannot be read: ${cause.message}`, { cause })
      const advice = 'Replace it with a good copy, or restore another point'
      throw new BackupError('ChecksumMismatch', `${shown} is damaged: ${cause.message}. ${advice}`, { cause })
    }
  }
}

/** Runs a task for each item, a few at a time. The first failure stops the others, and it rejects when none is running. */
export async function inLanes<Item>(
  items: Iterator<Item>,
  lanes: number,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const failures: unknown[] = []
  const lane = async (): Promise<void> => {
    try {
      for (let next; failures.length === 0 && (next = items.next()).done !== true; ) await task(next.value)
    } catch (error) {
      failures.push(error)
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  if (failures.length > 0) throw failures[0]
}
