/** A first-in, first-out queue that holds each item once. Its size is thus limited by the number of possible items. */
export class UniqueQueue<T> {
  readonly #items = new Set<T>()
  /** A new iterator would have to skip all the entries that were deleted before it. */
  #front = this.#items.values()

  get size(): number {
    return this.#items.size
  }

  /** An item that is in the queue already keeps its place. */
  add(item: T): void {
    // An idle iterator keeps every table alive that the set has outgrown.
    if (this.#items.size === 0) this.#front = this.#items.values()
    this.#items.add(item)
  }

  delete(item: T): void {
    this.#items.delete(item)
  }

  /** Sorts the first `count` items by ascending rank, and keeps the order of equal ones. Its cost grows with the whole queue. */
  sortFront(count: number, rankOf: (item: T) => number): void {
    const rest = [...this.#items]
    const front = rest.splice(0, count).sort((left, right) => rankOf(left) - rankOf(right))
    this.#items.clear()
    for (const item of [...front, ...rest]) this.add(item)
  }

  shift(): T | undefined {
    if (this.#items.size === 0) return undefined
    const item = this.#front.next().value
    if (item !== undefined) this.#items.delete(item)
    return item
  }
}
