import { copyBytes } from '../common/bytes.js'
import type { Region } from '../common/region.js'
import { readU32 } from '../common/u32.js'
import { BatchOp, batchRecordHeaderBytes, Cf } from '../engine/api.js'
import type { Engine } from '../engine/api.js'
import { entryHeaderBytes } from './entry.js'
import type { Peer } from './peer.js'
import { dataFamilies, sizeOf } from './region-size.js'

/** Files are rewritten when one part in so many of a region is deleted, and that is one part in so many of a full region. */
const deletedShare = 4
const fullShare = 32
/** Of one region between two runs; each further one counts as a row. */
const rangesMax = 16
const regionsPerRun = 256

/** Since the region's files were rewritten for it. */
interface Deleted {
  rows: number
  /** Under ranges that have been measured. */
  bytes: number
  readonly ranges: { readonly cf: Cf; readonly start: Uint8Array; readonly end: Uint8Array }[]
  isGoingOn: boolean
}

/**
 * Has the files of a region rewritten when much of it was deleted and the deleting has paused. Deletes are too small to make the engine
 * compact, so their rows would keep their space and count for the region's size: it would never be merged. Counts end with the process.
 */
export class Reclaimer {
  readonly #deleted = new WeakMap<Peer, Deleted>()
  readonly #due = new Set<Peer>()

  constructor(readonly engine: Engine, readonly config: { readonly regionSplitBytes: number }) {}

  // hot path: bench put
  onApplied(peer: Peer, data: Uint8Array): void {
    for (let at = entryHeaderBytes; at < data.length;) {
      const op = data[at]
      const cf = data[at + 1] as Cf
      const keyAt = at + batchRecordHeaderBytes
      const valueAt = keyAt + readU32(data, at + 4)
      at = valueAt + readU32(data, at + 8)
      if (cf === Cf.Lock || (op !== BatchOp.Delete && op !== BatchOp.DeleteRange)) continue
      const deleted = this.#of(peer)
      if (op === BatchOp.Delete || deleted.ranges.length === rangesMax) deleted.rows++
      else deleted.ranges.push({ cf, start: copyBytes(data.subarray(keyAt, valueAt)), end: copyBytes(data.subarray(valueAt, at)) })
    }
  }

  #of(peer: Peer): Deleted {
    let deleted = this.#deleted.get(peer)
    if (deleted === undefined) this.#deleted.set(peer, deleted = { rows: 0, bytes: 0, ranges: [], isGoingOn: false })
    if (!deleted.isGoingOn) this.#due.add(peer)
    deleted.isGoingOn = true
    return deleted
  }

  run(): void {
    for (const peer of [...this.#due].slice(0, regionsPerRun)) {
      this.#due.delete(peer)
      if (peer.isRemoved || peer.region === undefined) continue
      if (!this.#settle(peer.region, this.#deleted.get(peer)!)) this.#due.add(peer)
    }
  }

  /** @returns false: look again */
  #settle(region: Region, deleted: Deleted): boolean {
    const { engine, config } = this
    for (const { cf, start, end } of deleted.ranges.splice(0)) deleted.bytes += engine.approximateBytes(cf, start, end)
    if (deleted.isGoingOn) {
      deleted.isGoingOn = false
      return false
    }
    const size = sizeOf(engine, region)
    // A delete is a row of its own, beside the one that it hides.
    const bytes = deleted.bytes + size.bytes * deleted.rows / Math.max(1, deleted.rows, size.keys - deleted.rows)
    if (bytes < Math.max(size.bytes / deletedShare, config.regionSplitBytes / fullShare)) return true
    if (!dataFamilies.every(cf => engine.compact(cf, region.startKey, region.endKey))) return false
    deleted.rows = deleted.bytes = 0
    return true
  }
}
