import type { ServerError } from '../../common/errors.js'
import { logIndex, type LogIndex, type RegionId, type StoreId, type Term, type Ts } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { err, ok, type Result } from '../../common/result.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { Requests, Responses } from '../../wire/messages.js'

export type SafeTsChange = Requests['TellSafeTs']['changes'][number]

/** A store that leads regions with replicas on this one. */
interface Source {
  sequence: number
  closedTs: Ts
  /** The regions whose leadership this store will dispute in its next response. */
  readonly doubted: Set<RegionId>
}

/** A region in one of its epochs. */
type RegionInEpoch = Pick<Region, 'regionId' | 'epoch'>

/**
 * States that all commits at or below `ts` are in the region's log up to `index`. That stays true under any leader, but only
 * for the keys of this epoch `version`: a later one may have absorbed a neighbour with open transactions.
 */
interface Fact {
  readonly version: number
  readonly ts: Ts
  readonly index: LogIndex
  /** The term of the leader that confirmed it. */
  readonly leaderTerm: number
}

interface Known {
  readonly source: Source
  readonly change: SafeTsChange
  /** The previous safe timestamp and its index, which a lagging replica may already have applied. */
  readonly before: Fact
}

const nothing: Fact = { version: 0, ts: tsZero, index: logIndex(0), leaderTerm: 0 }

/**
 * The safe timestamps of this store's replicas, up to which they serve reads without contacting the leader. Leaders send the
 * regions that change (safe-ts-rounds.ts), and idle regions follow their leader's store-wide timestamp.
 */
export class SafeTs implements RegionObserver {
  readonly #store: Pick<RegionStore, 'termOf'>
  readonly #regions = new Map<RegionId, Known>()
  readonly #sources = new Map<StoreId, Source>()

  constructor(store: Pick<RegionStore, 'termOf'>) {
    this.#store = store
  }

  get size(): number {
    return this.#regions.size
  }

  learn(
    { sequence, isAll, closedTs, changes }: Requests['TellSafeTs'],
    from: StoreId,
  ): Result<Responses['TellSafeTs'], ServerError> {
    let source = this.#sources.get(from)
    if (isAll) {
      // A full update: the regions that it omits keep their current safe timestamp.
      for (const known of this.#regions.values()) if (known.source === source) this.#settle(known)
      this.#sources.set(from, (source = { sequence: sequence - 1, closedTs, doubted: new Set() }))
    }
    if (source === undefined || source.sequence + 1 !== sequence) return err({ kind: 'StaleCommand' })
    source.sequence = sequence
    // Apply the changes first, because the regions' previous state depends on the old closedTs.
    for (const change of changes) this.#change(source, change)
    if (closedTs > source.closedTs) source.closedTs = closedTs
    const doubted = [...source.doubted]
    source.doubted.clear()
    return ok({ doubted })
  }

  #change(source: Source, change: SafeTsChange): void {
    const regionId = change.regionId
    const known = this.#regions.get(regionId)
    const term = this.#store.termOf(regionId)
    const isSuperseded = known !== undefined && known.change.term > change.term
    if (term === undefined || term > change.term || isSuperseded) source.doubted.add(regionId)
    if (term === undefined || isSuperseded) return
    if (known !== undefined && known.source !== source) this.onTerm(regionId, change.term as Term)
    this.#regions.set(regionId, { source, change, before: known === undefined ? nothing : factOf(known) })
  }

  /** Freezes a region's safe timestamp, because its source no longer reports it. */
  #settle(known: Known): void {
    this.#regions.set(known.change.regionId, { ...known, change: { ...known.change, ...factOf(known), isOpen: false } })
  }

  onTerm(regionId: RegionId, term: Term): void {
    const known = this.#regions.get(regionId)
    if (known !== undefined && term > known.change.term) known.source.doubted.add(regionId)
  }

  onDestroyed(regionId: RegionId): void {
    this.#regions.get(regionId)?.source.doubted.add(regionId)
    this.#regions.delete(regionId)
  }

  /** The region's latest safe timestamp and index. `ts` is 0 if none is known. */
  of({ regionId, epoch }: RegionInEpoch): Fact {
    const known = this.#regions.get(regionId)
    const fact = known === undefined ? nothing : factOf(known)
    return fact.version >= epoch.version ? fact : nothing
  }

  /** @returns the index that the replica must have applied to serve reads at `ts`; undefined if `ts` is not yet safe */
  indexFor(region: RegionInEpoch, ts: Ts): LogIndex | undefined {
    const before = this.#regions.get(region.regionId)?.before
    if (before === undefined) return undefined
    const fact = ts <= before.ts && before.version >= region.epoch.version ? before : this.of(region)
    return ts <= fact.ts ? fact.index : undefined
  }
}

function factOf({ source, change: { term, version, ts, index, isOpen }, before }: Known): Fact {
  const now = isOpen && source.closedTs > ts ? source.closedTs : ts
  const isNewer = version > before.version ? now > tsZero : now > before.ts
  return isNewer ? { version, ts: now, index: logIndex(index), leaderTerm: term } : before
}
