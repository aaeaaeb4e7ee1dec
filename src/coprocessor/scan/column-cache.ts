import { addon } from '../../engine/native.js'
import { usualScanLimits } from './scan-knobs.js'

/** A store's handle of its cache of decoded batches (native/coprocessor/column_cache.h). */
export class ColumnCache {
  #id = 0

  /** @param largeSteps  a batch that took fewer steps to read is cached only next to a larger one */
  constructor(
    readonly bytesMax: number,
    readonly largeSteps = usualScanLimits.largeBatchSteps,
  ) {}

  /** The number by which a worker's scan finds the cache, or 0 if the cache is off. The first call opens it. */
  open(): number {
    return this.bytesMax === 0 ? 0 : (this.#id ||= addon.columnCacheOpen(this.bytesMax, this.largeSteps))
  }

  metrics(): Record<string, number> {
    const counters = this.#id === 0 ? undefined : new DataView(addon.columnCacheFigures(this.#id).slice().buffer)
    return Object.fromEntries(
      ['bytes', 'hits_total', 'misses_total', 'evictions_total'].map((name, at) => [
        `coprocessor_column_cache_${name}`,
        Number(counters?.getBigUint64(8 * at, true) ?? 0),
      ]),
    )
  }

  close(): void {
    if (this.#id !== 0) addon.columnCacheClose(this.#id)
  }
}
