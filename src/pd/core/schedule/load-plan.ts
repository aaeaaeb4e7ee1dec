/** Plans the splits and moves that give stores equal load. It changes nothing: load-spreader.ts carries the plan out. */
import type { RegionId, StoreId } from '../../../common/ids.js'
import { loadSharesMax } from '../../../wire/schedule-messages.js'
import { leaderRefusal, moveRefusal } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { swapsRefusal, waysToFollow, withinCopyset } from './copyset-moves.js'
import { grantRefusal, leaderTargetRefusal, replicaTargetRefusal } from './filters.js'
import type { LoadEstimate, RegionCost } from './load-estimate.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** Bounds on the work of one plan: the number of source stores, target stores and placement checks. */
const sourcesMax = 16
const targetsMax = 48
const checksMax = 8_192
/** A store that is less busy than this is never a source of moves. */
const sourceBusyMin = 0.5
/** Shares of a store's fair load: the smallest part of a split, the smallest region that is split, and the smallest that is moved. */
const shareMin = { part: 0.03, split: 0.1, move: 0.005 }
/** A region is moved whole, rather than split, if it is at most this much too large. */
const overshoot = 1.15
/** A move must pay even if the region costs this much more than estimated, so that it is never undone. */
const costMargin = 1.2
const wholeReliefMin = 0.8

export interface LoadMove {
  readonly to: StoreId
  /** The store whose replica is replaced; undefined for a leader transfer. */
  readonly from: StoreId | undefined
  readonly leads: boolean
  /** The other voters that move in the same change, so that the region stays within a copyset. */
  readonly others?: readonly { readonly from: StoreId; readonly to: StoreId }[]
}

export interface LoadPlan {
  /**
   * The regions to split, with the load share of each part. The first part stays with the leader.
   * A plan with splits has no moves, because those are planned again for the parts.
   */
  readonly splits: ReadonlyMap<RegionId, readonly number[]>
  /** Each region's moves, in order. */
  readonly moves: ReadonlyMap<RegionId, readonly LoadMove[]>
}

export interface LoadPolicy {
  /** The plan is empty unless it relieves one of these stores. */
  readonly overloaded: readonly StoreId[]
  mayMove(region: RegionRecord): boolean
  maySplit(region: RegionRecord): boolean
}

/** A store's load after the moves planned so far. */
interface Bin {
  readonly sums: StoreSums
  readonly busy: number
  readonly fixed: number
  /** The total cost of the store's leaders (`led`) and of its replicas (`held`). */
  led: number
  held: number
  /** The expected value of `held` once replicas have been spread. */
  fairHeld: number
  readonly parts: Set<Part>
}

/** A region's placement after the moves planned so far. */
interface Part {
  readonly original: RegionRecord
  readonly cost: RegionCost
  readonly mayMove: boolean
  record: RegionRecord
  leader: Bin
  readonly moves: LoadMove[]
}

const loadOf = (bin: Bin): number => bin.fixed + bin.led + bin.held
const fairLoadOf = (bin: Bin): number => bin.fixed + bin.led + bin.fairHeld
const meanOf = (bins: readonly Bin[], of: (bin: Bin) => number): number =>
  bins.reduce((sum, bin) => sum + of(bin), 0) / bins.length
const descending = <T>(items: Iterable<T>, of: (item: T) => number): T[] =>
  [...items].sort((left, right) => of(right) - of(left))

/** Sampling for a split takes seconds, so moves of whole regions go ahead if they bring most of the relief. */
export function planLoad(round: Round, estimate: LoadEstimate, policy: LoadPolicy): LoadPlan {
  const best = planWith(round, estimate, policy)
  const whole = best.splits.size === 0 ? best : planWith(round, estimate, { ...policy, maySplit: () => false })
  const plan = whole.relief >= wholeReliefMin * best.relief ? whole : best
  return plan.relief < shareMin.part ? { splits: new Map(), moves: new Map() } : plan
}

/**
 * Leaders are spread first, then followers. To know how many leaders each store can take, a trial run spreads the replicas beforehand:
 * placement rules may leave some stores with more of them.
 * @returns the plan, and the largest share of its load that it takes from an overloaded store
 */
