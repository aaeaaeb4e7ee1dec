import type { StoreId } from '../../../common/ids.js'
import { keyBytes } from '../key-text.js'
import type { RegionRecord } from '../regions/region-record.js'
import { heatGuard } from './balance-hot.js'
import type { Decisions } from './decisions.js'
import { Leveller, type Measure } from './leveller.js'
import { moveReplica, transferLeader, type Move } from './moves.js'
import type { Round, Scheduler } from './round.js'
import type { SchedulerEntry } from './scheduling-state.js'
import { influenceOf, type StoreSums } from './store-sums.js'

/** A range with more regions is balanced in pieces: if every piece is even, so is the whole. */
const pieceRegions = 2_048
const sampleSize = 16

type Range = Pick<SchedulerEntry, 'start' | 'end'>

/** Balances the leader and replica counts of one key range, regardless of what else the stores hold. */
export class ScatterRange implements Scheduler {
  readonly #range: Range
  readonly #replicas = new Leveller(moveReplica, round => this.#measure(round, 'replica'))
  readonly #leaders = new Leveller(transferLeader, round => this.#measure(round, 'leader'))
  #piece: readonly RegionRecord[] = []

  constructor(range: Range) {
    this.#range = range
  }

  run(round: Round, decisions: Decisions): string {
    const { start, end } = this.#range
    const from = this.#piece[pieceRegions - 1]?.end || start
    this.#piece = round.cluster.tree.scan(keyBytes(from), keyBytes(end), pieceRegions)
    return `${this.#replicas.run(round, decisions)}; ${this.#leaders.run(round, decisions)}`
  }

  #measure(round: Round, of: Move['of']): Measure {
    const held = new Map<StoreId | undefined, RegionRecord[]>([...round.stores.keys()].map(id => [id, []]))
    for (const region of this.#piece) for (const store of storesAfter(round, region, of)) held.get(store)?.push(region)
    const shifts = new Map<StoreSums, number>()
    const countOf = (store: StoreSums): number => held.get(store.storeId)!.length + (shifts.get(store) ?? 0)
    return {
      name: `${of}s`,
      stores: of === 'leader' ? round.leading : round.serving,
      score: (store, added) => countOf(store) + added,
      weight: () => 1,
      isUneven: (from, to) => countOf(from) - countOf(to) > 1,
      candidates: from => {
        const regions = held.get(from.storeId)!
        const first = round.cluster.random.below(regions.length)
        return [...regions.slice(first), ...regions.slice(0, first)].slice(0, sampleSize)
      },
      regionRefusal: () => undefined,
      refusal: heatGuard(round, of === 'leader' ? 'requests' : 'writtenBytes'),
      moved: (from, to) => {
        shifts.set(from, (shifts.get(from) ?? 0) - 1).set(to, (shifts.get(to) ?? 0) + 1)
      },
      text: store => `${countOf(store)} ${of}s of the range`,
    }
  }
}

/** The stores of the region's leader or replicas once its operator has finished. */
function storesAfter({ cluster }: Round, region: RegionRecord, of: Move['of']): readonly (StoreId | undefined)[] {
  const pending = cluster.operators.pendingOf(region.regionId)
  const { added, removed, leader } = influenceOf(pending?.steps.slice(pending.at) ?? [], region)
  return of === 'leader'
    ? [leader]
    : [
        ...region
          .peers()
          .map(peer => peer.storeId)
          .filter(store => !removed.includes(store)),
        ...added,
      ]
}
