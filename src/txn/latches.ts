/** Commands hold these while they decide and until what they decided is visible. */
export interface Latch {
  readonly slots: number[]
  /** Slots in which somebody is ahead. */
  blockedBy: number
  readonly run: (latch: Latch) => void
}

/**
 * One command at a time works on a key; the others come in the order in which they asked (TiKV's latches). A command stands in all
 * of its queues at once, so there is no circle of waiting. Keys that share a hash share a queue: they wait for nothing,
 * rarely, and are safe.
 */
export class Latches {
  readonly #queues = new Map<number, Latch[]>()
  readonly #ready: Latch[] = []
  #isRunning = false

  /** Slots that somebody holds. */
  get held(): number { return this.#queues.size }

  /**
   * @param run  when all keys are ours: now or later. To be followed by `release`, once.
   * @param isNext  it has waited elsewhere, and comes right behind the holder. With one key only: more could close a circle
   */
  acquire(keys: readonly Uint8Array[], run: (latch: Latch) => void, isNext = false): void {
    const latch: Latch = { slots: [], blockedBy: 0, run }
    for (const key of keys) {
      const slot = hashOf(key)
      const queue = this.#queues.get(slot)
      if (queue?.at(-1) === latch) continue
      latch.slots.push(slot)
      if (queue === undefined) this.#queues.set(slot, [latch])
      else {
        if (isNext && keys.length === 1) queue.splice(1, 0, latch)
        else queue.push(latch)
        latch.blockedBy++
      }
    }
    if (latch.blockedBy > 0) return
    this.#ready.push(latch)
    this.#runReady()
  }

  release(latch: Latch): void {
    for (const slot of latch.slots) {
      const queue = this.#queues.get(slot)!
      queue.shift()
      const next = queue[0]
      if (next === undefined) this.#queues.delete(slot)
      else if (--next.blockedBy === 0) this.#ready.push(next)
    }
    this.#runReady()
  }

  /** A command that is over at once lets the next one in: a loop, for there may be ten thousand. */
  #runReady(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      for (let latch = this.#ready.shift(); latch !== undefined; latch = this.#ready.shift()) latch.run(latch)
    } finally {
      this.#isRunning = false
    }
  }
}

/** FNV-1a */
function hashOf(key: Uint8Array): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key[at]!, 0x01000193)
  return hash
}
