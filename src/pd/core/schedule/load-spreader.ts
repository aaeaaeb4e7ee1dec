import type { RegionId, StoreId } from '../../../common/ids.js'
import { busyPercentMin, loadSplitSecondsMax } from '../../../wire/schedule-messages.js'
import { planOf, type OperatorPlan } from '../operators/operator-steps.js'
import { keyBytes, textRangesOverlap } from '../key-text.js'
import type { RegionRecord } from '../regions/region-record.js'
import { swapsDelay, swapsRefusal } from './copyset-moves.js'
import type { Decisions } from './decisions.js'
import { busyRefusal, leaderTargetRefusal, unstableRefusal } from './filters.js'
import { estimateLoad, type LoadEstimate } from './load-estimate.js'
import { planLoad, type LoadMove, type LoadPlan } from './load-plan.js'
import { moveLeader, moveReplica, placeOf, transferLeader } from './moves.js'
import type { Round } from './round.js'
import { scatterSteps, swapPlan } from './scatter-plan.js'

/**
 * The time allowed for a split, which covers delivering the operator and sampling the load. After that the region counts as indivisible.
 */
const splitMsMax = 1_000 * loadSplitSecondsMax + 7_000
/** Moves that have not started after this long are dropped, and the load is measured again. */
const movesMsMax = 60_000
/** Loaded stores stall briefly, which cancels operators. A move is tried this often, and waits this long while it is refused. */
const triesMax = 3
const refusedMsMax = 15_000
/** After a failed operator, a region is not moved for this share of the cooldown, and not split for the whole cooldown. */
const failureShare = 1 / 6
/** A store is relieved only if another is this much less busy. An evenly saturated cluster is left alone, whatever its requests. */
const busyGapMin = 0.1
/** The pause after a plan that found nothing to do. */
const idlePauseMs = 10_000
/** After this long without a run the scheduler has been paused, and its plan and measurement are out of date. */
const pausedMsMin = 5_000
/** The unit of an operator's `loadShares`. */
const wholeShare = 1_000_000

interface Split {
  readonly region: RegionRecord
  readonly shares: readonly number[]
}

/** A region's unfinished moves, and the state of the first. */
interface Job {
  readonly moves: readonly LoadMove[]
  tries: number
  refusedAtMs?: number | undefined
}

/** The state of one pass: the splits and moves that are planned from one measurement. */
interface Pass {
  readonly estimate: LoadEstimate
  readonly overloaded: readonly StoreId[]
  readonly reason: string
  untilMs: number
  splits: readonly Split[]
  /** The regions that this pass has created. */
  readonly parts: Set<RegionId>
  jobs: Map<RegionId, Job>
}

/**
 * Relieves stores whose event loop is busy while others have less load. Request rates change as load is spread, so it works in
 * passes, each on one measurement:
 *
 *   measure all stores ─► plan ─► split regions into parts that fit the other stores ─► plan ─► move leaders, then followers
 */
export class LoadSpreader {
  #pass: Pass | undefined
  #ranAtMs = Infinity

