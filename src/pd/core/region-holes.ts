import { RegionIndex } from './region-index.js'
import type { KeySpan } from './region-index.js'

interface Versioned extends KeySpan { readonly version: number }

/**
 * Ranges that have had a region in the tree and have none now, each with the version that it had last. The version of a key only grows,
 * so a late report cannot bring a region that was merged away back into the hole that a later split has left.
 */
export class RegionHoles {
  readonly #holes = new RegionIndex<Versioned>()

  hasNewerThan(region: Versioned): boolean { return this.#holes.overlapping(region).some(hole => hole.version > region.version) }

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
