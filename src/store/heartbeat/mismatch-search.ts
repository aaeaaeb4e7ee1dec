/** The regions that are resent after each digest that does not match. */
export const resentPerMismatch = 128

/**
 * Chooses the regions to resend when PD's digest differs from the store's. Most mismatches pass by themselves, as when a region's new
 * leader has yet to report, and the others mostly concern recent changes. So the store resends a few regions at a time, each time with a
 * new digest, and stops when that matches. Resending all at once would delay the reports of changes, and so make the digests of other
 * stores differ.
 */
export class MismatchSearch<T> {
  readonly #leaders: () => readonly T[]
  /** The regions that the current search has not resent yet. */
  #left: Set<T> | undefined

  /** @param leaders  lists the regions that the store leads, the most recently reported first */
  constructor(leaders: () => readonly T[]) {
    this.#leaders = leaders
  }

  /** @returns the regions to resend now. With none the search ends, and the next periodic report may begin another. */
  onDigest(isKnown: boolean): readonly T[] {
    const batch: T[] = []
    const left = isKnown ? new Set<T>() : (this.#left ?? new Set(this.#leaders()))
    for (const region of left) {
      left.delete(region)
      if (batch.push(region) === resentPerMismatch) break
    }
    this.#left = batch.length > 0 ? left : undefined
    return batch
  }

  /** A new PD leader may lack what was resent so far. That follows the rest, so that frequent changes of leader starve no region. */
  onNewLeader(): void {
    if (this.#left !== undefined) this.#left = new Set([...this.#left, ...this.#leaders()])
  }
}
