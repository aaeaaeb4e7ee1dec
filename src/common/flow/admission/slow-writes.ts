import type { Clock } from '../../env.js'
import type { RegionId } from '../../ids.js'
import { admissionLimits } from './limits.js'

const { slowWriteMs } = admissionLimits
/** Beyond this number, the regions whose last write was slow are forgotten. */
const slowRegionsMax = 1_024

/**
 * Finds the regions whose writes take long after they have been admitted. A write's handler is only the first part of its work. If a
 * store admitted writes faster than it replicates and applies them, they would queue there without a time limit, and all would be late.
 * A region's writes finish in order, so timing one at a time is enough. Lock requests are not timed: they may wait for other locks.
 */
export class SlowWrites {
  readonly #clock: Clock
  /** When each region's timed write was admitted. */
  readonly #sinceMs = new Map<RegionId, number>()
  /** When a region's last slow write finished. */
  readonly #slowAtMs = new Map<RegionId, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** @returns whether this write is timed. If so, call `end` when it has finished. */
  begin(regionId: RegionId): boolean {
    if (this.#sinceMs.has(regionId)) return false
    this.#sinceMs.set(regionId, this.#clock.monotonicMs())
    return true
  }

  end(regionId: RegionId): void {
    if (this.isSlow(regionId)) {
      if (this.#slowAtMs.size >= slowRegionsMax) this.#slowAtMs.clear()
      this.#slowAtMs.set(regionId, this.#clock.monotonicMs())
    }
    this.#sinceMs.delete(regionId)
  }

  isSlow(regionId: RegionId): boolean {
    const sinceMs = this.#sinceMs.size === 0 ? undefined : this.#sinceMs.get(regionId)
    return sinceMs !== undefined && this.#clock.monotonicMs() - sinceMs > slowWriteMs
  }

  /** Like `isSlow`, but it also holds after a slow write, until the next one could prove slow. */
  hasBeenSlow(regionId: RegionId): boolean {
    const atMs = this.#slowAtMs.size === 0 ? undefined : this.#slowAtMs.get(regionId)
    if (atMs === undefined) return this.isSlow(regionId)
    if (this.#clock.monotonicMs() - atMs <= slowWriteMs) return true
    this.#slowAtMs.delete(regionId)
    return this.isSlow(regionId)
  }
}
