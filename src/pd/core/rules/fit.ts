import type { PeerId, StoreId } from '../../../common/ids.js'
import { sharedLevels } from '../../../meta/labels.js'
import { areRivals } from '../stores/nodes.js'
import type { PeerView } from '../peer-view.js'
import { nodesIn, type StoreView } from '../stores/store-view.js'
import { assign } from './assignment.js'
import { matches } from './constraints.js'
import type { KeyRules } from './layout.js'
import { isVoting, type PlacementRule } from './rule.js'

/** The inputs for fitting a region to its rules. Which `peers` count differs between repairs and reports of violations. */
export interface FitCase {
  readonly peers: readonly PeerView[]
  readonly rules: KeyRules
  readonly stores: ReadonlyMap<StoreId, StoreView>
}

/** The assignment of replicas to rules. */
export interface RegionFit {
  /** The replicas of each rule, in rule order. Fewer than a rule's count means that some are missing. */
  readonly served: readonly (readonly PeerView[])[]
  /** The replicas that no rule needs, worst first. */
  readonly spare: readonly PeerView[]
}

/** The cap on a replica's nearness, which is the number of location labels that it shares with the others. */
const nearMax = 255
const rankMax = 63
/** The limit on the voter combinations that are tried for a region that has several replicas on one node. */
const choicesMax = 32
/**
 * The cost weights of an assignment. Each exceeds the sum of all lower ones for up to 47 replicas (core/rules/rule.ts). The priorities are
 * thus: fill every rule, keep responsive voters, isolate replicas, avoid role changes, and have the leader where the rules want it.
 */
const weights = (() => {
  const rank = 1
  const leading = rank * 2 ** 12
  const role = leading * 2 ** 6
  const near = role * 2 ** 6
  const silent = near * 2 ** 14
  const missing = silent * 2 ** 6
  return { rank, leading, role, near, silent, missing }
})()

export const labelsOf = (view: PeerView, stores: FitCase['stores']): StoreView['meta']['labels'] =>
  stores.get(view.peer.storeId)?.meta.labels ?? {}

export const serves = (view: PeerView, rule: PlacementRule, stores: FitCase['stores']): boolean =>
  rule.fallback !== undefined || matches(labelsOf(view, stores), rule.constraints)

/** The number of location labels that two stores share. Their node counts as one more, whatever the labels are. */
export function sharedBy(
  left: StoreView | undefined,
  right: StoreView | undefined,
  locationLabels: readonly string[],
): number {
  if (left === undefined || right === undefined) return 0
  return (
    sharedLevels(left.meta.labels, right.meta.labels, locationLabels) +
    Number(left.node !== undefined && left.node === right.node)
  )
}

/** The number of locations that a replica shares with all others. */
export function nearnessOf(view: PeerView, { peers, rules, stores }: FitCase): number {
  const own = stores.get(view.peer.storeId)
  let near = 0
  for (const other of peers)
    if (other !== view) near += sharedBy(own, stores.get(other.peer.storeId), rules.locationLabels)
  return Math.min(near, nearMax)
}

/** The replicas among `views` that cannot vote together with one on this store, because they are on its node. */
export const rivalsOf = (store: StoreId, views: readonly PeerView[], stores: FitCase['stores']): readonly PeerView[] =>
  views.filter(({ peer }) => areRivals(nodesIn(stores), store, peer.storeId))

/** The replicas of each node that takes one voter and has several replicas. */
function rivalGroupsOf({ peers, stores }: FitCase): readonly PeerView[][] {
  const groups: PeerView[][] = []
  for (const view of peers) {
    const node = stores.get(view.peer.storeId)?.node
    if (node?.takesOneVoter !== true || node.stores.length === 1 || groups.some(group => group.includes(view))) continue
    const rivals = rivalsOf(view.peer.storeId, peers, stores)
    if (rivals.length > 0) groups.push([view, ...rivals])
  }
  return groups
}

