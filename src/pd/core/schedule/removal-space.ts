/** Whether the other stores have the space for the replicas of the stores that leave. */
import type { PeerRef } from '../../../common/cluster/region.js'
import { labelOf } from '../../../meta/labels.js'
import { diskLabel } from '../../../meta/nodes.js'
import type { RegionRecord } from '../regions/region-record.js'
import { allows } from '../rules/constraints.js'
import type { KeyRules } from '../rules/layout.js'
import { isVoting } from '../rules/rule.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** The unit that may hold one voter of a region: the store's node if that takes only one voter, otherwise the store. */
export const voterPlaceOf = ({ view }: StoreSums): object => (view.node?.takesOneVoter === true ? view.node : view)

const allowedBy = ({ rules }: KeyRules, stores: readonly StoreSums[], asVoter: boolean): readonly StoreSums[] =>
  stores.filter(({ view }) => rules.some(rule => isVoting(rule) === asVoter && allows(rule, view.meta.labels)))

/** The leaving replicas of one kind, which need a place that their region does not use yet. */
class Demand {
  /** The bytes of the leaving replicas that need no such place. */
  #exemptBytes = 0
  /** For each place, the bytes that it cannot receive, because it already holds their regions or their rules forbid it. */
  readonly #heldBytes = new Map<object, number>()

  constructor(readonly placeOf: (store: StoreSums) => object) {}

  add(bytes: number, leavingCount: number, missingCount: number, holders: readonly StoreSums[]): void {
    this.#exemptBytes += Math.max(0, leavingCount - missingCount) * bytes
    if (missingCount > 0) this.close(bytes, holders)
  }

  /** These stores' places cannot receive so many of the bytes. */
  close(bytes: number, stores: readonly StoreSums[]): void {
    for (const place of new Set(stores.map(this.placeOf)))
      this.#heldBytes.set(place, (this.#heldBytes.get(place) ?? 0) + bytes)
  }

  /** The sizes stay whole numbers, because what the places can receive may add up to exactly `size`. */
  fit(leavingBytes: number, freeBytes: ReadonlyMap<StoreSums, number>): { size: number; room: number } {
    const size = Math.max(0, leavingBytes - this.#exemptBytes)
    let room = 0
    for (const [place, stores] of Map.groupBy(freeBytes, ([store]) => this.placeOf(store))) {
      const free = stores.reduce((sum, [, bytes]) => sum + bytes, 0)
      room += Math.min(free, Math.max(0, size - (this.#heldBytes.get(place) ?? 0)))
    }
    return { size, room }
  }
}

/** Every replica needs a store of its own, and a voter also a node of its own. Regions that are not added count in full. */
export class RemovalSpace {
  readonly #voters = new Demand(voterPlaceOf)
  readonly #replicas = new Demand(store => store)
  /** The bytes of the regions that lack only learners, by their rules. */
  readonly #learnerBytes = new Map<KeyRules, number>()
  readonly #serving: ReadonlySet<StoreSums>

  constructor(
    readonly round: Round,
    readonly leaving: readonly StoreSums[],
    others: readonly StoreSums[],
  ) {
    this.#serving = new Set(others)
  }

  /** A move that is under way may have placed the replacement of a leaving replica already. */
  add(region: RegionRecord, rules: KeyRules): void {
    const { voters, learners } = rules
    const storesOf = (peers: readonly PeerRef[]): readonly StoreSums[] =>
      peers.flatMap(peer => this.round.stores.get(peer.storeId) ?? [])
    const peers = region.peers()
    const stores = storesOf(peers)
    const leavingCount = stores.filter(store => this.leaving.includes(store)).length
    const present = stores.filter(store => this.#serving.has(store))
    // A rule's learner may share a node with a voter. Any other second replica on a node is only moving within it.
    const places = [...Map.groupBy(present, voterPlaceOf).values()]
    const sharing = places.reduce(
      (sum, some) => sum + Math.min(some.length - 1, allowedBy(rules, some, false).length),
      0,
    )
    const missing = voters + learners - places.length - Math.min(sharing, learners)

    const voterStores = storesOf(peers.filter(peer => peer.role !== 'learner'))
    const staying = voterStores.filter(store => !this.leaving.includes(store))
    // A learner that no rule keeps is about to be promoted.
    const ofLearnerRules = allowedBy(rules, present, false)
    const ready = allowedBy(rules, present, true).filter(
      store => staying.includes(store) || !ofLearnerRules.includes(store),
    )
    const countPlaces = (some: readonly StoreSums[]): number => new Set(some.map(voterPlaceOf)).size
    const leavingVoters = voterStores.length - staying.length
    const missingVoters = Math.min(missing, leavingVoters, voters - countPlaces(ready))
    // A voter that is down or misplaced keeps its node too, unless it is the only one that still lacks a replacement.
    const kept = [...ready, ...staying]
    this.#voters.add(
      region.approximateBytes,
      leavingCount,
      Math.max(0, missingVoters),
      countPlaces(kept) < voters ? kept : ready,
    )
    const lacksOnlyLearners = learners > 0 && missing > 0 && missingVoters <= 0 && leavingCount > leavingVoters
    this.#replicas.add(
      region.approximateBytes,
      leavingCount,
      Math.max(0, missing),
      lacksOnlyLearners ? ofLearnerRules : present,
    )
    if (lacksOnlyLearners) this.#learnerBytes.set(rules, (this.#learnerBytes.get(rules) ?? 0) + region.approximateBytes)
  }

  /** The obstacle, if space is one. Call it once, after the last region. */
  lack(): readonly string[] {
    const { tree, config, liveness } = this.round.cluster
    const { leaving } = this
    const diskOf = ({ view }: StoreSums): string => labelOf(view.meta.labels, diskLabel)
    const sizeOn = (stores: readonly StoreSums[]): number =>
      stores.reduce((sum, { storeId }) => sum + tree.byStore.bytesOn(storeId), 0)
    // A well compressed region reports more than it takes on disk.
    const usedBytes = leaving.reduce((sum, { storeId }) => sum + (liveness.statsOf(storeId)?.usedBytes ?? Infinity), 0)
    const diskShare = usedBytes > 0 && usedBytes < sizeOn(leaving) ? usedBytes / sizeOn(leaving) : 1
    const freeBytesOf = (store: StoreSums): number => {
      const { space, standing } = store.view
      if (standing.isShortOfSpace) return 0
      const belowLine = space.availableBytes - (1 - config.lowSpaceRatio) * space.capacityBytes
      // A move within one disk frees the space that it takes.
      const freed = diskShare * sizeOn(leaving.filter(one => diskOf(one) !== '' && diskOf(one) === diskOf(store)))
      // A store with few regions may exceed the low-space threshold.
      return space.capacityBytes === 0
        ? Infinity
        : freed + (belowLine > 0 ? belowLine : space.availableBytes - space.reserveBytes)
    }
    for (const [rules, bytes] of this.#learnerBytes)
      this.#replicas.close(bytes, [...this.#serving.difference(new Set(allowedBy(rules, [...this.#serving], false)))])
    const freeBytes = new Map([...this.#serving].map(store => [store, freeBytesOf(store) / diskShare]))
    const short = [this.#voters, this.#replicas]
      .map(demand => demand.fit(sizeOn(leaving), freeBytes))
      .find(({ size, room }) => size > room)
    const mib = (count: number): string => `${Math.round((diskShare * count) / 2 ** 20)} MiB`
    return short === undefined
      ? []
      : [`${mib(short.size)} must move, and the other stores have room for ${mib(short.room)}: add space`]
  }
}
