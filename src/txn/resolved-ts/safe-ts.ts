import type { ServerError } from '../../common/errors.js'
import { logIndex } from '../../common/ids.js'
import type { LogIndex, RegionId, StoreId, Term, Ts } from '../../common/ids.js'
import type { Region } from '../../common/region.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { tsZero } from '../../common/ts-codec.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { Requests, Responses } from '../../wire/messages.js'

export type SafeTsChange = Requests['TellSafeTs']['changes'][number]

/** A store that leads regions of which there are replicas here. */
interface Source {
  sequence: number
  closedTs: Ts
  /** Regions that it was not told yet that we doubt. */
  readonly doubted: Set<RegionId>
}

/** A region in one of its epochs. */
type RegionInEpoch = Pick<Region, 'regionId' | 'epoch'>

/**
 * Nothing is committed any more at `ts` or below but what the region's log has up to `index`: true for ever, whoever says it, of the keys
 * that the region had in this `version` of its epoch. A later one may have taken a neighbour, with transactions that are still open.
 */
interface Fact {
  readonly version: number
  readonly ts: Ts
  readonly index: LogIndex
}

interface Known {
  readonly source: Source
  readonly change: SafeTsChange
  /** What was known before: it may need fewer entries. */
  readonly before: Fact
}

const nothing: Fact = { version: 0, ts: tsZero, index: logIndex(0) }

/**
 * Up to which timestamps the replicas of this store can answer reads without a word to anybody. Leaders tell (safe-ts-rounds.ts) what
 * changes; regions in which nothing does go on with the timestamp that comes for all.
 */
export class SafeTs implements RegionObserver {
  readonly #store: Pick<RegionStore, 'termOf'>
  readonly #regions = new Map<RegionId, Known>()
  readonly #sources = new Map<StoreId, Source>()

  constructor(store: Pick<RegionStore, 'termOf'>) { this.#store = store }

  get size(): number { return this.#regions.size }

  learn({ sequence, isAll, closedTs, changes }: Requests['TellSafeTs'], from: StoreId): Result<Responses['TellSafeTs'], ServerError> {
    let source = this.#sources.get(from)
    if (isAll) {
      // What it does not tell any more stays as it is.
      for (const known of this.#regions.values()) if (known.source === source) this.#settle(known)
      this.#sources.set(from, source = { sequence: sequence - 1, closedTs, doubted: new Set() })
    }
    if (source === undefined || source.sequence + 1 !== sequence) return err({ kind: 'StaleCommand' })
    source.sequence = sequence
    // Those that are told anew first: what they had goes by the old closedTs.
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

  /** Its source speaks of it no longer. */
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

  /** The latest that is known; its `ts` is 0 when nothing is. */
  of({ regionId, epoch }: RegionInEpoch): Fact {
    const known = this.#regions.get(regionId)
    const fact = known === undefined ? nothing : factOf(known)
    return fact.version >= epoch.version ? fact : nothing
  }

  /** @returns the entry up to which a replica must have come to answer reads at `ts`; undefined: something may be missing yet */
  indexFor(region: RegionInEpoch, ts: Ts): LogIndex | undefined {
    const before = this.#regions.get(region.regionId)?.before
    if (before === undefined) return undefined
    const fact = ts <= before.ts && before.version >= region.epoch.version ? before : this.of(region)
    return ts <= fact.ts ? fact.index : undefined
  }
}

function factOf({ source, change: { version, ts, index, isOpen }, before }: Known): Fact {
  const now = isOpen && source.closedTs > ts ? source.closedTs : ts
  const isNewer = version > before.version ? now > tsZero : now > before.ts
  return isNewer ? { version, ts: now, index: logIndex(index) } : before
}
