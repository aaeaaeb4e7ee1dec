/**
 * Where a watch holds changes: in a feed, until all regions have caught up; in its queue at a shared feed; or in the batch that it is
 * delivering.
 */
type Part = 'feed' | 'queue' | 'batch'

/** Reports what one watch buffers to a program that limits the memory of all its watches. */
export class WatchMeter {
  readonly #bytes: Record<Part, number> = { feed: 0, queue: 0, batch: 0 }

  /**
   * @param onHeld  gets the total whenever it changes, and throws to refuse it
   * @param end  ends the watch with that error
   */
  constructor(
    readonly onHeld: (bytes: number) => void,
    readonly end: (reason: Error) => void,
  ) {}

  /** @returns false if the watch has ended because of it, so that the new bytes must be dropped */
  set(part: Part, bytes: number): boolean {
    if (this.#bytes[part] === bytes) return true
    this.#bytes[part] = bytes
    const { feed, queue, batch } = this.#bytes
    try {
      this.onHeld(feed + queue + batch)
      return true
    } catch (error) {
      this.end(error as Error)
      return false
    }
  }
}
