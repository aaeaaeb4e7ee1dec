/**
 * Returns a store's unused memory to the kernel.
 *
 * Neither V8 nor glibc does that by itself. V8 frees dead buffers only in a collection, which an idle process does not need, and it does
 * not know how much the addon holds. glibc returns only the free end of an arena. So the store trims malloc's arenas regularly, which is
 * cheap, and collects garbage in two cases: when it has become idle, and when it approaches its memory limit. A collection pauses the
 * event loop and may discard optimized code, so short gaps in the load do not count as idle, and collections near the limit are paced.
 */

export interface ReleasePort {
  nowMs(): number
  residentBytes(): number
  /** The memory of the JavaScript heap and of its buffers, live or dead. */
  heapBytes(): number
  /** The event loop's utilization since the last call, from 0 to 1. */
  utilization(): number
  /** Runs a full garbage collection. */
  collect(): void
  trim(): void
}

/** The period in which `check` must be called. A store can allocate some hundred MiB in a second. */
export const releaseCheckMs = 250
/** From this part of the limit on, the store releases what it can. */
const highShare = 3 / 4
const idleUtilizationMax = 0.1
const idleIntervalsMin = 3
/** A heap that has grown by less is not worth a collection. */
const grownBytesMin = 16 << 20
/** Near the limit, the pause after a collection is this many times as long as the collection. */
const pauseFactor = 20
/** Near the limit, the store also trims this often when it has no garbage to collect. */
const highTrimMs = 1_000

export class MemoryRelease {
  readonly #port: ReleasePort
  readonly #highBytes: number
  readonly #intervalMs: number
  #intervalEndMs: number
  #idleIntervals = 0
  /** The heap's smallest size since the last collection of an idle store, and since the last collection of any kind. */
  #idleBytes: number
  #collectedBytes: number
  #collectFromMs = 0
  #trimmedAtMs = -Infinity
  #isTrimDue = false

  constructor(port: ReleasePort, limitBytes: number, intervalMs: number) {
    this.#port = port
    this.#highBytes = highShare * limitBytes
    this.#intervalMs = intervalMs
    this.#intervalEndMs = port.nowMs() + intervalMs
    this.#idleBytes = this.#collectedBytes = port.heapBytes()
  }

  check(): void {
    const port = this.#port
    const nowMs = port.nowMs()
    const isIntervalOver = nowMs >= this.#intervalEndMs
    const isHigh = port.residentBytes() > this.#highBytes
    if (isIntervalOver || this.#isTrimDue || (isHigh && nowMs >= this.#trimmedAtMs + highTrimMs)) {
      this.#isTrimDue = false
      this.#trimmedAtMs = nowMs
      port.trim()
    }
    if (!isIntervalOver && !isHigh) return
    const heapBytes = port.heapBytes()
    this.#idleBytes = Math.min(this.#idleBytes, heapBytes)
    this.#collectedBytes = Math.min(this.#collectedBytes, heapBytes)
    if (isIntervalOver) {
      this.#intervalEndMs = nowMs + this.#intervalMs
      this.#idleIntervals = port.utilization() > idleUtilizationMax ? 0 : this.#idleIntervals + 1
    }
    if (isIntervalOver && this.#idleIntervals >= idleIntervalsMin && heapBytes > this.#idleBytes + grownBytesMin) {
      this.#idleBytes = this.#collect()
    } else if (isHigh && nowMs >= this.#collectFromMs && heapBytes > this.#collectedBytes + grownBytesMin) {
      this.#collect()
    }
  }

  /** @returns the heap's size afterwards */
  #collect(): number {
    const port = this.#port
    const startMs = port.nowMs()
    port.collect()
    const endMs = port.nowMs()
    this.#collectFromMs = endMs + pauseFactor * (endMs - startMs)
    // V8 frees the buffers on another thread, so the trim waits for the next check.
    this.#isTrimDue = true
    return (this.#collectedBytes = port.heapBytes())
  }
}
