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
  /** `onTurn` is called once, unless the call is removed first: with true if it may be sent, and with false if it is too late for that. */
  readonly owner: { onTurn(isInTime: boolean): void }
  /** Its neighbours. Only the queue uses them. */
  previous: QueuedCall | undefined
  next: QueuedCall | undefined
}

interface Line {
  first: QueuedCall | undefined
  last: QueuedCall | undefined
  length: number
}

/** Calls by rank, and in arrival order within a rank. The lines are linked lists, because calls expire anywhere in them. */
export class CallQueue {
  readonly #lines = Object.values(Rank).map((): Line => ({ first: undefined, last: undefined, length: 0 }))
  size = 0

  lengthOf(rank: Rank): number {
    return this.#lines[rank]!.length
  }

  firstOf(rank: Rank): QueuedCall | undefined {
    return this.#lines[rank]!.first
  }

  push(call: QueuedCall): void {
    const line = this.#lines[call.rank]!
    call.previous = line.last
    if (line.last === undefined) line.first = call
    else line.last.next = call
    line.last = call
    line.length++
    this.size++
  }

  /** The call must be in the queue. */
  remove(call: QueuedCall): void {
    const { previous, next } = call
    const line = this.#lines[call.rank]!
    if (previous === undefined) line.first = next
    else previous.next = next
    if (next === undefined) line.last = previous
    else next.previous = previous
    call.previous = call.next = undefined
    line.length--
    this.size--
  }
}
