import type { StoreId } from '../../../common/ids.js'
import type { RegionRecord } from '../region-record.js'
import type { Decisions } from './decisions.js'
import type { Move } from './moves.js'
import type { Round, Scheduler } from './round.js'
import { meanOf } from './store-sums.js'
import type { StoreSums } from './store-sums.js'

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
    const [lowest, highest] = [stores[0], stores.at(-1)]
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
      if (measure.candidates(source, lowest).some(region => this.#tryRegion(run, region, source, targets))) moves++
      else this.#tried.add(source.storeId)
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

  #tryRegion(run: Run, region: RegionRecord, source: StoreSums, targets: readonly StoreSums[]): boolean {
    const { round, measure, decisions } = run
    const move = this.#move
    // A transfer candidate may have been sampled from the target's followers, so any store may lead it.
    const from = move.of === 'leader' ? round.leaderOf(region) : source
    if (from === undefined || run.pairs++ >= pairsMax) return false
    if (from !== source && (measure.score(from, 0) <= run.mean || move.delay(round, from, 'remove') !== undefined))
      return false
    if (!decisions.accepts(region.regionId, 0, this.#regionRefusal(round, measure, region, from))) return false
    const to = this.#possible(region, targets)
      .filter(target => !this.#isNodeTaken(round, region, from, target))
      .find(target => {
        run.pairs++
        return decisions.accepts(region.regionId, target.storeId, this.#refusal(round, measure, region, from, target))
      })
    const plan = to && move.plan(round, region, from, to)
    if (to === undefined || plan === undefined) return false
    round.start(decisions, region, plan, spanText(measure, from, to))
    measure.moved?.(from, to)
    this.#busyAtMs = round.nowMs
    return true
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
    const [there, leader] = [region.peers().map(peer => peer.storeId), region.leaderStore]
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
      const reason =
        move.targetRefusal(round, to) ??
        this.#refusal(round, measure, region, from, to) ??
        move.delay(round, from, 'remove') ??
        move.delay(round, to, 'add')
      return `${move.of} from store ${from.storeId} to store ${to.storeId}: ${reason ?? 'it may be chosen'}`
    })
  }
}

/** Sorts stores in place, lowest score first. */
const ascending = (stores: StoreSums[], measure: Measure): StoreSums[] =>
  stores.sort((left, right) => measure.score(left, 0) - measure.score(right, 0))

const spanText = (measure: Measure, high: StoreSums, low: StoreSums): string =>
  `store ${high.storeId} has ${measure.text(high)}, store ${low.storeId} has ${measure.text(low)}`
