/** Measures how late a store's ticks are. It needs no timer of its own, and a store without ticks is unmeasured. */
export class LoopMonitor {
  #leastMs = Infinity
  #mostMs = 0

  onTick(delayMs: number): void {
    this.#leastMs = Math.min(this.#leastMs, delayMs)
    this.#mostMs = Math.max(this.#mostMs, delayMs)
  }

  /**
   * The range of the delays since the last call, or 0 to Infinity without ticks. A store rates itself by the least, because a large
   * request or a garbage collection delays only some ticks. It reports the most, so that it gets no leaders if it is nearly as slow.
   */
  poll(): { readonly leastMs: number; readonly mostMs: number } {
    const delays =
      this.#leastMs === Infinity
        ? { leastMs: 0, mostMs: Infinity }
        : { leastMs: Math.round(this.#leastMs), mostMs: Math.round(this.#mostMs) }
    this.#leastMs = Infinity
    this.#mostMs = 0
    return delays
  }
}
