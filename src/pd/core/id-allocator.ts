import { assert } from '../../common/assert.js'

/**
 * Allocates ids from windows that committed commands have granted to this member permanently. No id is issued twice, no matter which member
 * leads and whatever crashes, because the rest of a lost window is never used.
 */
export class IdAllocator {
  #next = 0
  #end = 0
  #isRequested = false

  constructor(readonly windowIds: number) {
    assert(windowIds > 0, 'the id window must not be empty')
  }

  get remaining(): number {
    return this.#end - this.#next
  }

  /** @returns the first of `count` consecutive ids, or undefined if a new window is needed first */
  take(count: number): number | undefined {
    assert(Number.isSafeInteger(count) && count > 0, 'count of ids must be positive')
    if (this.remaining < count) return undefined
    const first = this.#next
    this.#next += count
    return first
  }

  /**
   * How many ids to request now; undefined if there are enough or a request is in progress.
   * @param wanted the number of ids that callers are waiting for
   */
  windowToRequest(wanted: number): number | undefined {
    if (this.#isRequested) return undefined
    if (this.remaining >= Math.max(wanted, Math.ceil(this.windowIds / 2))) return undefined
    this.#isRequested = true
    return Math.max(this.windowIds, wanted)
  }

  /** Adds the window [first, first + count). It replaces the current one unless it is contiguous with it. */
  granted(first: number, count: number): void {
    this.#isRequested = false
    if (first !== this.#end) this.#next = first
    this.#end = first + count
  }

  failed(): void {
    this.#isRequested = false
  }
}
