import type { RegionId } from '../common/ids.js'
import type { RegionObserver } from '../store/api.js'

/** The range deletes of one region during one leadership. */
interface Deletes {
  begun: number
  /** The deletes that are proposed and may not be visible yet. */
  running: number
}

/**
 * Orders commands against range deletes, which read no rows and take no latches. A command that read rows before they were
 * deleted must not be written, because its commit record could point to a deleted value.
 */
export class RangeDeletes implements RegionObserver {
  readonly #regions = new Map<RegionId, Deletes>()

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
    return () => { deletes.running-- }
  }

  /** The counts can be dropped, because the next leadership begins only when all earlier proposals are visible. */
  onFollowing(regionId: RegionId): void { this.#regions.delete(regionId) }
}
