import { execFile } from 'node:child_process'
import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { ignore } from '../../common/assert.js'
import { isCode, removeFile, type DiskSpace } from './files.js'

/** The file is created only if the free space is this many times its size. It is released when less than half its size is free. */
const fitsTimes = 8
export const placeholderName = 'space_placeholder_file'

/**
 * Reserves disk space, like TiKV's `space_placeholder_file`. The file is deleted when the disk is full, so that deletes,
 * compactions and a restart have space. util-linux's `fallocate` creates it, because Node has no such call and writing zeros
 * would be slow. Without that program or file system support, there is no placeholder.
 */
export class Placeholder {
  readonly #path: string
  readonly #bytes: number
  #heldBytes: number
  #isMaking = false
  #isImpossible = false
  /** The file was released. The space that this freed is not for new writes. */
  #isGivenBack = false

  constructor(folder: string, bytes: number) {
    this.#path = join(folder, placeholderName)
    this.#bytes = bytes
    this.#heldBytes = bytesOf(this.#path)
  }

  get isHeld(): boolean {
    return this.#heldBytes > 0
  }

  /**
   * Deletes or creates the placeholder, depending on the free space. Called about once a second, and before anything is opened.
   * @returns the free space, and how much of it is held back
   */
  watch(space: DiskSpace): DiskSpace & { readonly heldBackBytes: number } {
    const { availableBytes } = space
    if (this.#heldBytes > 0 && availableBytes < this.#bytes / 2) {
      this.#remove()
      this.#isGivenBack = true
      this.#heldBytes = 0
    } else if (this.#heldBytes === 0 && availableBytes >= this.#bytes * fitsTimes) {
      this.#isGivenBack = false
      this.#make()
    }
    return { ...space, heldBackBytes: this.#isGivenBack ? this.#bytes : 0 }
  }

  #make(): void {
    if (this.#bytes === 0 || this.#isMaking || this.#isImpossible) return
    // fallocate would follow a link, and karst never creates one.
    if (lstatSync(this.#path, { throwIfNoEntry: false })?.isFile() === false) return
    this.#isMaking = true
    execFile('fallocate', ['-l', String(this.#bytes), this.#path], error => {
      this.#isMaking = false
      this.#heldBytes = error === null ? this.#bytes : 0
      this.#isImpossible = error !== null
      if (error !== null) this.#remove()
    })
  }

  #remove(): void {
    try {
      removeFile(this.#path)
    } catch (error) {
      ignore(error, 'the next write of the Raft log or the engine reports a disk that is read-only or broken')
    }
  }
}

function bytesOf(path: string): number {
  try {
    const stats = lstatSync(path)
    return stats.isFile() ? stats.size : 0
  } catch (error) {
    // Ignore an unusable folder here. The code that opens it reports the problem.
    if (isCode(error, 'ENOENT') || isCode(error, 'ENOTDIR') || isCode(error, 'EACCES')) return 0
    throw error
  }
}
