/** A follower takes tens of milliseconds to append and sync an entry of this size or more, and its other regions wait meanwhile. */
const frameBytesMin = 1 << 20
const spacingMs = 150
/** A frame waits for at most this share of the time that it has taken so far, so fast links lose nothing. */
const waitShareMax = 1 / 8

/**
 * Keeps a store's large Raft frames from reaching several followers at the same moment. While one follower writes its copy, the small
 * entries of other regions then still find a quorum among the rest.
 */
export class StaggeredEnds {
  #nextAtMs = -Infinity

  /** Called when a frame is nearly sent. @returns how long its end should wait */
  waitMs(frameBytes: number, tookMs: number, nowMs: number): number {
    if (frameBytes < frameBytesMin) return 0
    const dueMs = Math.max(0, this.#nextAtMs - nowMs)
    const waitMs = dueMs <= tookMs * waitShareMax ? dueMs : 0
    this.#nextAtMs = Math.max(this.#nextAtMs, nowMs + waitMs + spacingMs)
    return waitMs
  }
}
