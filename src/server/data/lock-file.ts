import { closeSync, ftruncateSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { StorageError } from '../../common/errors.js'
import { lockFile } from '../../engine/native.js'
import { readFileIfThere } from './files.js'
import { StartupError } from '../process/startup-error.js'

/**
 * `LOCK` in a data directory: locked by the kernel for as long as its owner lives, with the owner's pid inside for a clear
 * message. On a full disk it may not come to be: that keeps no node from starting and giving space back, and RocksDB and the
 * raft log hold locks beside it.
 */
export class LockFile {
  #fd: number | undefined

  private constructor(fd: number | undefined) { this.#fd = fd }

  /** @throws StartupError('dataDirInUse') */
  static take(folder: string): LockFile {
    const path = join(folder, 'LOCK')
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

  /** Idempotent. */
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
  return new StartupError('dataDirInUse',
    `${folder} is in use by ${owner}. Nodes cannot share a folder: give this node its own --data-dir.`)
}