function planWith(round: Round, estimate: LoadEstimate, policy: LoadPolicy): LoadPlan & { readonly relief: number } {
  const trial = new Planner(round, estimate, policy, true)
  trial.spreadReplicas(bin => bin.held)
  const planner = new Planner(round, estimate, policy, false)
  for (const [id, bin] of planner.bins) bin.fairHeld = trial.bins.get(id)!.held
  const splits = planner.spreadLeaders()
  if (splits.size === 0) planner.spreadReplicas(loadOf)
  const reliefOf = (id: StoreId): number => {
    const bin = planner.bins.get(id)
    return bin === undefined ? 0 : 1 - (splits.size === 0 ? loadOf : fairLoadOf)(bin) / estimate.stores.get(id)!.load
  }
  const moved = splits.size > 0 ? [] : planner.parts.filter(part => part.moves.length > 0)
  const moves = new Map(moved.map(part => [part.original.regionId, part.moves]))
  return { splits, moves, relief: Math.max(0, ...policy.overloaded.map(reliefOf)) }
}

class Planner {
  readonly bins = new Map<StoreId, Bin>()
  readonly parts: Part[] = []
  readonly #round: Round
  readonly #policy: LoadPolicy
  readonly #tolerance: number
  readonly #isTrial: boolean
  /** The stores that take part, and their mean load. */
  readonly #active: readonly Bin[]
  readonly #mean: number
  #checks = 0

