import { isUnreadable } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import type { RaftLog } from '../../engine/api.js'
import type { StoreShared } from '../context/shared.js'
import type { DiskWatch } from '../health/disk-watch.js'

type Shared = Pick<StoreShared, 'log' | 'warnUnreadable'>

export function entriesIn(log: RaftLog, regionId: RegionId): number {
  const known = log.region(regionId)
  return known === undefined ? 0 : known.lastIndex - known.truncatedIndex
}

/**
 * - `postponed`: the log's writer is busy with the region. Try again soon.
 * - `noSpace`: the copy does not fit on the disk.
 */
export type RewriteOutcome = 'moved' | 'postponed' | 'noSpace' | 'unreadable'

/**
 * Moves a region's log out of the old segments, so that they can be freed. Until then the disk holds it twice, and a write to the Raft
 * log that finds the disk full ends the process.
 */
export class LogRewriter {
  readonly #shared: Shared
  readonly #disk: Pick<DiskWatch, 'rewritableBytes'>
  /** The copies that may not have reached the file system yet. */
  #unwrittenBytes = 0
  /** What the disk can still take in this slice. It is measured at the first rewrite. */
  #spaceBytes: number | undefined

  constructor(shared: Shared, disk: Pick<DiskWatch, 'rewritableBytes'>) {
    this.#shared = shared
    this.#disk = disk
  }

  /** Call it in each iteration of the event loop, before its first rewrite. */
  beginSlice(): void {
    this.#spaceBytes = undefined
  }

  rewrite(regionId: RegionId): RewriteOutcome {
    const { log } = this.#shared
    const bytes = log.entryBytes(regionId)
    this.#spaceBytes ??= this.#disk.rewritableBytes() - this.#unwrittenBytes
    if (bytes > this.#spaceBytes) return 'noSpace'
    try {
      if (!log.rewrite(regionId)) return 'postponed'
    } catch (error) {
      if (!isUnreadable(error)) throw error
      this.#shared.warnUnreadable(regionId, error)
      return 'unreadable'
    }
    this.#spaceBytes -= bytes
    this.#unwrittenBytes += bytes
    log.append(log.batch(), false, () => {
      this.#unwrittenBytes -= bytes
    })
    return 'moved'
  }
}
