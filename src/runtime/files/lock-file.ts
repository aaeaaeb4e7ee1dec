import { closeSync, ftruncateSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { StorageError } from '../../common/errors.js'
import { lockFile } from '../../engine/native.js'
import { readFileIfThere } from './files.js'
import { DataDirError, type StartupError } from '../process/startup-error.js'

/**
 * The `LOCK` file of a data directory. The kernel holds the lock while its owner lives, and the file has the owner's pid for
 * error messages. If a full disk prevents creating it, the node still starts so that it can free space. RocksDB and the Raft
 * log have their own locks.
 */
export class LockFile {
  #fd: number | undefined

  private constructor(fd: number | undefined) {
    this.#fd = fd
  }

  /** @throws StartupError('dataDirInUse') */
  static take(folder: string, name = 'LOCK'): LockFile {
    const path = join(folder, name)
    try {
      const fd = lockFile(path)
      if (fd === undefined) throw inUse(folder, path)
      write(fd, `${process.pid}\n`)
      return new LockFile(fd)
    } catch (error) {
      if (error instanceof StorageError && error.code === 'noSpace') return new LockFile(undefined)
      throw error
    }
  }

  /** Releases the lock. Idempotent. */
  release(): void {
    if (this.#fd === undefined) return
    write(this.#fd, '')
    closeSync(this.#fd)
    this.#fd = undefined
  }
}

function write(fd: number, owner: string): void {
  try {
    ftruncateSync(fd)
    writeSync(fd, owner)
  } catch (error) {
    ignore(error, 'the lock counts, not what is written in it')
  }
}

function inUse(folder: string, path: string): StartupError {
  const pid = Number(readFileIfThere(path)?.trim().split(' ')[0])
  const owner = pid > 0 ? `process ${pid}` : 'another process'
  return new DataDirError(
    'dataDirInUse',
    `${folder} is in use by ${owner}.`,
    'Nodes cannot share a folder: give this node its own --data-dir.',
  )
}
