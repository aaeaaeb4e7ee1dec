const timerMsMax = 2 ** 31 - 1
/**
 * Socket buffers and proxies accept about this much of an upload before the server reads it, and show no progress while
 * they drain.
 */
const bufferedBytesMax = 8 << 20
const drainBytesPerMs = 64

/** The extra time that the buffered end of an upload may take to reach the server. */
export const drainMsOf = (bytes: number, limitMs: number): number =>
  Math.min(Math.min(bytes, bufferedBytesMax) / drainBytesPerMs, 2 * limitMs)

/**
 * The time limit of a request with all its attempts. An attempt is never ended while it transfers bytes. Failed
 * attempts are repeated until `limitMs` after the last time that one of them got further than all before it.
 */
export class TransferLimit {
  readonly #limitMs: number
  readonly #expire: () => void
  #timer: NodeJS.Timeout | undefined
  #furthest = 0
  #advancedAtMs = performance.now()
  #isClosed = false

  constructor(limitMs: number, expire: () => void) {
    this.#limitMs = limitMs
    this.#expire = expire
    this.#expireIn(limitMs)
  }

  /** Records that the current attempt has transferred `position` bytes. */
  moved(position: number, direction: 'upload' | 'download'): void {
    if (position > this.#furthest) {
      this.#furthest = position
      this.#advancedAtMs = performance.now()
    }
    this.#expireIn(this.#limitMs + (direction === 'upload' ? drainMsOf(position, this.#limitMs) : 0))
  }

  /** Records that the current attempt has failed. */
  failed(): void {
    this.#expireIn(Math.max(0, this.#advancedAtMs + this.#limitMs - performance.now()))
  }

  close(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }

  #expireIn(ms: number): void {
    clearTimeout(this.#timer)
    if (!this.#isClosed) this.#timer = setTimeout(this.#expire, Math.min(ms, timerMsMax))
  }
}
