const marginMsMin = 20
const marginMsMax = 500

/**
 * How long stores take to respond to the requests that decide a client's commits.
 *
 * Such a request that is sent just before its deadline turns a timeout, after which nothing was written, into an unknown outcome. What
 * "just before" means depends on the distance and the disks, so it is measured.
 */
export class ResponseTime {
  #ms: number | undefined

  observe(ms: number): void {
    this.#ms = this.#ms === undefined ? ms : this.#ms + (ms - this.#ms) / 4
  }

  /** The least time that must be left to send a request. It is at most a quarter of the call's limit, so a short limit still works. */
  marginMs(limitMs: number): number {
    return Math.min(Math.max(marginMsMin, 2 * (this.#ms ?? 0)), marginMsMax, limitMs / 4)
  }
}