  /** @returns a verdict, or undefined if no store needs relief */
  run(round: Round, decisions: Decisions): string | undefined {
    const {
      nowMs,
      cluster: {
        heat: { busy },
      },
    } = round
    if (nowMs - this.#ranAtMs > pausedMsMin) {
      this.#pass = undefined
      busy.restart(nowMs)
    }
    this.#ranAtMs = nowMs
    const pass = (this.#pass ??= begin(round, decisions))
    if (pass === undefined) return undefined
    if (pass.splits.length > 0 && collectParts(round, pass)) adopt(round, decisions, pass, plan(round, pass, false))
    for (const [id, job] of pass.jobs) advance(round, decisions, pass, id, job)
    const isOver = pass.splits.length === 0 && (pass.jobs.size === 0 || nowMs >= pass.untilMs)
    busy.spreadingUntilMs = isOver ? nowMs : pass.untilMs
    if (!isOver) return `load is being spread: ${pass.reason}`
    this.#pass = undefined
    busy.restart(nowMs)
    return undefined
  }
}

function begin(round: Round, decisions: Decisions): Pass | undefined {
  const {
    nowMs,
    serving,
    cluster: {
      heat: { busy },
      tree,
    },
  } = round
  const measured = busy.measurement(
    serving.map(store => store.storeId),
    nowMs,
  )
  const estimate = measured && estimateLoad(measured, tree)
  if (estimate === undefined) return undefined
  const stores = [...estimate.stores].sort(([, left], [, right]) => right.load - left.load)
  const bound = ((1 + estimate.tolerance) * stores.reduce((sum, [, { load }]) => sum + load, 0)) / stores.length
  const busyMin = Math.max(busyPercentMin / 100, busyGapMin + Math.min(...stores.map(([, store]) => store.busy)))
  const overloaded = stores.flatMap(([id, store]) =>
    busy.isLongBusy(id) && store.busy >= busyMin && store.load > bound ? [id] : [],
  )
  if (overloaded.length === 0) return undefined
  const textOf = (id: StoreId): string => `store ${id} is ${Math.round(100 * estimate.stores.get(id)!.busy)}% busy`
  const reason = `${textOf(overloaded[0]!)}, and ${textOf(stores.at(-1)![0])}`
  const pass: Pass = { estimate, overloaded, reason, untilMs: nowMs, splits: [], parts: new Set(), jobs: new Map() }
  adopt(round, decisions, pass, plan(round, pass, true))
  if (pass.splits.length + pass.jobs.size > 0) return pass
  decisions.accepts(0, overloaded[0]!, `${reason}, but no split or move would relieve it`)
  busy.restart(nowMs, idlePauseMs)
  return undefined
}

function plan(round: Round, { estimate, overloaded, parts }: Pass, maySplit: boolean): LoadPlan {
  const {
    nowMs,
    ranges,
    cluster: { cooldowns, labels },
  } = round
  const isFree = (region: RegionRecord, share: number): boolean =>
    !ranges.some(range => textRangesOverlap(region, range)) &&
    cooldowns.refusal(region.regionId, 'failure', nowMs, share) === undefined &&
    (busyRefusal(round, region) ?? labels.scheduleRefusal(region)) === undefined
  const isRested = ({ regionId }: RegionRecord): boolean =>
    (cooldowns.refusal(regionId, 'leader', nowMs) ?? cooldowns.refusal(regionId, 'replica', nowMs)) === undefined
  return planLoad(round, estimate, {
    overloaded,
    mayMove: region => isFree(region, failureShare) && (parts.has(region.regionId) || isRested(region)),
    maySplit: region => maySplit && isFree(region, 1),
  })
}

function adopt(round: Round, decisions: Decisions, pass: Pass, { splits, moves }: LoadPlan): void {
  pass.splits = [...splits].map(([id, shares]) => ({ region: round.cluster.tree.byId(id)!, shares }))
  pass.jobs = new Map([...moves].map(([id, own]) => [id, { moves: own, tries: 0 }]))
  pass.untilMs = round.nowMs + (splits.size > 0 ? splitMsMax : movesMsMax)
  for (const { region, shares } of pass.splits) {
    const loadShares = shares.map(share => Math.ceil(wholeShare * share))
    round.start(
      decisions,
      region,
      planOf({ kind: 'splitRegion', ...placeOf(region), keys: [], loadShares }),
      pass.reason,
    )
  }
}

/** Gives the parts of the finished splits their costs. @returns false while a split is still expected */
function collectParts({ nowMs, cluster: { tree, operators, heat } }: Round, pass: Pass): boolean {
  const partsOf = ({ region, shares }: Split): readonly RegionRecord[] =>
    tree.scan(keyBytes(region.start), keyBytes(region.end), shares.length + 1)
  const isRunning = ({ region }: Split): boolean => operators.of(region.regionId)?.kind === 'splitRegion'
  // PD can learn of the parts in any order, and can move only those whose leader has reported.
  const isExpected = (split: Split): boolean => {
    const parts = partsOf(split)
    return (
      isRunning(split) ||
      parts.some((part, at) => part.term === 0 || part.start !== (parts[at - 1]?.end ?? split.region.start))
    )
  }
  if (nowMs < pass.untilMs && pass.splits.some(isExpected)) return false
  for (const split of pass.splits) {
    const {
      region: { regionId },
      shares,
    } = split
    if (isRunning(split) && operators.pendingOf(regionId)?.source === 'scheduler')
      operators.cancel(regionId, 'its load cannot be divided')
    const parts = partsOf(split)
    const cost = pass.estimate.regions.get(regionId)!
    // With fewer parts than requested, only the next measurement knows their costs. Until then the region counts as whole.
    if (parts.length !== shares.length) continue
    for (const [at, part] of parts.entries()) {
      pass.estimate.regions.set(part.regionId, {
        leader: cost.leader * shares[at]!,
        replica: cost.replica * shares[at]!,
      })
      pass.parts.add(part.regionId)
    }
  }
  heat.busy.restart(nowMs)
  return true
}

/** Starts the region's next move if it can. A move that fails for good cancels the later ones, which build on it. */
function advance(round: Round, decisions: Decisions, pass: Pass, id: RegionId, job: Job): void {
  const {
    nowMs,
    cluster: { tree, operators },
  } = round
  const [region, [move, ...rest]] = [tree.byId(id), job.moves]
  if (operators.of(id) !== undefined) return
  if (region === undefined || move === undefined || nowMs >= pass.untilMs) return void pass.jobs.delete(id)
  const hasArrived =
    move.from === undefined || (region.peerOn(move.from) === undefined && region.peerOn(move.to) !== undefined)
  if (hasArrived && (!move.leads || region.leaderStore === move.to))
    return void pass.jobs.set(id, { moves: rest, tries: 0 })
  if (job.tries === triesMax || nowMs - (job.refusedAtMs ?? nowMs) >= refusedMsMax) return void pass.jobs.delete(id)
  const next = operatorFor(round, region, hasArrived ? { ...move, from: undefined, others: [] } : move)
  job.refusedAtMs = 'isRefusal' in next && next.isRefusal ? (job.refusedAtMs ?? nowMs) : undefined
  if ('reason' in next) return void decisions.accepts(id, move.to, next.reason)
  job.tries++
  round.start(decisions, region, next, pass.reason)
}

function operatorFor(
  round: Round,
  region: RegionRecord,
  { from: replaced, to: target, leads, others = [] }: LoadMove,
): OperatorPlan | { readonly reason: string; readonly isRefusal: boolean } {
  const from = replaced === undefined ? round.leaderOf(region) : round.stores.get(replaced)
  const to = round.stores.get(target)
  if (from === undefined || to === undefined || region.peerOn(from.storeId) === undefined) {
    return { reason: 'the region has changed since the move was planned', isRefusal: true }
  }
  const isLeaders = region.leaderStore === from.storeId
  const kind = replaced === undefined ? transferLeader : leads && isLeaders ? moveLeader : moveReplica
  const delay = kind.regionRefusal(round, region) ?? kind.delay(round, from, 'remove') ?? kind.delay(round, to, 'add')
  if (delay !== undefined) return { reason: delay, isRefusal: false }
  const refusal =
    kind.refusal(round, region, from, to) ??
    (leads ? (leaderTargetRefusal(round, to) ?? unstableRefusal(round, region, target)) : undefined)
  if (refusal !== undefined) return { reason: refusal, isRefusal: true }
  const waiting = { reason: 'PD is waiting to allocate more ids', isRefusal: false }
  if (others.length > 0) {
    const swaps = [{ from, to }]
    for (const other of others) {
      const source = round.stores.get(other.from)
      const store = round.stores.get(other.to)
      if (source === undefined || store === undefined) return { reason: 'a store has been removed', isRefusal: true }
      swaps.push({ from: source, to: store })
    }
    const why = swapsRefusal(round, region, swaps)
    const reason = why ?? swapsDelay(round, swaps)
    if (reason !== undefined) return { reason, isRefusal: why !== undefined }
    const whole = swapPlan(round, region, swaps, target)
    return whole === undefined ? waiting : { ...whole, name: 'moveLeader' }
  }
  if (kind !== moveReplica || !leads) return kind.plan(round, region, from, to) ?? waiting
  const voters = region
    .peers()
    .flatMap(peer => (peer.role !== 'voter' ? [] : peer.storeId === replaced ? target : peer.storeId))
  const [first, ...steps] = scatterSteps(round, region, { voters, leader: target }) ?? []
  return first === undefined ? waiting : { name: 'moveLeader', steps: [first, ...steps] }
}
