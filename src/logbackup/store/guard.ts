/**
 * Checks, before each write of a store, that the storage is the task's location and that no other cluster writes to it.
 *
 * A copy of all data folders has the same ids, the same task and the same credentials as the original, so nothing inside a cluster can
 * tell that it is a copy. Only the location's checkpoint files can: see the two subclasses. A store reports nothing before its first
 * check, so the PD of a copy cannot catch up with the files unnoticed.
 *
 * A directory can also become another one under the same path, at any moment: when a mount is missing or exchanged, or an older copy
 * is put back. One rule covers that. A file that vouches for others, a `.meta` file or a checkpoint, gets its name only in a directory
 * that has those others, and the check reads the very directory that the write goes to. So no write makes an older copy look current.
 * Such a failure passes once the location is back.
 */
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { LogTask } from '../../wire/log-backup-messages.js'
import type { LogFile, LogLayout, LogReader, StoredCheckpoint } from './log-layouts.js'

/** The log must never be continued by this cluster. */
export class OtherWriterError extends Error {
  override readonly name = 'OtherWriterError'
}

export interface GuardPorts {
  readonly storeId: number
  readonly layout: LogLayout
  /** The path, if the location is a directory. */
  readonly directory: string | undefined
  /** PD's latest description of the task. */
  readonly task: () => LogTask
  /** PD's checkpoint, or before the first the task's start. */
  readonly checkpointTs: () => Ts
  /** Updates both. @returns false if PD did not respond */
  readonly sync: () => Promise<boolean>
  readonly storeIds: () => Promise<readonly number[]>
  readonly reader: LogReader
  /** @param confirm  for a directory: reads the one that the file goes to, and rejects if the write must not take effect */
  readonly write: (file: LogFile, confirm?: (here: LogReader) => Promise<void>) => Promise<void>
}

/** The files that a directory must hold. */
export interface NeededFiles {
  /** These `.meta` files, unless it covers them. */
  readonly heads: readonly string[]
  readonly paths: readonly string[]
}

/** The number of the registry's files that are written at a time. */
const stepLanes = 8
/** The number of files that a check looks for at a time. */
const peekLanes = 64

export const otherWriter = ({ path, checkpointTs }: StoredCheckpoint & Pick<LogFile, 'path'>): OtherWriterError =>
  new OtherWriterError(
    `the location is ahead of this cluster, or has another writer: ${path} has the ` +
      `checkpoint ${checkpointTs}, which this cluster did not write. One of two clusters was started from a copy of ` +
      "the other's data folders. The log stays restorable. Run `karst backup stop` here, and start a new log: in another " +
      'location, unless the other cluster is gone for good',
  )

/** A reader that collects why files could not be read. Such a file may exist, so it does not show that the location is lost. */
export const noting = ({ read, peek }: LogReader, unreadable: Error[]): LogReader => ({
  read: path => read(path, error => unreadable.push(error)),
  peek: path => peek(path, error => unreadable.push(error)),
})

/** Its writes reject with OtherWriterError, or with an error that may pass. */
export abstract class Guard {
  /** The newest checkpoint that was in the location at the first check, or that this run has written. */
  storedTs = tsZero
  /** The `registryTs` of the last checkpoint that this run has written. */
  storedRegistryTs: Ts | undefined
  /** This store's last `.meta` file. */
  protected head: string
  /** The files of the registry that a failed attempt has written. Without them, a long backlog would need one attempt without a failure. */
  protected readonly writtenSteps = new Set<string>()

  constructor(protected readonly ports: GuardPorts) {
    this.head = ports.layout.head
  }

  abstract get hasPassed(): boolean

  /** Whether the checkpoint should be written now. @param wantedTs  a caller waits for the location to reach it */
  abstract isDue(task: LogTask, wantedTs: Ts): boolean

  /** Copies PD's checkpoint to the location. */
  abstract writeCheckpoint(task: LogTask): Promise<void>

  protected abstract check(needed: Partial<NeededFiles>, reader?: LogReader): Promise<void>

  /** Writes the files of a flush, or only checks if there are none. */
  async writeFlush(files: readonly LogFile[]): Promise<void> {
    const { layout, write } = this.ports
    await this.check({})
    const meta = files.at(-1)
    if (meta === undefined) return
    const data = files.slice(0, -1)
    for (const file of data) await write(file)
    await this.publish(meta, { paths: data.map(({ path }) => path) })
    this.head = layout.head
  }

  /** Writes a file that vouches for the needed ones. The caller has checked before, so that a mount point stays empty. */
  protected publish(file: LogFile, needed: Partial<NeededFiles>): Promise<void> {
    const { directory, write } = this.ports
    return directory === undefined ? write(file) : write(file, here => this.check(needed, here))
  }

  protected async writeSteps(files: readonly LogFile[]): Promise<void> {
    const left = files.filter(({ path }) => !this.writtenSteps.has(path))
    for (let at = 0; at < left.length; at += stepLanes) {
      const batch = left.slice(at, at + stepLanes)
      await Promise.all(batch.map(file => this.ports.write(file)))
      for (const { path } of batch) this.writtenSteps.add(path)
    }
  }

  /** @param found  the directory's checkpoints @returns what it lacks; undefined if nothing, or if the location is no directory */
  protected async missingFile(
    found: readonly StoredCheckpoint[],
    { heads, paths }: NeededFiles,
    reader: LogReader,
  ): Promise<string | undefined> {
    const { layout, directory } = this.ports
    if (directory === undefined) return undefined
    const searches = [
      ...[...new Set(heads)].map(head => () => layout.missingHead(head, found, reader)),
      ...paths.map(path => async () => ((await reader.peek(path)) === undefined ? path : undefined)),
    ]
    for (let at = 0; at < searches.length; at += peekLanes) {
      const results = await Promise.all(searches.slice(at, at + peekLanes).map(search => search()))
      const missing = results.find(path => path !== undefined)
      if (missing !== undefined) return `it has no ${missing}`
    }
    return undefined
  }

  protected notLocation(lack: string): Error {
    return new Error(
      `${this.ports.directory ?? 'the storage'} is not the location of the task: ${lack}. Mount the location or put ` +
        'its files back. If it is lost, stop the task and start a new one',
    )
  }
}
