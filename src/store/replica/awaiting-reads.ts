import type { LogIndex } from '../../common/ids.js'

interface AwaitingRead {
  readonly index: LogIndex
  readonly sinceMs: number
  readonly resume: (isVisible: boolean) => void
}

/** Follower reads that wait until their replica has applied their read index. */
export class AwaitingReads {
  #reads: AwaitingRead[] = []

  get isEmpty(): boolean {
    return this.#reads.length === 0
  }
  add(read: AwaitingRead): void {
    this.#reads.push(read)
  }

  /** Removes and returns the reads whose index is visible. */
  ready(visible: LogIndex): readonly AwaitingRead[] {
    return this.#take(read => read.index <= visible)
  }

  /** Removes and returns the reads that have waited since before `sinceBeforeMs`; by default all. */
  drop(sinceBeforeMs = Infinity): readonly AwaitingRead[] {
    return this.#take(read => read.sinceMs < sinceBeforeMs)
  }

  #take(isTaken: (read: AwaitingRead) => boolean): readonly AwaitingRead[] {
    if (this.#reads.length === 0) return this.#reads
    const taken = this.#reads.filter(isTaken)
    if (taken.length > 0) this.#reads = this.#reads.filter(read => !isTaken(read))
    return taken
  }
}
