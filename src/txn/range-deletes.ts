import type { ServerError } from '../common/errors.js'
import { type KeyRange, afterKey, overlaps } from '../common/keys/key-range.js'
import type { RegionId, Ts } from '../common/ids.js'
import { sealHoldMsMax, sealSilenceMsMax } from '../meta/files/range-seals.js'
import type { KeyRead } from '../mvcc/prefetch.js'
import type { RegionObserver } from '../store/api.js'

export const notSealed: ServerError = {
  kind: 'OtherFailure',
  reason:
    `the destruction has ended, has taken longer than its timeout or ${sealHoldMsMax} ms, ` +
    `or has not reached this store for ${sealSilenceMsMax} ms: repeat it`,
}

/** The range deletes of one region during one leadership. */
interface Deletes {
  begun: number
  /** The deletes that are proposed and may not be visible yet. */
  running: number
}

/** Keeps transactional commands out of a region during an ingest, in the way that a range delete does. */
export interface RegionBar {
  /** Whether a range delete has begun, or the leadership has ended, since the ingest began to block commands. */
  isDisturbed(): boolean
  lift(): void
}

/**
 * Orders commands against range deletes, which read no rows and take no latches. A command that read rows before they were
 * deleted must not be written, because its commit record could point to a deleted value.
 */
export class RangeDeletes implements RegionObserver {
  readonly #regions = new Map<RegionId, Deletes>()
  /** The ranges that wait to be destroyed. The waiting requests bound them. */
  readonly #fences = new Set<{ readonly span: KeyRange; readonly ts: Ts }>()

  /** Keeps transactions that start after `ts` from locking keys of the range. Older ones can finish. @returns a function that ends it */
  fence(span: KeyRange, ts: Ts): () => void {
    const fence = { span, ts }
    this.#fences.add(fence)
    return () => void this.#fences.delete(fence)
  }

  /** @param startTs  undefined for a command that takes no locks */
  isFenced(startTs: Ts | undefined, reads: readonly KeyRead[]): boolean {
    if (this.#fences.size === 0 || startTs === undefined) return false
    const keys = reads.map(({ engineKey: start }) => ({ start, end: afterKey(start) }))
    return [...this.#fences].some(({ span, ts }) => startTs > ts && keys.some(key => overlaps(key, span)))
  }

  /** @returns the number of range deletes so far, to compare before a write; undefined while one is in progress */
  count(regionId: RegionId): number | undefined {
    const deletes = this.#regions.get(regionId)
    if (deletes === undefined) return 0
    return deletes.running > 0 ? undefined : deletes.begun
  }

  /** Registers a range delete. @returns a function to call when it has ended */
  begin(regionId: RegionId): () => void {
    const deletes = this.#regions.get(regionId) ?? { begun: 0, running: 0 }
    this.#regions.set(regionId, deletes)
    deletes.begun++
    deletes.running++
    return () => {
      deletes.running--
    }
  }

  /** @returns undefined while a range delete is in progress */
  bar(regionId: RegionId): RegionBar | undefined {
    if (this.count(regionId) === undefined) return undefined
    const lift = this.begin(regionId)
    const deletes = this.#regions.get(regionId)!
    const { begun } = deletes
    return { lift, isDisturbed: () => this.#regions.get(regionId) !== deletes || deletes.begun !== begun }
  }

  /** Drops the region's range delete counts. That is safe: the next leadership begins only when all earlier proposals are visible. */
  onFollowing(regionId: RegionId): void {
    this.#regions.delete(regionId)
  }
}
