import { regionsOverlap, type Region } from '../../common/cluster/region.js'
import type { StoreApi } from '../../store/api.js'
import { OracleFailure } from '../failure.js'
import type { SimNode } from '../sim-env.js'

const file = 'sim/oracles/lease-overlap.ts'

export interface LeaseHolder {
  readonly node: Pick<SimNode, 'name' | 'isAlive' | 'eventsRun'>
  readonly store: Pick<StoreApi, 'leasedRegions'> | undefined
}

interface Sample {
  readonly eventsRun: number
  readonly regions: readonly Region[]
}

/**
 * Checks that no two replicas hold a lease for the same key. Unlike LeaseOracle it compares key ranges, so it also covers splits and
 * merges, and it does not depend on how leases are granted.
 *
 * It is cheap enough to run after every event. Time alone only ends leases, so it samples just the stores that have run code, and
 * compares ranges only when one of them has gained a lease.
 */
export class LeaseOverlapOracle<Holder extends LeaseHolder = LeaseHolder> {
  readonly #samples = new Map<Holder, Sample>()

  /** @param isExempt  true while this lease may be from before the holder's clock stood still */
  constructor(readonly isExempt: (holder: Holder, region: Region) => boolean = () => false) {}

  afterEvent(holders: readonly Holder[]): void {
    const gained: { readonly holder: Holder; readonly region: Region }[] = []
    for (const holder of holders) {
      const before = this.#samples.get(holder)
      if (before?.eventsRun === holder.node.eventsRun) continue
      const regions = this.#sample(holder)
      if (regions.every((region, at) => region === before?.regions[at])) continue
      const held = new Set(before?.regions)
      for (const region of regions) if (!held.has(region)) gained.push({ holder, region })
    }
    for (const { holder, region } of gained) for (const other of holders) this.#compare(holder, region, other)
  }

  #sample(holder: Holder): readonly Region[] {
    const { node, store } = holder
    const leased = node.isAlive && store !== undefined ? store.leasedRegions() : []
    const regions = leased.filter(region => !this.isExempt(holder, region))
    this.#samples.set(holder, { eventsRun: node.eventsRun, regions })
    return regions
  }

  /** Samples `other` again, because its leases may have expired. If it renews one of those later, that counts as a gain. */
  #compare(holder: Holder, region: Region, other: Holder): void {
    const overlapping = this.#sample(other).find(
      one => (other !== holder || one.regionId !== region.regionId) && regionsOverlap(one, region),
    )
    if (overlapping === undefined) return
    throw new OracleFailure(
      'no two replicas hold a lease for the same key',
      file,
      `${describe(holder, region)} overlaps ${describe(other, overlapping)}`,
      [...new Set([region.regionId, overlapping.regionId])],
    )
  }
}

const describe = ({ node }: LeaseHolder, { regionId, epoch }: Region): string =>
  `region ${regionId} (version ${epoch.version}) on ${node.name}`
