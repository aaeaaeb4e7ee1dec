import { SpanIndex, type KeySpan } from '../../../common/cluster/span-index.js'

interface Versioned extends KeySpan {
  readonly version: number
}

/**
 * Tracks the holes of the region tree: ranges that had a region and now have none, each with its last epoch version. A key's version only
 * grows, so this lets PD reject a late heartbeat of a merged region that would otherwise fill a hole left by a later split.
 */
export class RegionHoles {
  readonly #holes = new SpanIndex<Versioned>()

  hasNewerThan(region: Versioned): boolean {
    return this.#holes.overlapping(region).some(hole => hole.version > region.version)
  }

  /** Updates the holes when `region` enters the tree and `dropped` leave it. */
  replace(dropped: readonly Versioned[], region: KeySpan): void {
    for (const { start, end, version } of dropped) this.#holes.put({ start, end, version })
    for (const { start, end, version } of this.#holes.overlapping(region)) {
      this.#holes.remove(start)
      if (start < region.start) this.#holes.put({ start, end: region.start, version })
      if (region.end !== '' && (end === '' || end > region.end)) this.#holes.put({ start: region.end, end, version })
    }
  }
}
