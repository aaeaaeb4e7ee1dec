import { Rank } from '../progress.js'

/** A call that waits for a place in a window. */
export interface QueuedCall {
  readonly rank: Rank
  /** The time limit that the caller set. */
  readonly limitMs: number
  readonly deadlineMs: number
  readonly writes: boolean
  /** Its position among the requests of a transaction, scan or batch. */
  readonly stage: 'only' | 'first' | 'later'
  /** Called once, unless the call is removed first: with true if it may be sent, and with false if it is too late for that. */
  readonly resume: (isInTime: boolean) => void
}

export interface QueueEntry {
  readonly call: QueuedCall
  previous: QueueEntry | undefined
  next: QueueEntry | undefined
}

interface Line {
  first: QueueEntry | undefined
  last: QueueEntry | undefined
  length: number
}

/** Calls by rank, and in arrival order within a rank. The lines are linked lists, because calls expire anywhere in them. */
export class CallQueue {
  readonly #lines = Object.values(Rank).map((): Line => ({ first: undefined, last: undefined, length: 0 }))
  size = 0

  lengthOf(rank: Rank): number {
    return this.#lines[rank]!.length
  }

  firstOf(rank: Rank): QueueEntry | undefined {
    return this.#lines[rank]!.first
  }

  push(call: QueuedCall): QueueEntry {
    const line = this.#lines[call.rank]!
    const entry: QueueEntry = { call, previous: line.last, next: undefined }
    if (line.last === undefined) line.first = entry
    else line.last.next = entry
    line.last = entry
    line.length++
    this.size++
    return entry
  }

  /** The entry must be in the queue. */
  remove(entry: QueueEntry): void {
    const { previous, next } = entry
    const line = this.#lines[entry.call.rank]!
    if (previous === undefined) line.first = next
    else previous.next = next
    if (next === undefined) line.last = previous
    else next.previous = previous
    entry.previous = entry.next = undefined
    line.length--
    this.size--
  }
}
