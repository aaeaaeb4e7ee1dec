import { regionsOverlap } from '../../common/region.js'
import type { Region } from '../../common/region.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { StoreShared } from '../shared.js'
import { dataFamilies } from '../split/region-size.js'

/** A range below this fraction of the split size is left to the engine's own compactions. */
const splitShare = 32
/** The runs for which the compaction of a small remainder is put off: ten minutes by default. */
const restRuns = 60

type Range = Pick<Region, 'startKey' | 'endKey'>

interface Cleared extends Range { readonly bytes: number }

/**
 * Reclaims the space of ranges that a replica has left or a snapshot replaces. Without new writes, the engine would never compact them.
 *
 *   tombstone is durable ─► drop the files inside the range ─► write the tombstone again ─► compact what is left
 *
 * Dropping files costs no I/O. A compaction also rewrites the neighbouring rows on every level, several times the range's size, so it
 * waits if the drop has freed most of the space. Nothing here survives a restart.
 */
export class ClearedRanges {
  readonly #shared: StoreShared
  readonly #cleared: Cleared[] = []
  readonly #dropping = new Set<Range>()
  #compactions: { readonly range: Range; readonly dueRun: number }[] = []
  #runs = 0

  constructor(shared: StoreShared) { this.#shared = shared }

  /** Call it before the range's tombstone is submitted. */
  onClearing(range: Range): void {
    if (this.#dropping.has(range)) return
    const bytes = this.#bytesOf(range)
    if (bytes >= this.#shared.config.regionSplitBytes / splitShare) this.#cleared.push({ startKey: range.startKey, endKey: range.endKey, bytes })
  }

  /** While this is true, no replica may be created in the range. */
  isDropping(range: Range): boolean { return [...this.#dropping].some(one => regionsOverlap(one, range)) }

  run(): void {
    const { engine, flushes } = this.#shared
    this.#runs++
    this.#compactions = this.#compactions.filter(({ range, dueRun }) =>
      dueRun > this.#runs || !dataFamilies.every(cf => engine.compact(cf, range.startKey, range.endKey)))
    const cleared = this.#cleared.splice(0)
    // A drop is durable at once, so the removal of the replica must be durable first.
    if (cleared.length > 0) flushes.soon(() => { for (const range of cleared) this.#drop(range) })
  }

  #bytesOf({ startKey, endKey }: Range): number {
    return dataFamilies.reduce<number>((sum, cf) => sum + this.#shared.engine.approximateBytes(cf, startKey, endKey), 0)
  }

  #isFree(range: Range): boolean {
    const { table, pins, peers } = this.#shared
    if (table.overlapping(range.startKey, range.endKey).length > 0 || pins.isHeld({ start: range.startKey, end: range.endKey })) return false
    // A snapshot may extend an existing replica, and the table has its new range only after the installation.
    return ![...peers.values()].some(peer => peer.region !== undefined && (peer.isInstalling || peer.node.pendingSnapshotIndex > 0))
  }

  #drop(range: Cleared): void {
    const { engine, applier, env } = this.#shared
    if (!this.#isFree(range)) return void this.#compactions.push({ range, dueRun: this.#runs })
    this.#dropping.add(range)
    engine.dropFilesLater(range.startKey, range.endKey, error => {
      this.#shared.guarded(() => {
        if (error !== undefined) env.log('warn', 'store.files-not-dropped', { reason: error.message })
        // The tombstone may have been in a dropped file, and the files at the range's edges still hold rows.
        const writer = new BatchWriter()
        applier.deleteRows(writer, range)
        applier.write(writer.finish(), () => {})
        this.#dropping.delete(range)
        this.#compactions.push({ range, dueRun: this.#runs + (this.#bytesOf(range) > range.bytes / 2 ? 0 : restRuns) })
      })
    })
  }
}