/**
 * Lists the ways to choose one voter from each group, each as the replicas that may then not vote. Beyond `choicesMax` combinations, a
 * group's first replica is the voter.
 */
function barredChoices(groups: readonly (readonly PeerView[])[]): readonly (readonly PeerView[])[] {
  return groups.reduce<readonly (readonly PeerView[])[]>(
    (choices, group) => {
      const voters = group.slice(0, Math.max(1, Math.floor(choicesMax / choices.length)))
      return choices.flatMap(barred => voters.map(voter => [...barred, ...group.filter(view => view !== voter)]))
    },
    [[]],
  )
}

const isVoter = ({ peer }: PeerView): boolean => peer.role !== 'learner'

const isMismatch = ({ role }: PlacementRule, { peer: { peerId } }: PeerView, leaderId: PeerId): boolean =>
  role === 'leader' ? peerId !== leaderId : role !== 'voter' && peerId === leaderId

/** Ranks replicas, best first: the leader, then by health, being caught up, free space and fewest regions. */
function ranksOf({ peers, stores }: FitCase, leaderId: PeerId): ReadonlyMap<PeerView, number> {
  const grades = new Map(
    peers.map(view => {
      const store = stores.get(view.peer.storeId)
      const isLow = store?.standing.isShortOfSpace === true
      const {
        peer: { peerId },
        isHealthy,
        isPending,
      } = view
      return [
        view,
        [peerId === leaderId ? 0 : 1, isHealthy ? 0 : 1, isPending ? 1 : 0, isLow ? 1 : 0, store?.regions ?? 0, peerId],
      ]
    }),
  )
  const compare = (left: PeerView, right: PeerView): number => {
    const one = grades.get(left)!
    const other = grades.get(right)!
    const at = one.findIndex((grade, index) => grade !== other[index])
    return at < 0 ? 0 : one[at]! - other[at]!
  }
  return new Map([...peers].sort(compare).map((view, rank) => [view, Math.min(rank, rankMax)]))
}

interface Seat {
  /** The index of the rule. */
  readonly at: number
  readonly rule: PlacementRule
  view: PeerView
}

/**
 * Swaps voter and learner roles where that isolates the voters better, because it is the voters that must survive the loss of a
 * location. Each swap reduces the labels that voters share, so the loop terminates.
 */
function partVoters(seats: readonly Seat[], { rules: { locationLabels }, stores }: FitCase, leaderId: PeerId): void {
  const voting = seats.filter(seat => isVoting(seat.rule))
  const learning = seats.filter(seat => !isVoting(seat.rule))
  const nearIn = (place: Seat, view: PeerView): number =>
    voting.reduce(
      (sum, seat) =>
        seat === place
          ? sum
          : sum + sharedBy(stores.get(view.peer.storeId), stores.get(seat.view.peer.storeId), locationLabels),
      0,
    )
  const mayChange = (seat: Seat, { rule, view }: Seat): boolean =>
    seat.view.isHealthy &&
    !seat.view.isPending &&
    view.peer.peerId !== leaderId &&
    serves(seat.view, rule, stores) &&
    serves(view, seat.rule, stores) &&
    rivalsOf(
      seat.view.peer.storeId,
      voting.map(one => one.view),
      stores,
    ).every(rival => rival === view)
  const changeOne = (): boolean =>
    learning.some(seat => {
      const place = voting.find(other => mayChange(seat, other) && nearIn(other, seat.view) < nearIn(other, other.view))
      if (place === undefined) return false
      const { view } = place
      place.view = seat.view
      seat.view = view
      return true
    })
  while (changeOne());
}

/**
 * Assigns a region's replicas to its rules at the lowest cost. Of the replicas on a node that takes one voter, at most one gets a voter
 * rule, so a second voter there is spare and its rule is short of a replica.
 * @param leaderId  the peer to treat as the leader
 */
