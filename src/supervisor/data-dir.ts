/** One data directory of a node. Its disk may fail or hang at any time, so it is accessed asynchronously and with a time limit. */
import { constants } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../common/assert.js'
import { unusableFolder } from '../runtime/files/data-folder.js'
import { fileMode, tighten } from '../runtime/files/private-files.js'
import { isCode } from '../runtime/files/files.js'
import { LockFile } from '../runtime/files/lock-file.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { DiskIo } from './disk-io.js'
import { parseRecord, recordFile, recordText, type RecordCopy } from './record.js'

/** The name of a node's lock file. It differs from `LOCK`, which belongs to a store that was adopted in place. */
const lockName = 'NODE.lock'
/** The operator creates this file to confirm that an empty directory at a known path is a new disk, and not a bare mount point. */
export const newDiskFile = 'NODE.new'
const responseMsDefault = 15_000
/** A disk with less free space counts as full. */
const freeBytesMin = 1 << 20
const { O_CREAT, O_NOFOLLOW, O_RDWR } = constants

const isFullError = (error: unknown): boolean => isCode(error, 'ENOSPC') || isCode(error, 'EDQUOT')

export class DataDir {
  readonly #io: DiskIo
  readonly #responseMsMax: number
  #lock: LockFile | undefined
  realPath: string
  /** The directory's id, while the node holds its lock. */
  disk: string | undefined
  /** The copy of the record that was last read or written here. */
  copy: RecordCopy | undefined
  /** Why the directory cannot be used. */
  failure: StartupError | undefined
  /** The stores of a full disk still run, because they can free space. */
  isFull = false
  /** True while an operation is past its time limit. It holds a thread, so no other is started. */
  isHung = false
  /** True from the claim of a directory without a record until it has one. */
  isUnwritten = false

  constructor(
    readonly path: string,
    io: DiskIo,
    responseMsMax = responseMsDefault,
  ) {
    this.#io = io
    this.realPath = path
    this.#responseMsMax = responseMsMax
  }

  /** What is wrong with the directory; '' if nothing is. */
  get problem(): string {
    return this.failure?.message ?? (this.isFull ? `the disk of ${this.path} is full` : '')
  }

  /** Reads the record, and checks that the disk takes writes. It releases a directory that has failed, so that it can be unmounted. */
  async inspect(): Promise<void> {
    const file = join(this.path, recordFile)
    try {
      await this.#run(async () => {
        this.copy = undefined
        this.isFull = false
        try {
          this.realPath = await this.#io.call('realpath', this.path)
          this.copy = parseRecord(await this.#io.call('readFile', file, 'utf8'), file)
        } catch (error) {
          if (isCode(error, 'ENOENT')) return
          throw error
        }
        const { blocks, bavail, bsize } = await this.#io.call('statfs', this.path)
        this.isFull = blocks > 0 && bavail * bsize < freeBytesMin
        await this.#touchLock()
      })
      this.failure = undefined
    } catch (error) {
      this.#fail(error)
    }
    if (this.isHung) return
    if (this.failure !== undefined || (!this.isUnwritten && this.copy?.disk !== this.disk)) this.release()
  }

  /** A write that needs no space. */
  async #touchLock(): Promise<void> {
    const fd = await this.#io.call('open', join(this.path, lockName), O_RDWR | O_CREAT | O_NOFOLLOW, fileMode)
    try {
      await this.#io.call('futimes', fd, new Date(), new Date()).catch((error: unknown) => {
        if (!isCode(error, 'EPERM')) throw error
        ignore(error, 'only the owner of a file may set its times')
      })
      await this.#io.call('fsync', fd)
    } finally {
      await this.#io.call('close', fd)
    }
  }

  async #writeAndSync(path: string, flags: string, text?: string): Promise<void> {
    const fd = await this.#io.call('open', path, flags, fileMode)
    try {
      if (text !== undefined) await this.#io.call('writeFile', fd, text)
      await this.#io.call('fsync', fd)
    } finally {
      await this.#io.call('close', fd)
    }
  }

  /** Takes the directory's lock. Call it only right after the disk has responded. @throws StartupError */
  claim(disk: string): void {
    try {
      this.#lock = LockFile.take(this.path, lockName)
    } catch (error) {
      throw unusableFolder(this.path, error)
    }
    // Each store tightens its own folder.
    for (const name of ['', lockName, recordFile]) tighten(join(this.path, name))
    this.disk = disk
    this.isUnwritten = this.copy === undefined
  }

  /** Replaces the record atomically and durably. @returns false if that failed, and `problem` then says why */
  async write(copy: RecordCopy): Promise<boolean> {
    const file = join(this.path, recordFile)
    const temporary = `${file}.new`
    try {
      await this.#run(async () => {
        // If the record has vanished, the disk is not mounted. Do not write into the empty mount point.
        if (!this.isUnwritten) await this.#io.call('stat', file)
        await this.#io.call('rm', temporary, { force: true })
        await this.#writeAndSync(temporary, 'wx', recordText(copy))
        await this.#io.call('rename', temporary, file)
        await this.#io.call('rm', join(this.path, newDiskFile), { force: true })
        await this.#writeAndSync(this.path, 'r')
      })
    } catch (error) {
      this.#fail(error)
      return false
    }
    this.copy = copy
    this.isUnwritten = false
    return true
  }

  release(): void {
    // Releasing writes to the lock file. The kernel releases the lock of a hung disk when the process exits.
    if (this.isHung) return
    try {
      this.#lock?.release()
    } catch (error) {
      ignore(error, 'a descriptor is closed even if its disk reports an error')
    }
    this.#lock = this.disk = undefined
  }

  close(): void {
    this.release()
    this.#io.close()
  }

  #fail(error: unknown): void {
    if (isFullError(error)) this.isFull = true
    this.failure = isFullError(error) ? undefined : unusableFolder(this.path, error)
  }

  async #run(operation: () => Promise<void>): Promise<void> {
    const hung = new StartupError(
      'dataDirDamaged',
      `the disk of ${this.path} has not responded for over ${this.#responseMsMax / 1_000} s`,
    )
    if (this.isHung) throw hung
    await new Promise<void>((resolve, reject) => {
      const timer = setTimeout(() => {
        this.isHung = true
        reject(hung)
      }, this.#responseMsMax)
      operation()
        .finally(() => {
          clearTimeout(timer)
          this.isHung = false
        })
        .then(resolve, reject)
    })
  }
}
