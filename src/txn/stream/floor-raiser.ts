import type { Region } from '../../common/cluster/region.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import { singleKey } from '../../common/keys/request-range.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { encodeIngestNote } from '../../meta/files/ingest-history.js'
import { raisedFloorsMax, type RaisedFloors } from '../../meta/files/raised-floors.js'
import type { OpenTxn } from '../../mvcc/lock-index.js'
import { ApplyOp, type RegionStore } from '../../store/api.js'
import type { LedRegion, ResolvedTs } from '../resolved-ts/resolved-ts.js'
import { contextOf } from './followed-regions.js'

export interface FloorRaiserPorts {
  readonly env: Env
  readonly store: Pick<RegionStore, 'ingestHistory' | 'write'>
  readonly resolved: Pick<ResolvedTs, 'get' | 'isLed'>
}

/** The time that a new leader has to find its region's locks, before it drops the floors of ended transactions. */
const dropAfterMs = 5_000

/**
 * Lets streams pass an open transaction that has guarded locks. A tenant can commit such a lock whatever its primary key shows, so the
 * bound that a push has found counts only once the region has replicated it as the locks' floor.
 */
export class FloorRaiser {
  readonly #ports: FloorRaiserPorts
  readonly #onProgress: (led: LedRegion) => void
  /** For each region with a write in flight, the floors that wait for the next one. */
  readonly #waiting = new Map<LedRegion, Map<OpenTxn, Ts>>()

  constructor(ports: FloorRaiserPorts, onProgress: (led: LedRegion) => void) {
    this.#ports = ports
    this.#onProgress = onProgress
  }

  /** The next check of the transaction repeats what fails. @param floorTs  a correct client commits above it, and PD has issued it */
  raise(led: LedRegion, txn: OpenTxn, floorTs: Ts): void {
    if (floorTs <= txn.commitsAbove || txn.hasUnguarded) return
    if (this.#waiting.get(led)?.set(txn, floorTs) === undefined) this.#write(led, new Map([[txn, floorTs]]))
  }

  /** A merge ends here too, so a region does not collect the floors of all that it has absorbed. */
  onLeading({ regionId }: Region): void {
    const { env, store, resolved } = this.#ports
    const led = resolved.get(regionId)
    if (led === undefined || store.ingestHistory(regionId).floors === undefined) return
    const drop = (): void => {
      if (!resolved.isLed(led)) return
      if (!led.locks.isComplete) env.setTimer(dropAfterMs, drop, true)
      else if (!this.#waiting.has(led)) this.#write(led, new Map())
    }
    env.setTimer(dropAfterMs, drop, true)
  }

  #write(led: LedRegion, raised: ReadonlyMap<OpenTxn, Ts>): void {
    const { store, resolved } = this.#ports
    const floors = resolved.isLed(led) && led.locks.isComplete ? this.#changes(led, raised) : new Map<Ts, Ts>()
    if (floors.size === 0) return void this.#waiting.delete(led)
    const next = new Map<OpenTxn, Ts>()
    this.#waiting.set(led, next)
    const note = encodeIngestNote({ kind: 'floors', floors })
    const records = new BatchWriter().add(ApplyOp.NoteIngest, Cf.Default, emptyBytes, note).finish()
    const done = ({ ok }: { readonly ok: boolean }): void => {
      if (!ok) return void this.#waiting.delete(led)
      for (const txn of raised.keys())
        if (!txn.hasUnguarded) txn.commitsAbove = laterTs(txn.commitsAbove, floors.get(txn.startTs) ?? tsZero)
      this.#onProgress(led)
      if (next.size > 0) this.#write(led, next)
      else this.#waiting.delete(led)
    }
    store.write(contextOf(led), singleKey(led.region.startKey), records, done, { term: led.term, mayUseReserve: true })
  }

  /**
   * Also drops the transactions that have no lock in the region. If one of them gets a lock again, that lock's own floor is above all
   * that streams have passed.
   */
  #changes({ region, locks }: LedRegion, raised: ReadonlyMap<OpenTxn, Ts>): RaisedFloors {
    const open = new Set(locks.open.map(({ startTs }) => startTs))
    const kept = new Set(this.#ports.store.ingestHistory(region.regionId).floors?.keys())
    const changes = new Map<Ts, Ts>()
    for (const startTs of kept) if (!open.has(startTs) && kept.delete(startTs)) changes.set(startTs, tsZero)
    for (const [{ startTs }, floorTs] of raised) {
      if (!open.has(startTs) || (kept.size >= raisedFloorsMax && !kept.has(startTs))) continue
      kept.add(startTs)
      changes.set(startTs, floorTs)
    }
    return changes
  }
}
