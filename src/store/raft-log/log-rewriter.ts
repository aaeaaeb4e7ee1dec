import { isUnreadable } from '../../common/errors.js'
import { logIndex } from '../../common/ids.js'
import type { RegionId } from '../../common/ids.js'
import type { RaftLog } from '../../engine/api.js'
import { stepEntries } from '../../raft/stepped-read.js'
import { storeLimits } from '../config.js'
import type { StoreShared } from '../context/shared.js'
import type { DiskWatch } from '../health/disk-watch.js'

type Shared = Pick<StoreShared, 'env' | 'log' | 'warnUnreadable'>

const stepBytes = 256 << 10
/** What was read ahead counts as cached for this long after the last attempt. */
const readAheadMs = 10_000

/** The entries in [next, end) are still to be read, once `isWritten`. */
interface ReadAhead {
  next: number
  readonly end: number
  isWritten: boolean
  triedAtMs: number
}

export function entriesIn(log: RaftLog, regionId: RegionId): number {
  const known = log.region(regionId)
  return known === undefined ? 0 : known.lastIndex - known.truncatedIndex
}

/**
 * - `unfinished`: the region's entries are not all read yet. Continue in the next slice.
 * - `postponed`: the log's writer is busy with the region. Try again soon.
 * - `noSpace`: the copy does not fit on the disk.
 */
export type RewriteOutcome = 'moved' | 'unfinished' | 'postponed' | 'noSpace' | 'unreadable'

/**
 * Moves a region's log out of the old segments, so that they can be freed. Until then the disk holds it twice, and a write to the Raft
 * log that finds the disk full ends the process.
 *
 * The log reads all of the region's entries in one call. So they are first read ahead, in slices, which loads them into the page cache.
 */
export class LogRewriter {
  readonly #shared: Shared
  readonly #disk: Pick<DiskWatch, 'rewritableBytes'>
  /** The copies that may not have reached the file system yet. */
  #unwrittenBytes = 0
  /** What the disk can still take in this slice. It is measured at the first rewrite. */
  #spaceBytes: number | undefined
  #sliceEndMs = 0
  readonly #readAheads = new Map<RegionId, ReadAhead>()

  constructor(shared: Shared, disk: Pick<DiskWatch, 'rewritableBytes'>) {
    this.#shared = shared
    this.#disk = disk
  }

  /** Call it in each iteration of the event loop, before its first rewrite. */
  beginSlice(): void {
    this.#spaceBytes = undefined
    const nowMs = this.#nowMs
    this.#sliceEndMs = nowMs + storeLimits.logReadMsMax
    for (const [id, { triedAtMs }] of this.#readAheads) if (nowMs - triedAtMs > readAheadMs) this.#readAheads.delete(id)
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  rewrite(regionId: RegionId): RewriteOutcome {
    const { log } = this.#shared
    if (this.#nowMs >= this.#sliceEndMs) return 'unfinished'
    const bytes = log.entryBytes(regionId)
    this.#spaceBytes ??= this.#disk.rewritableBytes() - this.#unwrittenBytes
    if (bytes > this.#spaceBytes) return 'noSpace'
    try {
      if (!this.#readAhead(regionId)) return 'unfinished'
      if (!log.rewrite(regionId)) return 'postponed'
    } catch (error) {
      if (!isUnreadable(error)) throw error
      this.#shared.warnUnreadable(regionId, error)
      return 'unreadable'
    }
    this.#readAheads.delete(regionId)
    this.#spaceBytes -= bytes
    this.#unwrittenBytes += bytes
    log.append(log.batch(), false, () => {
      this.#unwrittenBytes -= bytes
    })
    return 'moved'
  }

  /** @returns whether all entries have been read, or are so few that the rewrite may read them */
  #readAhead(regionId: RegionId): boolean {
    const { log } = this.#shared
    const known = log.region(regionId)
    if (known === undefined) return true
    const ahead = this.#readAheads.get(regionId)
    if (ahead === undefined) {
      const begun = { next: 0, end: log.firstCached(regionId), isWritten: false, triedAtMs: this.#nowMs }
      if (begun.end - known.truncatedIndex - 1 <= stepEntries) return true
      this.#readAheads.set(regionId, begun)
      // Reading an entry that is not written yet would block for as long as the disk hangs.
      log.append(log.batch(), true, () => {
        begun.isWritten = true
      })
      return false
    }
    ahead.triedAtMs = this.#nowMs
    if (!ahead.isWritten) return false
    ahead.next = Math.max(ahead.next, known.truncatedIndex + 1)
    const end = Math.min(ahead.end, known.lastIndex + 1)
    while (ahead.next < end && this.#nowMs < this.#sliceEndMs) {
      const high = logIndex(Math.min(ahead.next + stepEntries, end))
      ahead.next += log.entries(regionId, logIndex(ahead.next), high, stepBytes).length
    }
    return ahead.next >= end
  }
}