export function fitRegion(of: FitCase, leaderId: PeerId): RegionFit {
  const {
    peers,
    stores,
    rules: { rules },
  } = of
  const [only] = rules
  const groups = rivalGroupsOf(of)
  const isEasy =
    rules.length === 1 &&
    peers.length <= only!.count &&
    groups.length === 0 &&
    peers.every(view => serves(view, only!, stores))
  if (isEasy) return { served: [peers], spare: [] }
  const ranks = ranksOf(of, leaderId)
  const near = new Map(peers.map(view => [view, nearnessOf(view, of)]))
  const slots = rules.flatMap((rule, at) =>
    Array.from({ length: Math.min(rule.count, peers.length) }, () => ({ rule, at })),
  )
  // A briefly silent voter keeps its place against a learner that is no better placed.
  const isWhole = peers.every(view => view.isHealthy || !isVoter(view))
  const costOf = (view: PeerView, rule: PlacementRule): number => {
    if (!serves(view, rule, stores)) return 2 * weights.missing
    const silent = isWhole || (isVoter(view) && view.isHealthy) ? 0 : weights.silent
    const role = isVoter(view) === isVoting(rule) ? 0 : weights.role
    const leading = isMismatch(rule, view, leaderId) ? weights.leading : 0
    // A rule that no store matches takes any replica, so it is filled last.
    const unmatched = rule.fallback === undefined ? 0 : weights.silent
    return unmatched + silent + near.get(view)! * weights.near + role + leading + ranks.get(view)! * weights.rank
  }
  const unfilled = slots.map(() => weights.missing)
  const byMerit = (left: PeerView, right: PeerView): number =>
    Number(isVoter(right)) - Number(isVoter(left)) || ranks.get(left)! - ranks.get(right)!
  const { chosen } = barredChoices(groups.map(group => group.toSorted(byMerit)))
    .map(barred => {
      const costs = slots.map(({ rule }) => [
        ...peers.map(view => (isVoting(rule) && barred.includes(view) ? 2 * weights.missing : costOf(view, rule))),
        ...unfilled,
      ])
      const columns = assign(costs)
      return { chosen: columns, cost: columns.reduce((sum, column, slot) => sum + costs[slot]![column]!, 0) }
    })
    .reduce((best, one) => (one.cost < best.cost ? one : best))
  const seats = chosen.flatMap((column, slot) =>
    column < peers.length ? [{ ...slots[slot]!, view: peers[column]! }] : [],
  )
  if (of.rules.learners > 0) partVoters(seats, of, leaderId)
  const served = rules.map((_rule, at) => seats.filter(seat => seat.at === at).map(seat => seat.view))
  const used = new Set(served.flat())
  const spare = peers
    .filter(view => !used.has(view))
    .sort((left, right) => near.get(right)! - near.get(left)! || ranks.get(right)! - ranks.get(left)!)
  return { served, spare }
}

/** The number of replicas that lead against their rule, or should lead and do not. */
export function leaderMismatches({ served }: RegionFit, { rules }: KeyRules, leaderId: PeerId): number {
  return rules.reduce((sum, rule, at) => sum + served[at]!.filter(view => isMismatch(rule, view, leaderId)).length, 0)
}

/**
 * How badly this replica would fit the rules as the leader; 0 if it fits.
 * @param known  the fit with this replica as leader, if already computed
 */
export function leaderPenalty(view: PeerView, of: FitCase, known?: RegionFit): number {
  const { rules, stores, peers } = of
  if (!rules.rules.some(rule => isVoting(rule) && serves(view, rule, stores))) return Infinity
  if (!rules.caresWhoLeads && peers.length <= rules.voters) return 0
  const { peerId } = view.peer
  const fit = known ?? fitRegion(of, peerId)
  return leaderMismatches(fit, rules, peerId) * 2 + (fit.spare.includes(view) ? 1 : 0)
}
