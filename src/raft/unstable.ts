import { assert } from '../common/assert.js'
import { countWithin } from './message.js'
import type { Entry, RaftSnapshot } from './types.js'

/**
 * The tail of the log, and perhaps a snapshot, that is not yet known to be durable.
 *
 *   storage …… offset-1 | offset …… offsetInProgress-1 | offsetInProgress …… last
 *      durable          |  being written               |  not yet handed out
 *
 * `offset` may lie below storage's last index: then the next write truncates storage first.
 */
export class Unstable {
  snapshot: RaftSnapshot | undefined
  snapshotInProgress = false
  offset: number
  offsetInProgress: number
  /** entries[i] has index offset + i. Never aliased outside: callers get copies of ranges. Never replaced either (drain.ts). */
  readonly #entries: Entry[] = []
  /** Every entry from this index to the end of the log has `tailTerm`, durable or not; 0 if that is not known. */
  tailIndex = 0
  tailTerm = 0

  constructor(offset: number) {
    this.offset = offset
    this.offsetInProgress = offset
  }

  get length(): number {
    return this.#entries.length
  }
  get hasNext(): boolean {
    return this.offset + this.#entries.length > this.offsetInProgress
  }

  /** The first index after a pending snapshot. Without one it is undefined, and storage has the first index. */
  firstIndex(): number | undefined {
    return this.snapshot === undefined ? undefined : this.snapshot.meta.index + 1
  }

  /** The last index of the whole log. That holds without unstable entries too, because storage then ends just before `offset`. */
  get endIndex(): number {
    return this.offset + this.#entries.length - 1
  }

  lastIndex(): number | undefined {
    if (this.#entries.length > 0) return this.endIndex
    return this.snapshot?.meta.index
  }

  term(index: number): number | undefined {
    if (index < this.offset) return this.snapshot?.meta.index === index ? this.snapshot.meta.term : undefined
    return this.#entries[index - this.offset]?.term
  }

  /** The entries whose write has not started. */
  nextEntries(): Entry[] {
    return this.#entries.slice(this.offsetInProgress - this.offset)
  }

  nextSnapshot(): RaftSnapshot | undefined {
    return this.snapshotInProgress ? undefined : this.snapshot
  }

  /** Marks all entries and the snapshot as being written. */
  acceptInProgress(): void {
    this.offsetInProgress = this.offset + this.#entries.length
    if (this.snapshot !== undefined) this.snapshotInProgress = true
  }

  /**
   * Marks entries up to `index` as durable, provided that the entry there still has `term`. Otherwise it was replaced after the
   * write began, and the replacement may not be durable.
   */
  stableTo(index: number, term: number): void {
    if (index < this.offset || this.term(index) !== term) return
    if (index === this.endIndex) this.#entries.length = 0
    else this.#entries.splice(0, index + 1 - this.offset)
    this.offset = index + 1
    this.offsetInProgress = Math.max(this.offsetInProgress, this.offset)
  }

  stableSnapshotTo(index: number): void {
    if (this.snapshot?.meta.index !== index) return
    this.snapshot = undefined
    this.snapshotInProgress = false
  }

  /** Replaces all unstable entries with the snapshot. */
  restore(snapshot: RaftSnapshot): void {
    this.offset = snapshot.meta.index + 1
    this.offsetInProgress = this.offset
    this.#entries.length = 0
    this.tailIndex = this.tailTerm = 0
    this.snapshot = snapshot
    this.snapshotInProgress = false
  }

  /** Appends entries, dropping whatever was at their first index and beyond. */
  truncateAndAppend(entries: readonly Entry[], start = 0): void {
    const from = entries[start]!.index
    assert(from <= this.offset + this.#entries.length, 'hole in the unstable log')
    const last = entries[entries.length - 1]!
    if (last.term !== this.tailTerm || from <= this.tailIndex) {
      this.tailIndex = last.index
      this.tailTerm = last.term
    }
    const kept = Math.max(0, from - this.offset)
    if (kept < this.#entries.length) this.#entries.length = kept
    this.offset = Math.min(this.offset, from)
    this.offsetInProgress = Math.min(this.offsetInProgress, from)
    for (let i = start; i < entries.length; i++) this.#entries.push(entries[i]!)
  }

  /** The entries in [low, high) that fit into bytesMax; at least one. The whole range must be unstable. */
  slice(low: number, high: number, bytesMax: number): Entry[] {
    const from = low - this.offset
    const to = high - this.offset
    assert(from >= 0 && from <= to && to <= this.#entries.length, 'range outside of the unstable log')
    return this.#entries.slice(from, from + countWithin(this.#entries, from, to, bytesMax))
  }
}
