/** A failure within this many stability periods after a recovery is a relapse. It doubles the next wait, up to `waitsMax` periods. */
const relapseWaits = 6
const waitsMax = 8

/** Decides when a node that failed may get leaders back: after it has responded without a gap for a while. Times are monotonic ms. */
export class Stability {
  /** The time from which the node counts as stable; Infinity while it is failing. */
  #stableAtMs = -Infinity
  #waitMs = 0

  constructor(readonly stableMs: number) {}

  get isFailing(): boolean {
    return this.#stableAtMs === Infinity
  }
  isStable(nowMs: number): boolean {
    return nowMs >= this.#stableAtMs
  }

  /** Records a failure. @param firstWaitMs  how long the node must then respond to count as stable, unless the failure is a relapse */
  failed(nowMs: number, firstWaitMs = this.stableMs): void {
    if (this.isStable(nowMs)) {
      const isRelapse = nowMs - this.#stableAtMs < relapseWaits * this.stableMs
      this.#waitMs = isRelapse
        ? Math.min(waitsMax * this.stableMs, Math.max(this.stableMs, 2 * this.#waitMs))
        : firstWaitMs
    }
    this.#stableAtMs = Infinity
  }

  responded(nowMs: number): void {
    if (this.isFailing) this.#stableAtMs = nowMs + this.#waitMs
  }
}
