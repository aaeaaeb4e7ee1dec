import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/ts-codec.js'
import { emptyBytes } from '../../common/bytes.js'
import { Cf } from '../../engine/api.js'
import type { ScanPage } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { VersionedRows } from '../api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../peer/peer.js'
import { readOf } from '../shared.js'
import type { StoreShared } from '../shared.js'

const everything = { start: emptyBytes, end: emptyBytes }

/**
 * Lets old versions go, on each replica for itself:
 *
 *   safe point known ─► requests below are refused ─► durable ─► nobody is pinned below ─► horizon: compactions leave versions out
 *                                                                                              │ what they may not leave out alone
 *   files are rewritten when that pays ◄── flushed ◄── deleted in the order of all writes ◄────┘
 *
 * What a compaction may not do: drop a record whose value lies in CF default, because without a log of its own the engine could lose
 * the value's delete and keep the file; and drop a Delete, because an older version may lie in another file. Both go in one batch, with
 * all that belongs to them. Nothing of this is remembered: what a crash has undone, the next compaction finds again.
 */
export class VersionCollector {
  readonly #shared: StoreShared
  readonly #rows: VersionedRows
  readonly #isBusy: () => boolean
  #horizon = tsZero
  #ended: readonly Uint8Array[] = []
  #isCollecting = false
  /** Deletes that a crash would undo: files that need them are not looked for. */
  #unflushed = 0
  #versions = 0

  constructor(shared: StoreShared, rows: VersionedRows, isBusy: () => boolean) {
    this.#shared = shared
    this.#rows = rows
    this.#isBusy = isBusy
  }

  metrics(): Readonly<Record<string, number>> {
    const seconds = (ts: Ts): number => Number(ts >> 18n) / 1_000
    return {
      gc_safe_point_seconds: seconds(this.#shared.safePoint.ts), gc_horizon_seconds: seconds(this.#horizon),
      gc_versions_deleted_total: this.#versions, gc_keys_waiting: this.#ended.length,
    }
  }

  run(): void {
    this.#advance()
    if (this.#horizon === tsZero || this.#isCollecting) return
    this.#isCollecting = true
    this.#collect()
  }

  /** Readers are told before anything goes: those who stand on an old state stay where they are, and hold it up. */
  #advance(): void {
    const { safePoint, pins, engine } = this.#shared
    const { oldestReadTs } = pins
    const next = oldestReadTs !== undefined && oldestReadTs < safePoint.durable ? oldestReadTs : safePoint.durable
    if (next <= this.#horizon) return
    this.#horizon = next
    pins.end({ ...everything, belowTs: next }, { kind: 'BelowSafePoint', safeTs: safePoint.ts })
    engine.setHorizon(next)
  }

  /** One piece a turn, and a rest. */
  #collect(): void {
    const { engine } = this.#shared
    if (this.#isBusy()) return this.#later(storeLimits.sweepBusyMs)
    if (this.#ended.length === 0) {
      const garbage = engine.takeGarbage()
      if (garbage === undefined) return this.#end()
      this.#ended = garbage.ended
      if (garbage.deletes.length > 0) return this.#delete(garbage.deletes, storeLimits.gcRestMs)
    }
    this.#next()
  }

  #later(ms: number): void { this.#shared.later(ms, () => { this.#collect() }) }

  #delete(deletes: Uint8Array, restMs: number): void {
    this.#unflushed++
    this.#shared.applier.write(deletes, () => { this.#later(restMs) })
  }

  /** All is deleted that was found. Files are rewritten for it when a crash cannot undo that any more. */
  #end(): void {
    const { engine, config } = this.#shared
    const tidy = (): void => {
      this.#isCollecting = false
      engine.tidy(config.gcCheckMs * storeLimits.gcFileRestChecks)
    }
    if (this.#unflushed === 0) return tidy()
    engine.flush(() => {
      this.#shared.guarded(() => {
        this.#unflushed = 0
        tidy()
      })
    })
  }

  /** Keys that are deleted: their last versions go together. */
  #next(): void {
    const writer = new BatchWriter()
    const keys = this.#ended.slice(0, storeLimits.gcKeys)
    this.#ended = this.#ended.slice(keys.length)
    const cold: Uint8Array[] = []
    for (const key of keys) {
      const peer = this.#placeOf(key)
      if (peer === undefined) continue
      readOf(this.#shared, peer.regionId, () => {
        const page = this.#shared.engine.tryScan(this.#olderThanHorizon(key))
        if (page === 'cold') cold.push(key)
        else this.#add(writer, page)
      })
    }
    this.#fetch(cold, writer)
  }

  /** What is on disk alone is read on another thread, one key after the other. */
  #fetch(keys: readonly Uint8Array[], writer: BatchWriter): void {
    const [key, ...others] = keys
    if (key === undefined) return writer.count === 0 ? this.#later(0) : this.#delete(writer.finish(), storeLimits.gcRestMs)
    const peer = this.#placeOf(key)
    const { engine, pins } = this.#shared
    const { era } = pins
    const asked = peer && engine.scanLater(this.#olderThanHorizon(key), result => {
      this.#shared.guarded(() => {
        // A snapshot that came meanwhile may have brought older versions.
        const isSame = this.#placeOf(key) === peer && pins.endedSince(era, peer.region!) === undefined
        if (result.ok && isSame) readOf(this.#shared, peer.regionId, () => { this.#add(writer, result.value) })
        this.#fetch(others, writer)
      })
    })
    if (asked === undefined) this.#fetch(others, writer)
  }

  #olderThanHorizon(key: Uint8Array): Parameters<StoreShared['engine']['scanLater']>[0] {
    return { cf: Cf.Write, ...this.#rows.versionsAt(key, this.#horizon), rowsMax: storeLimits.gcRows, bytesMax: storeLimits.gcBytes }
  }

  #add(writer: BatchWriter, { rows, more, resume }: ScanPage): void {
    const garbage = this.#rows.garbageOf(rows, this.#horizon, !more && resume === undefined)
    for (const { cf, key } of garbage) writer.del(cf, key)
    this.#versions += garbage.length
  }

  /** A replica that has all of its rows. While a snapshot comes in, nobody can say that there are no older versions. */
  #placeOf(key: Uint8Array): Peer | undefined {
    const { table, peers } = this.#shared
    const region = table.at(key)
    const peer = region && peers.get(region.regionId)
    return peer === undefined || peer.isInstalling || peer.isRemoved || peer.state === undefined ? undefined : peer
  }
}
