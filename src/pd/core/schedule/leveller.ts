import type { StoreId } from '../../../common/ids.js'
import type { RegionRecord } from '../regions/region-record.js'
import { asMember, swapsDelay, swapsRefusal, waysToFollow, withinCopyset, type Swap } from './copyset-moves.js'
import type { Decisions } from './decisions.js'
import { moveLeader, type Move } from './moves.js'
import type { Round, Scheduler } from './round.js'
import { swapPlan } from './scatter-plan.js'
import { meanOf, type StoreSums } from './store-sums.js'

/** A quantity to balance across stores, valid for one round. */
export interface Measure {
  /** Plural noun for messages. */
  readonly name: string
  /** The stores that are balanced. */
  readonly stores: readonly StoreSums[]
  /** @param added  a change of `weight` to score the store with; may be negative */
  score(store: StoreSums, added: number): number
  weight(region: RegionRecord): number
  /**
   * True if the difference is worth a move. The tolerance is smaller while balancing is under way, so that it does not stop
   * right at the threshold that starts it again.
   */
  isUneven(from: StoreSums, to: StoreSums, isLevelling: boolean): boolean
  /** A sample of regions to consider, best first. */
  candidates(from: StoreSums, lowest: StoreSums): readonly RegionRecord[]
  regionRefusal(region: RegionRecord, from: StoreSums): string | undefined
  refusal?(region: RegionRecord, to: StoreSums, from: StoreSums): string | undefined
  /** Lets a measure update totals that the round does not track. */
  moved?(from: StoreSums, to: StoreSums): void
  text(store: StoreSums): string
}

/** Bounds on the work of one run: source stores tried, and region-target pairs evaluated. */
const sourcesMax = 32
const pairsMax = 1_024
/** Timestamps wait for a run, so it tries no further source after this long. The next run continues with the untried ones. */
const searchMsMax = 10
/** Balancing counts as finished after this long without a move or a delayed move. */
const levellingMs = 10_000
/** The target must stay below the source's old score even if the region is this much heavier than reported, so no move is ever undone. */
const weightMargin = 1.25
const explainedMax = 8

interface Run {
  readonly round: Round
  readonly measure: Measure
  readonly decisions: Decisions
  readonly mean: number
  pairs: number
  delay: string | undefined
}

/** Moves leaders or replicas from the highest-scoring stores to the lowest. Balance schedulers differ in the measure they pass in. */
export class Leveller implements Scheduler {
  readonly #move: Move
  readonly #measure: (round: Round) => Measure
  /** Sources that had nothing to move. They are skipped until the others have been tried. */
  readonly #tried = new Set<StoreId>()
  #busyAtMs = -Infinity

  constructor(move: Move, measure: (round: Round) => Measure) {
    this.#move = move
    this.#measure = measure
  }

