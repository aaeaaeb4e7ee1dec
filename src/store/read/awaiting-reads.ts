import type { LogIndex } from '../../common/ids.js'

interface AwaitingRead {
  readonly index: LogIndex
  readonly sinceMs: number
  readonly resume: (isVisible: boolean) => void
}

/** Reads of one replica that wait for entries which a leader has already. */
export class AwaitingReads {
  #reads: AwaitingRead[] = []

  get isEmpty(): boolean { return this.#reads.length === 0 }
  add(read: AwaitingRead): void { this.#reads.push(read) }

  /** @returns those that need wait no longer */
  ready(visible: LogIndex): readonly AwaitingRead[] { return this.#take(read => read.index <= visible) }

  /** @returns all, or those that wait since before */
  drop(sinceBeforeMs = Infinity): readonly AwaitingRead[] { return this.#take(read => read.sinceMs < sinceBeforeMs) }

  #take(isTaken: (read: AwaitingRead) => boolean): readonly AwaitingRead[] {
    if (this.#reads.length === 0) return this.#reads
    const taken = this.#reads.filter(isTaken)
    if (taken.length > 0) this.#reads = this.#reads.filter(read => !isTaken(read))
    return taken
  }
}
