import { assert } from '../../common/assert.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { knob, knobValue, type Knobs } from '../../common/knobs.js'

/** The most regions in one block of the table. A larger block is split in two. */
const blockRegions = knob('store.region-table.block', { usual: 256, least: 2 })

/** A position between regions, before `blocks[block][at]`. After the last region, block = blocks.length. */
interface Place {
  block: number
  at: number
}

/**
 * The regions that this store holds or is about to receive, sorted by start key. They never overlap, so callers must check
 * `overlapping` before adding one. They are stored in sorted blocks of a few hundred: a look-up is O(log n) and a change shifts
 * one block, so a store with a hundred thousand regions recovers quickly.
 */
export class RegionTable {
  /** The regions in key order, in non-empty blocks. */
  readonly #blocks: Region[][] = []
  readonly #byId = new Map<RegionId, Region>()
  readonly #blockMax: number
  #changes = 0

  constructor(knobs?: Knobs) {
    this.#blockMax = knobValue(blockRegions, knobs)
  }

  get size(): number {
    return this.#byId.size
  }

  /** Rises whenever a region is set or deleted. */
  get changes(): number {
    return this.#changes
  }

  get(regionId: RegionId): Region | undefined {
    return this.#byId.get(regionId)
  }

  /** Adds a region, or replaces the one with the same id. */
  set(region: Region): void {
    this.delete(region.regionId)
    assert(
      this.overlapping(region.startKey, region.endKey).length === 0,
      () =>
        `region ${region.regionId} overlaps region ${this.overlapping(region.startKey, region.endKey)[0]?.regionId}`,
    )
    this.#insert(this.#lowerBound(region.startKey), region)
    this.#byId.set(region.regionId, region)
    this.#changes++
  }

  #insert(place: Place, region: Region): void {
    const blocks = this.#blocks
    if (blocks.length === 0) blocks.push([])
    // A region that sorts after all others goes into the last block.
    const index = Math.min(place.block, blocks.length - 1)
    const block = blocks[index]!
    block.splice(place.block === index ? place.at : block.length, 0, region)
    if (block.length > this.#blockMax) blocks.splice(index + 1, 0, block.splice(this.#blockMax >> 1))
  }

  delete(regionId: RegionId): void {
    const known = this.#byId.get(regionId)
    if (known === undefined) return
    this.#byId.delete(regionId)
    this.#changes++
    const place = this.#lowerBound(known.startKey)
    const block = this.#blocks[place.block]!
    block.splice(place.at, 1)
    if (block.length === 0) this.#blocks.splice(place.block, 1)
  }

  /** The region that holds `key`. */
  at(key: Uint8Array): Region | undefined {
    const found = this.overlapping(key, undefined)
    return found[0]
  }

  /** The region that holds the greatest key below `key`. The empty key means the end of the key space. */
  below(key: Uint8Array): Region | undefined {
    const region = this.#before(key.length === 0 ? { block: this.#blocks.length, at: 0 } : this.#lowerBound(key))
    if (region === undefined || region.endKey.length === 0) return region
    return key.length > 0 && compareBytes(key, region.endKey) <= 0 ? region : undefined
  }

  /** The regions that overlap [start, end), in key order. An empty `end` is unbounded, and undefined means only the key `start`. */
  overlapping(start: Uint8Array, end: Uint8Array | undefined): Region[] {
    const found: Region[] = []
    const place = this.#lowerBound(start)
    const before = this.#before(place)
    if (before !== undefined && (before.endKey.length === 0 || compareBytes(before.endKey, start) > 0))
      found.push(before)
    for (let region = this.#at(place); region !== undefined; region = this.#forward(place)) {
      const beyond = end === undefined ? compareBytes(region.startKey, start) > 0 : !isBeforeEnd(region.startKey, end)
      if (beyond) break
      found.push(region)
    }
    return found
  }

  /** Up to `count` contiguous regions to the left of this one, nearest first. That is where a split puts its new regions. */
  leftNeighbours(region: Region, count: number): Region[] {
    const found: Region[] = []
    const place = this.#lowerBound(region.startKey)
    for (let edge = region.startKey; found.length < count;) {
      const left = this.#before(place)
      if (left === undefined || compareBytes(left.endKey, edge) !== 0) break
      found.push(left)
      edge = left.startKey
      this.#backward(place)
    }
    return found
  }

  #at({ block, at }: Place): Region | undefined {
    return this.#blocks[block]?.[at]
  }

  #before({ block, at }: Place): Region | undefined {
    return at > 0 ? this.#blocks[block]![at - 1] : this.#blocks[block - 1]?.at(-1)
  }

  /** Advances `place`. @returns the region at the new position */
  #forward(place: Place): Region | undefined {
    if (++place.at >= this.#blocks[place.block]!.length) {
      place.block++
      place.at = 0
    }
    return this.#at(place)
  }

  #backward(place: Place): void {
    if (place.at === 0) place.at = this.#blocks[--place.block]!.length
    place.at--
  }

  /** The first region whose start key is >= key. */
  #lowerBound(key: Uint8Array): Place {
    const block = firstNotBelow(this.#blocks.length, at => this.#blocks[at]!.at(-1)!.startKey, key)
    const regions = this.#blocks[block]
    return { block, at: regions === undefined ? 0 : firstNotBelow(regions.length, at => regions[at]!.startKey, key) }
  }
}

function firstNotBelow(length: number, keyAt: (at: number) => Uint8Array, key: Uint8Array): number {
  let low = 0
  let high = length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareBytes(keyAt(middle), key) < 0) low = middle + 1
    else high = middle
  }
  return low
}
