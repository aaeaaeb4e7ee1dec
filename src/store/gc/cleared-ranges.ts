import { regionsOverlap, type Region } from '../../common/cluster/region.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { dataFamilies, estimateSize } from '../context/region-size.js'
import type { StoreShared } from '../context/shared.js'

/** A range below this fraction of the split size is left to the engine's own compactions. */
const splitShare = 32
/** If dropping files freed most of a range, the rest is compacted only after this many runs: ten minutes by default. */
const restRuns = 60

type Range = Pick<Region, 'startKey' | 'endKey'>

interface Cleared extends Range {
  readonly bytes: number
}

type Shared = Pick<
  StoreShared,
  'applier' | 'config' | 'engine' | 'env' | 'flushes' | 'guarded' | 'peers' | 'pins' | 'table'
>

/**
 * Reclaims the space of ranges that a replica has left or a snapshot replaces. Without new writes, the engine would never compact them.
 *
 *   tombstone is durable ─► drop the files inside the range ─► write the tombstone again ─► compact what is left
 *
 * A drop rewrites nothing. A compaction also rewrites the neighbouring rows on every level, several times the range's size, so it
 * waits if the drop has freed most of the space. These lists do not survive a restart, but the tombstones do: `Engine.reclaim` finds
 * them in the files, along with those of deleted rows that the Reclaimer had counted.
 */
export class ClearedRanges {
  readonly #shared: Shared
  readonly #cleared: Cleared[] = []
  /** Cleared ranges that wait for a flush. One that is cleared again is removed, because the flush may not cover the second delete. */
  readonly #flushing = new Set<Range>()
  readonly #dropping = new Set<Range>()
  #compactions: { readonly range: Range; readonly dueRun: number }[] = []
  #runs = 0

  constructor(shared: Shared) {
    this.#shared = shared
  }

  /** Call it before the range's tombstone is submitted. */
  onClearing(range: Range): void {
    if (this.#dropping.has(range)) return
    for (const one of this.#flushing) if (regionsOverlap(one, range)) this.#flushing.delete(one)
    const { startKey, endKey } = range
    // The estimate may run after the tombstone is written, but it counts deleted rows until a compaction has removed them.
    estimateSize(this.#shared, range, ({ bytes }) => {
      if (bytes >= this.#shared.config.regionSplitBytes / splitShare) this.#cleared.push({ startKey, endKey, bytes })
    })
  }

  /** Whether SST files that overlap the range are being dropped. No replica may be created there meanwhile. */
  isDropping(range: Range): boolean {
    return [...this.#dropping].some(one => regionsOverlap(one, range))
  }

  run(): void {
    const { engine, flushes, config } = this.#shared
    // Tombstones that recovery has replayed are in no file yet.
    if (this.#runs++ === 0 && engine.stats().rangeTombstones > 0) flushes.soon(() => {})
    engine.reclaim?.(restRuns * config.regionHeartbeatMs)
    this.#compactions = this.#compactions.filter(
      ({ range, dueRun }) =>
        dueRun > this.#runs || !dataFamilies.every(cf => engine.compact(cf, range.startKey, range.endKey)),
    )
    const cleared = this.#cleared.splice(0)
    for (const range of cleared) this.#flushing.add(range)
    // A drop is durable at once, so the removal of the replica must be durable first.
    if (cleared.length > 0)
      flushes.soon(() => {
        for (const range of cleared) this.#drop(range)
      })
  }

  #isFree({ startKey: start, endKey: end }: Range): boolean {
    const { table, pins, peers } = this.#shared
    if (table.overlapping(start, end).length > 0 || pins.isHeld({ start, end })) return false
    // A snapshot may extend an existing replica, and the table has its new range only after the installation.
    return ![...peers.values()].some(
      peer => peer.region !== undefined && (peer.isInstalling || peer.node.pendingSnapshotIndex > 0),
    )
  }

  #drop(range: Cleared): void {
    const { engine, applier, env, flushes } = this.#shared
    if (!this.#flushing.delete(range) || !this.#isFree(range))
      return void this.#compactions.push({ range, dueRun: this.#runs })
    this.#dropping.add(range)
    engine.dropFilesLater(range.startKey, range.endKey, error => {
      this.#shared.guarded(() => {
        if (error !== undefined) env.log('warn', 'store.files-not-dropped', { reason: error.message })
        // The tombstone may have been in a dropped file, and the files at the range's edges still hold rows.
        const writer = new BatchWriter()
        applier.deleteRows(writer, range)
        applier.write(writer.finish(), () => {
          flushes.soon(() => {})
        })
        this.#dropping.delete(range)
        estimateSize(this.#shared, range, ({ bytes }) => {
          this.#compactions.push({ range, dueRun: this.#runs + (bytes > range.bytes / 2 ? 0 : restRuns) })
        })
      })
    })
  }
}
