/**
 * A Map and a Set for short-lived entries, such as the requests in progress.
 *
 * V8 replaces a Map's table after some deletions. The old table keeps its entries and points to the new one. Once one table is in the old
 * generation, every later table and its entries therefore survive all scavenges, until the next full collection. These classes break that
 * chain by moving to a new Map now and then.
 */

/** The entries are copied after this many deletions, plus two for each entry. */
const deletionsMin = 64

/** An iteration skips the entries that are deleted meanwhile. Unlike a Map's, it does not visit those that are added. */
// Hot path: measure changes with bench sql.
export class InFlightMap<Key, Value> {
  #entries = new Map<Key, Value>()
  #deletions = 0

  get size(): number {
    return this.#entries.size
  }
  /** The key that was added first. */
  get oldestKey(): Key | undefined {
    return this.#entries.keys().next().value
  }
  has(key: Key): boolean {
    return this.#entries.has(key)
  }
  get(key: Key): Value | undefined {
    return this.#entries.get(key)
  }
  set(key: Key, value: Value): void {
    this.#entries.set(key, value)
  }

  delete(key: Key): boolean {
    if (!this.#entries.delete(key)) return false
    if (++this.#deletions >= deletionsMin + 2 * this.#entries.size) {
      this.#entries = new Map(this.#entries)
      this.#deletions = 0
    }
    return true
  }

  clear(): void {
    this.#entries = new Map()
  }

  *values(): IterableIterator<Value> {
    for (const key of [...this.#entries.keys()]) if (this.#entries.has(key)) yield this.#entries.get(key)!
  }
}

export class InFlightSet<Item> extends InFlightMap<Item, Item> {
  add(item: Item): void {
    this.set(item, item)
  }
  [Symbol.iterator](): IterableIterator<Item> {
    return this.values()
  }
}
