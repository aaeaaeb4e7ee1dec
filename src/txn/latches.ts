import { InFlightMap } from '../common/flow/in-flight.js'
import { assert } from '../common/assert.js'
import { hashBytes } from '../common/encoding/bytes.js'

/** A command's claim on its keys, held from before it reads until its changes are visible. */
export interface Latch {
  readonly slots: number[]
  /** The number of slots in which another command is ahead. */
  blockedBy: number
  readonly run: (latch: Latch) => void
}

/**
 * Serializes commands per key, in arrival order (TiKV's latches). A command joins all of its queues at once, so there can be no
 * deadlock. Keys with the same hash share a queue, which is safe and only rarely causes a needless wait.
 */
export class Latches {
  readonly #queues = new InFlightMap<number, Latch[]>()
  readonly #ready: Latch[] = []
  #isRunning = false

  /** The number of slots that are held. */
  get held(): number {
    return this.#queues.size
  }

  /**
   * Acquires the latches of `keys`.
   * @param run  called, now or later, when all are held. It must lead to exactly one `release`.
   * @param isNext  queue directly behind the holder, for a command that has already waited. Ignored for several keys: it could deadlock.
   */
  acquire(keys: readonly Uint8Array[], run: (latch: Latch) => void, isNext = false): void {
    const latch: Latch = { slots: [], blockedBy: 0, run }
    for (const key of keys) {
      const slot = hashBytes(key)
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
      const queue = this.#queues.get(slot)
      // A second release would let two commands work on the key at once.
      assert(queue?.[0] === latch, 'only its holder releases a latch')
      queue.shift()
      const next = queue[0]
      if (next === undefined) this.#queues.delete(slot)
      else if (--next.blockedBy === 0) this.#ready.push(next)
    }
    this.#runReady()
  }

  /** Runs the unblocked commands in a loop. One that finishes at once unblocks the next, and recursion could overflow the stack. */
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