  constructor(round: Round, estimate: LoadEstimate, policy: LoadPolicy, isTrial: boolean) {
    this.#round = round
    this.#policy = policy
    this.#tolerance = estimate.tolerance
    this.#isTrial = isTrial
    for (const sums of round.serving) {
      const { busy, fixed } = estimate.stores.get(sums.storeId) ?? {}
      if (busy === undefined || fixed === undefined) continue
      this.bins.set(sums.storeId, { sums, busy, fixed, led: 0, held: 0, fairHeld: 0, parts: new Set() })
    }
    const before = (bin: Bin): number => estimate.stores.get(bin.sums.storeId)!.load
    this.#active = descending(this.bins.values(), before).filter(
      (_, at, all) => at < sourcesMax || at >= all.length - targetsMax,
    )
    this.#mean = meanOf(this.#active, before)
    for (const [id, cost] of estimate.regions) {
      const region = round.cluster.tree.byId(id)
      if (region !== undefined) this.#add(region, cost)
    }
  }

  /** Adds a region to the plan. A trial run splits one that has enough load for several stores, as the real plan will. */
  #add(region: RegionRecord, whole: RegionCost): void {
    const leader = region.leaderStore === undefined ? undefined : this.bins.get(region.leaderStore)
    if (leader === undefined) return
    const stores = (whole.leader + region.peerCount * whole.replica) / this.#mean
    const count =
      this.#isTrial && this.#policy.maySplit(region)
        ? Math.min(loadSharesMax, Math.max(1, Math.floor(stores + 0.3)))
        : 1
    const cost = { leader: whole.leader / count, replica: whole.replica / count }
    for (let left = count; left > 0; left--) {
      const part: Part = {
        original: region,
        cost,
        mayMove: count > 1 || this.#policy.mayMove(region),
        record: region,
        leader,
        moves: [],
      }
      this.parts.push(part)
      leader.led += cost.leader
      for (const bin of region.peers().flatMap(peer => this.bins.get(peer.storeId) ?? [])) {
        bin.held += cost.replica
        bin.parts.add(part)
      }
    }
  }

  // --- leaders -----------------------------------------------------------------------------------------------------

  /** @returns the regions that must be split first, with the shares of their parts */
  spreadLeaders(): ReadonlyMap<RegionId, readonly number[]> {
    const splits = new Map<RegionId, readonly number[]>()
    const sources = descending(
      this.#active.filter(bin => bin.busy >= sourceBusyMin),
      fairLoadOf,
    ).slice(0, sourcesMax)
    const leading = this.#active.filter(bin => leaderTargetRefusal(this.#round, bin.sums) === undefined)
    for (const from of sources) {
      const led = descending(
        [...from.parts].filter(part => part.leader === from && part.moves.length === 0),
        part => part.cost.leader,
      )
      const largest = led.find(part => part.mayMove || this.#policy.maySplit(part.original))
      if (largest === undefined) continue
      const targets = leading.filter(to => to !== from && this.#leaderMove(largest, to) !== undefined)
      const level = meanOf([from, ...targets], fairLoadOf)
      if (fairLoadOf(from) <= (1 + this.#tolerance / 2) * level) continue
      // Transfers copy no data, so they come first.
      for (const part of led)
        this.#moveWhole(
          part,
          targets.filter(to => to.parts.has(part)),
          level,
          true,
        )
      for (const part of led) this.#moveWhole(part, targets, level, true)
      for (const part of led.filter(one => one.moves.length === 0)) {
        const shares = this.#carve(part, targets, level)
        if (shares.length > 0) splits.set(part.original.regionId, shares)
        else this.#moveWhole(part, targets, level, false)
      }
    }
    return splits
  }

  /**
   * Moves a region's leader without splitting it. @param mustFit  if false, any move that lowers the higher of the two loads is accepted
   */
  #moveWhole(part: Part, targets: readonly Bin[], level: number, mustFit: boolean): void {
    const {
      leader: from,
      cost: { leader: cost },
    } = part
    const excess = fairLoadOf(from) - level
    if (part.moves.length > 0 || !part.mayMove || cost < shareMin.move * level || excess < shareMin.part * level) return
    for (const to of descending(targets, bin => -fairLoadOf(bin))) {
      if (mustFit && cost > overshoot * Math.min(excess, level - fairLoadOf(to))) return
      // Add the cost of a new replica on the target, if the trial run did not account for it.
      const unplanned = mustFit || to.parts.has(part) ? 0 : Math.max(0, to.held + part.cost.replica - to.fairHeld)
      const move =
        fairLoadOf(to) + costMargin * (cost + unplanned) < fairLoadOf(from) ? this.#leaderMove(part, to) : undefined
      if (move !== undefined) return this.#apply(part, move)
    }
  }

  /** Splits a region into parts that fill the least loaded stores. @returns the share that stays, if any, and the shares that leave */
  #carve(part: Part, targets: readonly Bin[], level: number): readonly number[] {
    const {
      leader: from,
      cost: { leader: cost },
    } = part
    if (cost < shareMin.split * level || !this.#policy.maySplit(part.original)) return []
    const shares: number[] = []
    let left = cost
    for (const to of descending(targets, bin => -fairLoadOf(bin)).slice(0, loadSharesMax - 1)) {
      const share = Math.min(left, fairLoadOf(from) - level, level - fairLoadOf(to))
      if (share < shareMin.part * level) break
      // What would remain is too small to be a part, so the region can only move whole.
      if (shares.length === 0 && left - share < shareMin.part * level) break
      if (this.#leaderMove(part, to) === undefined) continue
      shares.push(share / cost)
      left -= share
      from.led -= share
      to.led += share
    }
    return shares.length === 0 || left < shareMin.part * level ? shares : [left / cost, ...shares]
  }

  /** The move that makes the store the region's leader: a leader transfer, or replacing the replica that is least needed. */
  #leaderMove(part: Part, to: Bin): LoadMove | undefined {
    const {
      views,
      cluster: { config },
    } = this.#round
    const { storeId } = to.sums
    if (grantRefusal(this.#round, part.original) !== undefined) return undefined
    const mayLead = (record: RegionRecord): boolean =>
      leaderRefusal(record, record.peerOn(storeId)!, views, config) === undefined
    if (to.parts.has(part)) return mayLead(part.record) ? { to: storeId, from: undefined, leads: true } : undefined
    const holders = part.record
      .peers()
      .flatMap(peer => (peer.role === 'voter' ? (this.bins.get(peer.storeId) ?? []) : []))
      .sort(
        (left, right) =>
          right.held - right.fairHeld - (left.held - left.fairHeld) || right.sums.weight - left.sums.weight,
      )
    const mayReplace = (bin: Bin): boolean =>
      this.#mayReplace(part, bin, to) && mayLead(withReplica(part.record, bin.sums.storeId, storeId))
    const from = holders.find(bin => this.#movesAlone(part, bin, to) && mayReplace(bin))
    if (from !== undefined) return { to: storeId, from: from.sums.storeId, leads: true }
    for (const bin of holders.filter(one => !this.#movesAlone(part, one, to) && mayReplace(one))) {
      const others = this.#followers(part, bin, to)
      if (others !== undefined) return { to: storeId, from: bin.sums.storeId, leads: true, others }
    }
    return undefined
  }

  /** A trial run ignores copysets: they allow an even spread, but only by moves of whole regions. */
  #movesAlone({ record }: Part, from: Bin, to: Bin): boolean {
    return this.#isTrial || withinCopyset(this.#round, record, from.sums.storeId)(to.sums.storeId)
  }

  /** How the other voters follow a new leader into its copyset; undefined if they cannot. */
  #followers({ record }: Part, from: Bin, to: Bin): LoadMove['others'] {
    const round = this.#round
    const first = { from: from.sums, to: to.sums }
    const ways = waysToFollow(round, record, first).filter(way =>
      way.every(swap => this.bins.has(swap.from.storeId) && this.bins.has(swap.to.storeId)),
    )
    const loadOn = ({ storeId }: StoreSums): number => loadOf(this.bins.get(storeId)!)
    const others = descending(ways, way =>
      way.reduce((sum, swap) => sum + loadOn(swap.from) - loadOn(swap.to), 0),
    ).find(way => swapsRefusal(round, record, [first, ...way]) === undefined)
    if (others === undefined) return round.isOutsideCopysets(record) ? [] : undefined
    return others.map(swap => ({ from: swap.from.storeId, to: swap.to.storeId }))
  }

  // --- replicas ----------------------------------------------------------------------------------------------------

  /**
   * Moves followers of regions with writes from the stores with the highest `measure` to those with the lowest. A trial run also moves
   * leaders.
   */
  spreadReplicas(measure: (bin: Bin) => number): void {
    const level = meanOf(this.#active, measure)
    const bound = this.#isTrial ? level : (1 + this.#tolerance / 2) * level
    const open = new Set(this.#active)
    while (this.#checks < checksMax) {
      const [from] = descending(open, measure)
      if (from === undefined || measure(from) <= bound) return
      const targets = descending(
        this.#active.filter(to => !this.#isTrial || to.fixed + to.led < this.#mean),
        bin => -measure(bin),
      )
      const isMoved = descending(from.parts, part => part.cost.replica).some(part => {
        const isPinned =
          (part.leader === from && !this.#isTrial) || part.moves.some(move => move.to === from.sums.storeId)
        if (isPinned || !part.mayMove || part.cost.replica < shareMin.move * this.#mean) return false
        const to = targets.find(
          bin =>
            measure(bin) + costMargin * part.cost.replica < measure(from) &&
            !bin.parts.has(part) &&
            this.#movesAlone(part, from, bin) &&
            this.#mayReplace(part, from, bin),
        )
        if (to !== undefined) this.#apply(part, { to: to.sums.storeId, from: from.sums.storeId, leads: false })
        return to !== undefined
      })
      if (!isMoved) open.delete(from)
    }
  }

  #mayReplace({ record, original }: Part, from: Bin, to: Bin): boolean {
    const {
      views,
      cluster: { config },
    } = this.#round
    return (
      this.#checks++ < checksMax &&
      (replicaTargetRefusal(this.#round, to.sums, original.approximateBytes) ??
        moveRefusal(record, record.peerOn(from.sums.storeId)!, to.sums.view, views, config)) === undefined
    )
  }

  #apply(part: Part, move: LoadMove): void {
    const to = this.bins.get(move.to)!
    part.moves.push(move)
    for (const swap of move.from === undefined ? [] : [{ from: move.from, to: move.to }, ...(move.others ?? [])]) {
      const source = this.bins.get(swap.from)!
      const target = this.bins.get(swap.to)!
      part.record = withReplica(part.record, swap.from, swap.to)
      source.held -= part.cost.replica
      target.held += part.cost.replica
      source.parts.delete(part)
      target.parts.add(part)
    }
    if (!move.leads) return
    part.leader.led -= part.cost.leader
    to.led += part.cost.leader
    part.leader = to
  }
}

const withReplica = (region: RegionRecord, from: StoreId, to: StoreId): RegionRecord =>
  region.withPeers(region.peers().map(peer => (peer.storeId === from ? { ...peer, storeId: to } : peer)))
