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
 * Garbage-collects old MVCC versions, on each replica independently:
 *
 *   safe point known ─► older reads rejected ─► durable ─► no older pins ─► horizon: compactions drop versions
 *                                                                              │ those that they cannot drop alone
 *   files are rewritten if that pays ◄── flushed ◄── deleted by the applier ◄──┘
 *
 * A compaction cannot drop a record whose value is in CF default: the engine has no WAL, so a crash could lose the value's delete and keep
 * the new file. Nor can it drop a Delete, because another file may hold an older version. Both kinds are deleted in one batch with their
 * related rows. No progress is persisted: the next compaction finds again whatever a crash has undone.
 */
export class VersionCollector {
  readonly #shared: StoreShared
  readonly #rows: VersionedRows
  readonly #isBusy: () => boolean
  #horizon = tsZero
  #ended: readonly Uint8Array[] = []
  #isCollecting = false
  /** The number of unflushed delete batches. Files are not rewritten while a crash could undo them. */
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
      gc_safe_point_seconds: seconds(this.#shared.safePoint.ts),
      gc_horizon_seconds: seconds(this.#horizon),
      gc_versions_deleted_total: this.#versions,
      gc_keys_waiting: this.#ended.length,
    }
  }

  run(): void {
    this.#advance()
    if (this.#horizon === tsZero || this.#isCollecting) return
    this.#isCollecting = true
    this.#collect()
  }

  /** Advances the horizon, but not past a pinned read. Unpinned reads in progress are invalidated before any version is deleted. */
  #advance(): void {
    const { safePoint, pins, engine } = this.#shared
    const { oldestReadTs } = pins
    const next = oldestReadTs !== undefined && oldestReadTs < safePoint.durable ? oldestReadTs : safePoint.durable
    if (next <= this.#horizon) return
    this.#horizon = next
    pins.end({ ...everything, belowTs: next }, { kind: 'BelowSafePoint', safeTs: safePoint.ts })
    engine.setHorizon(next)
  }

  /** Processes one batch of garbage per turn, with pauses in between. */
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

  #later(ms: number): void {
    this.#shared.later(ms, () => {
      this.#collect()
    })
  }

  #delete(deletes: Uint8Array, restMs: number): void {
    this.#unflushed++
    this.#shared.applier.write(deletes, () => {
      this.#later(restMs)
    })
  }

  /** Ends a run. Files are rewritten only after a flush, when a crash can no longer undo the deletes. */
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

  /** Collects the next deleted keys. The remaining versions of a key are removed in one batch. */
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

  /** Reads the keys that missed the cache on a read thread, one at a time. */
  #fetch(keys: readonly Uint8Array[], writer: BatchWriter): void {
    const [key, ...others] = keys
    if (key === undefined)
      return writer.count === 0 ? this.#later(0) : this.#delete(writer.finish(), storeLimits.gcRestMs)
    const peer = this.#placeOf(key)
    const { engine, pins } = this.#shared
    const { era } = pins
    const asked =
      peer &&
      engine.scanLater(this.#olderThanHorizon(key), result => {
        this.#shared.guarded(() => {
          // A Raft snapshot that was installed during the read may have brought older versions.
          const isSame = this.#placeOf(key) === peer && pins.endedSince(era, peer.region!) === undefined
          if (result.ok && isSame)
            readOf(this.#shared, peer.regionId, () => {
              this.#add(writer, result.value)
            })
          this.#fetch(others, writer)
        })
      })
    if (asked === undefined) this.#fetch(others, writer)
  }

  #olderThanHorizon(key: Uint8Array): Parameters<StoreShared['engine']['scanLater']>[0] {
    return {
      cf: Cf.Write,
      ...this.#rows.versionsAt(key, this.#horizon),
      rowsMax: storeLimits.gcRows,
      bytesMax: storeLimits.gcBytes,
    }
  }

  #add(writer: BatchWriter, { rows, more, resume }: ScanPage): void {
    const garbage = this.#rows.garbageOf(rows, this.#horizon, !more && resume === undefined)
    for (const { cf, key } of garbage) writer.del(cf, key)
    this.#versions += garbage.length
  }

  /** The complete replica that holds the key. While a snapshot is being installed, older versions may still appear. */
  #placeOf(key: Uint8Array): Peer | undefined {
    const { table, peers } = this.#shared
    const region = table.at(key)
    const peer = region && peers.get(region.regionId)
    return peer === undefined || peer.isInstalling || peer.isRemoved || peer.state === undefined ? undefined : peer
  }
}