  run(round: Round, decisions: Decisions): string {
    const measure = this.#measure(round)
    const stores = ascending([...measure.stores], measure)
    const lowest = stores[0]
    const highest = stores.at(-1)
    if (lowest === undefined || highest === undefined) return `no store can take ${measure.name}`
    const span = spanText(measure, highest, lowest)
    if (!this.#isUneven(round, measure, highest, lowest)) return `${measure.name} are within the tolerance: ${span}`
    const run: Run = {
      round,
      measure,
      decisions,
      mean: meanOf(stores, store => measure.score(store, 0)),
      pairs: 0,
      delay: undefined,
    }
    const moves = this.#level(run, stores)
    if (moves > 0) return `${measure.name} are being moved: ${span}`
    if (run.delay === undefined) return `${measure.name} are uneven, and none of the examined regions can move: ${span}`
    if (round.nowMs - this.#busyAtMs < levellingMs) this.#busyAtMs = round.nowMs
    return `${measure.name} are uneven: ${span}; waiting: ${run.delay}`
  }

  #isUneven({ nowMs }: Round, measure: Measure, from: StoreSums, to: StoreSums): boolean {
    return measure.isUneven(from, to, nowMs - this.#busyAtMs < levellingMs)
  }

  #level(run: Run, stores: StoreSums[]): number {
    const { round, measure, decisions } = run
    const able = stores.filter(store => decisions.accepts(0, store.storeId, this.#move.targetRefusal(round, store)))
    const untilMs = round.elapsedMs() + searchMsMax
    let moves = 0
    for (let left = sourcesMax; left > 0 && run.pairs < pairsMax; left--) {
      const highest = ascending(stores, measure).at(-1)!
      const targets = this.#ready(
        run,
        ascending(able, measure).filter(to => this.#isUneven(round, measure, highest, to)),
        'add',
      )
      const [lowest] = targets
      if (lowest === undefined) break
      const sources = stores
        .filter(from => !this.#tried.has(from.storeId) && this.#isUneven(round, measure, from, lowest))
        .reverse()
      const [source] = this.#ready(run, sources, 'remove', 1)
      if (source === undefined) {
        this.#tried.clear()
        break
      }
      const regions = measure.candidates(source, lowest)
      let hasSingleMove: boolean | undefined
      const mayMoveWhole = (): boolean => !(hasSingleMove ??= this.#hasSingleMove(round, measure, regions, source))
      if (regions.some(region => this.#tryRegion(run, region, source, targets, mayMoveWhole))) moves++
      else this.#tried.add(source.storeId)
      if (round.elapsedMs() > untilMs) break
    }
    return moves
  }

  /**
   * The stores that are not rate-limited. A store on the wrong side of the mean never replaces a delayed one, because that move
   * would have to be made again.
   * @param stores  best first
   */
  #ready(run: Run, stores: readonly StoreSums[], way: 'add' | 'remove', countMax = Infinity): readonly StoreSums[] {
    const ready: StoreSums[] = []
    let isAnyDelayed = false
    for (const store of stores) {
      const excess = run.measure.score(store, 0) - run.mean
      if (ready.length === countMax || (isAnyDelayed && (way === 'add' ? excess >= 0 : excess <= 0))) break
      const delay = this.#move.delay(run.round, store, way)
      if (run.decisions.accepts(0, store.storeId, delay)) ready.push(store)
      else isAnyDelayed = true
      run.delay ??= delay
    }
    return ready
  }

  #tryRegion(
    run: Run,
    region: RegionRecord,
    source: StoreSums,
    targets: readonly StoreSums[],
    mayMoveWhole: () => boolean,
  ): boolean {
    const { round, measure, decisions } = run
    const move = this.#move
    // A transfer candidate may have been sampled from the target's followers, so any store may lead it.
    const from = move.of === 'leader' ? round.leaderOf(region) : source
    if (from === undefined || run.pairs++ >= pairsMax) return false
    if (from !== source && (measure.score(from, 0) <= run.mean || move.delay(round, from, 'remove') !== undefined))
      return false
    if (!decisions.accepts(region.regionId, 0, this.#regionRefusal(round, measure, region, from))) return false
    const possible = this.#possible(region, targets).filter(to => !this.#isNodeTaken(round, region, from, to))
    const isAlone = this.#movesAlone(round, region, from)
    for (const to of [...possible.filter(isAlone), ...possible.filter(one => !isAlone(one))]) {
      run.pairs++
      const refusal = this.#refusal(round, measure, region, from, to)
      if (refusal === undefined && !isAlone(to) && !mayMoveWhole()) return false
      const others =
        refusal ??
        this.#memberDelay(round, measure, region, { from, to }) ??
        this.#followers(round, measure, region, { from, to })
      if (typeof others === 'string') {
        decisions.accepts(region.regionId, to.storeId, others)
        continue
      }
      const delay = swapsDelay(round, others)
      run.delay ??= delay
      if (!decisions.accepts(region.regionId, to.storeId, delay)) continue
      const swaps = [{ from, to }, ...others]
      const plan = others.length === 0 ? move.plan(round, region, from, to) : swapPlan(round, region, swaps)
      if (plan === undefined) return false
      round.start(decisions, region, plan, spanText(measure, from, to))
      for (const swap of swaps) measure.moved?.(swap.from, swap.to)
      this.#busyAtMs = round.nowMs
      return true
    }
    return false
  }

  /** Whether the store can be relieved within the copysets, now or after a delay. That copies one replica instead of all. */
  #hasSingleMove(round: Round, measure: Measure, regions: readonly RegionRecord[], from: StoreSums): boolean {
    const lower = measure.stores.filter(to => this.#isUneven(round, measure, from, to))
    // The region is checked first: one that an operator is moving to the store has no replica there yet.
    return regions.some(
      region =>
        this.#regionRefusal(round, measure, region, from) === undefined &&
        this.#possible(region, lower.filter(this.#movesAlone(round, region, from))).some(
          to =>
            !this.#isNodeTaken(round, region, from, to) &&
            this.#refusal(round, measure, region, from, to) === undefined,
        ),
    )
  }

  /**
   * A replica in a vacancy has to move again when the vacancy closes. So it waits for a member of its copyset that is emptier, and is
   * only at a rate limit now.
   */
  #memberDelay(round: Round, measure: Measure, region: RegionRecord, { from, to }: Swap): string | undefined {
    if (this.#move.of === 'leader') return undefined
    const isMember = asMember(round, region, from.storeId)
    if (isMember(to.storeId)) return undefined
    const emptier = measure.stores.filter(one => isMember(one.storeId) && measure.score(one, 0) < measure.score(to, 0))
    const member = this.#possible(region, emptier).find(
      one =>
        !this.#isNodeTaken(round, region, from, one) && this.#refusal(round, measure, region, from, one) === undefined,
    )
    return member && `store ${member.storeId} is in the region's copyset, and will take it`
  }

  /** A test for the targets to which the other voters need not follow. */
  #movesAlone(round: Round, region: RegionRecord, from: StoreSums): (to: StoreSums) => boolean {
    if (this.#move.of === 'leader') return () => true
    const isWithin = withinCopyset(round, region, from.storeId)
    return to => isWithin(to.storeId)
  }

  /**
   * The swaps of the other voters that keep the region within a copyset. Together with the first they must lower the sum of the squared
   * scores, as a single move does, so that balancing ends.
   * @returns the swaps, or why the region may not move
   */
  #followers(round: Round, measure: Measure, region: RegionRecord, first: Swap): readonly Swap[] | string {
    const { from, to } = first
    if (this.#movesAlone(round, region, from)(to)) return []
    const outside = `store ${to.storeId} is outside the region's copyset`
    // Requests move with the leader, so the followers do not change the scores.
    const isOfLeader = this.#move === moveLeader
    const half = (weightMargin * measure.weight(region)) / 2
    const changeBy = (swaps: readonly Swap[]): number =>
      swaps.reduce((sum, swap) => sum + measure.score(swap.to, half) - measure.score(swap.from, -half), 0)
    const ways = waysToFollow(round, region, first).toSorted((left, right) =>
      isOfLeader ? left.length - right.length : changeBy(left) - changeBy(right),
    )
    if (ways.length === 0)
      return round.isOutsideCopysets(region) ? [] : `${outside}, and the other voters have no store to follow it to`
    let refusal: string | undefined
    for (const others of ways.filter(way => isOfLeader || changeBy([first, ...way]) < 0)) {
      const why =
        swapsRefusal(round, region, [first, ...others]) ??
        others.flatMap(swap => measure.refusal?.(region, swap.to, swap.from) ?? [])[0]
      if (why === undefined) return others
      refusal ??= why
    }
    return `${outside}, and the other voters cannot follow: ${refusal ?? 'their stores would become too uneven'}`
  }

  /**
   * Whether the target's node already has a voter of the region. With few nodes this rules out most stores, so they do not count against
   * the run's budget.
   */
  #isNodeTaken({ views }: Round, region: RegionRecord, from: StoreSums, { view: { node } }: StoreSums): boolean {
    if (this.#move.of === 'leader' || node?.takesOneVoter !== true || node === from.view.node) return false
    const voters = region.peers().filter(peer => peer.role === 'voter')
    return (
      voters.some(peer => peer.storeId === from.storeId) && voters.some(peer => views.get(peer.storeId)?.node === node)
    )
  }

  /** The possible targets: a leader moves to a store that has a replica, a replica to a store that has none. */
  #possible(region: RegionRecord, stores: readonly StoreSums[]): readonly StoreSums[] {
    const there = region.peers().map(peer => peer.storeId)
    const leader = region.leaderStore
    return stores.filter(
      ({ storeId }) => storeId !== leader && there.includes(storeId) === (this.#move.of === 'leader'),
    )
  }

  #regionRefusal(round: Round, measure: Measure, region: RegionRecord, from: StoreSums): string | undefined {
    const {
      cluster: { cooldowns },
      nowMs,
    } = round
    return (
      this.#move.regionRefusal(round, region) ??
      round.cluster.labels.scheduleRefusal(region) ??
      measure.regionRefusal(region, from) ??
      cooldowns.refusal(region.regionId, 'failure', nowMs) ??
      (this.#move.of === 'replica' ? cooldowns.refusal(region.regionId, 'replica', nowMs) : undefined) ??
      (region.leaderStore === from.storeId ? cooldowns.refusal(region.regionId, 'leader', nowMs) : undefined)
    )
  }

  #refusal(round: Round, measure: Measure, region: RegionRecord, from: StoreSums, to: StoreSums): string | undefined {
    if (!this.#isUneven(round, measure, from, to)) return `no move is needed: ${spanText(measure, from, to)}`
    if (measure.score(to, weightMargin * measure.weight(region)) >= measure.score(from, 0)) {
      return `the move would leave store ${to.storeId} at least as loaded as store ${from.storeId} is now`
    }
    return measure.refusal?.(region, to, from) ?? this.#move.refusal(round, region, from, to)
  }

  explain(round: Round, region: RegionRecord): readonly string[] {
    const measure = this.#measure(round)
    const move = this.#move
    const stores = ascending(
      [...round.stores.values()].filter(({ view }) => view.meta.state !== 'tombstone'),
      measure,
    )
    const from =
      move.of === 'leader'
        ? round.leaderOf(region)
        : stores.filter(one => region.peerOn(one.storeId) !== undefined).at(-1)
    if (from === undefined) return ['its leader has not reported']
    const refusal = this.#regionRefusal(round, measure, region, from)
    const isTaken = (to: StoreSums): number => Number(this.#isNodeTaken(round, region, from, to))
    const targets = this.#possible(region, stores)
      .toSorted((left, right) => isTaken(left) - isTaken(right))
      .slice(0, explainedMax)
    if (refusal !== undefined || targets.length === 0) return [refusal ?? 'there is no other store for it']
    return targets.map(to => {
      const others =
        move.targetRefusal(round, to) ??
        this.#refusal(round, measure, region, from, to) ??
        this.#memberDelay(round, measure, region, { from, to }) ??
        this.#followers(round, measure, region, { from, to })
      const reason =
        typeof others === 'string'
          ? others
          : (move.delay(round, from, 'remove') ?? move.delay(round, to, 'add') ?? swapsDelay(round, others))
      return `${move.of} from store ${from.storeId} to store ${to.storeId}: ${reason ?? 'it may be chosen'}`
    })
  }
}

/** Sorts stores in place, lowest score first. */
const ascending = (stores: StoreSums[], measure: Measure): StoreSums[] =>
  stores.sort((left, right) => measure.score(left, 0) - measure.score(right, 0))

const spanText = (measure: Measure, high: StoreSums, low: StoreSums): string =>
  `store ${high.storeId} has ${measure.text(high)}, store ${low.storeId} has ${measure.text(low)}`
