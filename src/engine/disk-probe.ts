import { randomFill } from 'node:crypto'
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'

/** A direct read needs a length and a memory address that are multiples of the disk's block size. */
const blockBytes = 4_096
/** The allocator's own alignment. */
const alignedBytes = 16

/**
 * Reads one block of an engine's folder from the disk itself. It runs on a thread of libuv, so it neither blocks the event loop
 * nor queues behind the engine's read threads. It bypasses the page cache, which would hide a disk that hangs.
 */
export class DiskProbe {
  readonly #file: string
  readonly #buffer = new Uint8Array(2 * blockBytes)
  /**
   * Where an aligned block begins in the buffer. JavaScript cannot see addresses, so the first read tries each offset.
   * `blockBytes`: the file system has no direct reads.
   */
  #offset = 0
  /** The number of file operations that were started, and that number when the latest completed marker was queued. */
  #steps = 0
  #markedSteps = -1
  #isMarkerQueued = false

  constructor(folder: string) {
    this.#file = join(folder, 'CURRENT')
  }

  /** Resolves when the disk has responded, even with an error: the engine's own reads report those. */
  async read(): Promise<void> {
    const isDirect = this.#offset < blockBytes
    try {
      const file = await this.#step(open(this.#file, constants.O_RDONLY | (isDirect ? constants.O_DIRECT : 0)))
      try {
        const read = (): Promise<unknown> => this.#step(file.read(this.#buffer, this.#offset, blockBytes, 0))
        while (this.#offset < blockBytes && (await read().then(() => false, isMisaligned))) this.#offset += alignedBytes
        if (!isDirect) await read()
      } finally {
        await this.#step(file.close())
      }
    } catch (error) {
      if (isMisaligned(error)) this.#offset = blockBytes
    }
  }

  /**
   * Whether a running `read` has waited for the disk since an earlier call. It can also be slow on a good disk: a busy event loop
   * delays each of its steps, and a backup folder that hangs can block all of libuv's threads. So each call queues a marker, a job
   * that needs no disk. The queue is in order, so a step that is still running after a later marker has completed has a thread.
   */
  checkStuck(): boolean {
    const steps = this.#steps
    if (!this.#isMarkerQueued) {
      this.#isMarkerQueued = true
      randomFill(new Uint8Array(1), () => {
        this.#isMarkerQueued = false
        this.#markedSteps = steps
      })
    }
    return this.#markedSteps === steps
  }

  #step<T>(operation: Promise<T>): Promise<T> {
    this.#steps++
    return operation
  }
}

const isMisaligned = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EINVAL'
