import { addon } from '../../engine/native.js'

/** Tells a worker's scan which cache to use, and which state of the region its snapshot has. */
export interface CachedRegion {
  readonly cache: number
  readonly regionId: number
  readonly index: number
}

/** A store's handle of its cache of decoded batches (native/coprocessor/column_cache.h). */
export class ColumnCache {
  /** The handle of the native cache; 0 until the first scan opens it. */
  #id = 0

  constructor(readonly bytesMax: number) {}

  /** @param index  the region's applied index */
  of(regionId: number, index: number): CachedRegion | undefined {
    return this.bytesMax === 0
      ? undefined
      : { cache: (this.#id ||= addon.columnCacheOpen(this.bytesMax)), regionId, index }
  }

  metrics(): Record<string, number> {
    const counters = new DataView(addon.columnCacheFigures(this.#id).slice().buffer)
    return Object.fromEntries(
      ['bytes', 'hits_total', 'misses_total', 'evictions_total'].map((name, at) => [
        `coprocessor_column_cache_${name}`,
        Number(counters.getBigUint64(8 * at, true)),
      ]),
    )
  }

  close(): void {
    addon.columnCacheClose(this.#id)
  }
}
