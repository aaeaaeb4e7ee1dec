import type { StoreId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { majorityOf } from '../../common/quorum.js'
import { keyBytes } from './key-text.js'
import { peerViewOf, silenceOf, type PeerView } from './peer-view.js'
import { leaderText, rulesOf, sharedLabels, type PlacementConfig, type PlacementRules } from './placement.js'
import type { RegionRecord } from './regions/region-record.js'
import { allows, constraintsText, failedConstraints, isTogether } from './rules/constraints.js'
import type { CopysetMap } from './rules/copysets.js'
import { fitRegion, labelsOf, leaderPenalty, nearnessOf, rivalsOf, type FitCase, type RegionFit } from './rules/fit.js'
import { isVoting, ruleName, type PlacementRule } from './rules/rule.js'
import { relaxed, unmatchedText } from './rules/unmatched.js'
import type { StoreLiveness } from './stores/store-liveness.js'
import { hasSpaceFor, spaceText, type SpaceConfig } from './stores/store-space.js'
import type { StoreView } from './stores/store-view.js'

export interface ReplicaConfig extends SpaceConfig, PlacementConfig {
  readonly lowSpaceRatio: number
  /** `max-replicas`: voters each region should have, where no rule says otherwise. */
  readonly maxReplicas: number
  readonly isolationLevel: string
  readonly storeDisconnectMs: number
  readonly maxStoreDownMs: number
  /** `learner-timeout`: a learner that makes no progress for this long is removed, and another store is tried. */
  readonly learnerTimeoutMs: number
  /** `max-pending-peer-count`: the number of replicas that may be added to one store at a time. */
  readonly maxPendingPeers: number
}

/** What the checker needs to know beyond the region: other work in progress, and earlier failures. */
export interface CheckContext {
  /** How long the region's learner has made no progress. */
  readonly stuckMs: number
  /** The store on which PD is creating a replica of this region. */
  readonly newOn?: StoreId | undefined
  /** The number of replicas being added to a store. */
  readonly joiningOn: (store: StoreId) => number
  /** The number of the checker's new replicas that get their snapshot from a store. */
  readonly repairsFrom?: (store: StoreId) => number
  /** The reason to avoid a store for now, if any. */
  readonly avoided: (store: StoreId) => string | undefined
  /** The reason why a store should get no leaders now, such as being evicted or slow. */
  readonly leadsNot?: (store: StoreId) => string | undefined
  /** Whether the verdict keeps new replicas off a store, such as a slow one. A repair still uses it if no other is as well placed. */
  readonly isBarred?: (store: StoreId) => boolean
  /** The copysets of these stores; undefined if there are none. */
  readonly copysetsIn?: (stores: ReadonlyMap<StoreId, StoreView>) => CopysetMap | undefined
  /** Called before the stores are scored for a new replica. If it returns false, the region gets no step now. */
  readonly mayScore?: (() => boolean) | undefined
  /** What the stores report about their connections to each other. */
  readonly links?: Pick<StoreLiveness, 'instability' | 'compareTargets'>
}

export const emptyContext: CheckContext = {
  stuckMs: 0,
  joiningOn: () => 0,
  avoided: () => undefined,
}

/** The next step that one region needs. `reason` is shown by `explain`. */
export type ReplicaStep =
  | { readonly kind: 'addLearner'; readonly storeId: StoreId; readonly reason: string }
  | {
      readonly kind: 'promoteLearner' | 'removePeer' | 'transferLeader' | 'demoteVoter'
      readonly peer: PeerRef
      readonly reason: string
      /** The peer is removed because its store failed to build it. */
      readonly isFailure?: true
    }
  /** Promotes the learner `by` and, in the same change, demotes `peer`, which is then removed unless it `stays`. */
  | {
      readonly kind: 'replacePeer'
      readonly peer: PeerRef
      readonly by: PeerRef
      readonly reason: string
      readonly stays?: true
    }
  /** Different placement rules begin at each of these keys. */
  | { readonly kind: 'splitRegion'; readonly keys: readonly Uint8Array[]; readonly reason: string }
  /** isSaturated: the region needs a replica, but the chosen store is already receiving too many, or the leader's is sending too many. */
  | { readonly kind: 'none'; readonly reason: string; readonly isSaturated?: true }

const none = (reason: string): ReplicaStep => ({ kind: 'none', reason })
/** The region has the replicas that its rules require, although some may not respond. */
export const inPlace = none('all replicas are in place')
const postponed = none('it waits for a free slot')
/** A learner that makes no progress for this long is mentioned in the reason. */
const stuckReportMs = 30_000
/** The most keys at which one operator splits. */
const splitKeysMax = 64

/** The inputs for checking one region. */
interface Site extends FitCase {
  readonly region: RegionRecord
  /** All peers, including lost ones. `peers` has only those that are not lost. */
  readonly views: readonly PeerView[]
  readonly voters: readonly PeerView[]
  readonly config: ReplicaConfig
  readonly layout: PlacementRules
  readonly around: CheckContext
  readonly fit: RegionFit
}

/**
 * Chooses a region's next step toward its placement rules (core/rules). It makes one change at a time: a learner is added, catches up and
 * is promoted, and only then is a surplus or lost peer removed. The number of good replicas thus never falls, except for surplus ones, and
 * a removal must leave a healthy majority. A silent store keeps its replicas for maxStoreDownMs, because moving data is expensive.
 */
export function checkReplicas(
  region: RegionRecord,
  stores: ReadonlyMap<StoreId, StoreView>,
  config: ReplicaConfig,
  around: CheckContext = emptyContext,
): ReplicaStep {
  if (region.leaderId === 0) return none('no leader has reported')
  const views = region.peers().map(peer => peerViewOf(peer, region, stores, config, true))
  if (views.some(({ peer }) => peer.role === 'incomingVoter' || peer.role === 'demotingVoter')) {
    return none('a joint change is under way')
  }
  const layout = rulesOf(config, views.length)
  const borders = layout.bordersIn(region.start, region.end, splitKeysMax)
  if (borders.length > 0)
    return { kind: 'splitRegion', keys: borders.map(keyBytes), reason: 'different rules apply to a part of its keys' }
  const given = layout.at(region.start)
  const peers = views.filter(view => !view.isLost)
  const rules = relaxed(given, stores)
  const voters = views.filter(({ peer }) => peer.role === 'voter')
  const fit = fitRegion({ peers, rules, stores }, region.leaderId)
  const site: Site = { peers, rules, stores, config, region, views, voters, layout, around, fit }
  const repair = isWhole(site)
    ? undefined
    : (leaveUseless(site) ?? abandonLearner(site) ?? finishLearner(site) ?? removeSurplus(site) ?? addMissing(site))
  if (repair !== undefined && (repair.kind !== 'none' || repair === postponed)) return repair
  return (
    moveLeader(site) ??
    repair ??
    spread(site) ??
    (rules === given ? inPlace : none(`the replicas stay: ${unmatchedText(given.rules, stores)!}`))
  )
}

/** The common case, which needs no repair: only voters, and as many as each rule requires. */
const isWhole = ({ views, voters, fit, rules }: Site): boolean =>
  voters.length === views.length &&
  views.every(view => !view.isLost) &&
  fit.spare.length === 0 &&
  rules.learners === 0 &&
  rules.voters === voters.length

const isLearner = ({ peer }: PeerView): boolean => peer.role === 'learner'
/** The peers that are assigned to voter rules, or to learner rules. */
const serving = ({ fit, rules }: Site, isVote: boolean): readonly PeerView[] =>
  fit.served.flatMap((views, at) => (isVoting(rules.rules[at]!) === isVote ? views : []))

function leaveUseless({ views, voters, fit }: Site): ReplicaStep | undefined {
  const mayBeNeeded =
    voters.some(view => !view.isHealthy && !view.isLost) &&
    voters.filter(view => view.isHealthy).length >= majorityOf(voters.length)
  for (const view of views.filter(isLearner)) {
    if (view.isLost)
      return { kind: 'removePeer', peer: view.peer, reason: 'the learner is on a store that is down or being removed' }
    // Keep a caught-up learner while a voter is silent, because it may have to replace that voter.
    if (mayBeNeeded && view.isHealthy && !view.isPending) continue
    if (fit.spare.includes(view)) return { kind: 'removePeer', peer: view.peer, reason: 'the learner is not needed' }
  }
  return undefined
}

/** Transfers the leader away from a store that is being removed or that the rules disfavour, if a better voter exists. */
function moveLeader(site: Site): ReplicaStep | undefined {
  const {
    voters,
    peers,
    rules,
    around: { leadsNot, links },
  } = site
  const leader = voters.find(view => view.isLeader)
  if (leader === undefined) return undefined
  const penalty = leader.isLost ? Infinity : leaderPenalty(leader, site, site.fit)
  if (penalty === 0) return undefined
  const from = leader.peer.storeId
  const isAble = ({ isLost, isHealthy, peer: { storeId } }: PeerView): boolean =>
    !isLost && isHealthy && leadsNot?.(storeId) === undefined && links?.instability(from, storeId) === undefined
  const transferees = voters
    .filter(view => view !== leader && !view.isPending && isAble(view))
    .sort((left, right) => links?.compareTargets(from, left.peer.storeId, right.peer.storeId) ?? 0)
  const penalties = transferees.map(view => leaderPenalty(view, site))
  const least = Math.min(...penalties)
  const transferee = transferees[penalties.indexOf(least)]
  if (transferee === undefined || (!leader.isLost && least >= penalty)) return undefined
  // Keep the leader on an offline store until its replacement is promoted, if the rules prefer that replacement to every current voter.
  if (leader.isLost && peers.some(view => isLearner(view) && isAble(view) && leaderPenalty(view, site) < least))
    return undefined
  const reason = leader.isLost
    ? "the leader's store is offline"
    : `store ${leader.peer.storeId} should not lead: ${leaderText(rules)}`
  return { kind: 'transferLeader', peer: transferee.peer, reason }
}

/**
 * Removes a new replica whose store has stopped responding, so that the next step can choose another store. If the region needs the
 * replica and no other store can take it, it stays: its store may return.
 */
function abandonLearner(site: Site): ReplicaStep | undefined {
  const { region, stores, config, around } = site
  const unfinished = [
    ...serving(site, true),
    ...serving(site, false).filter(view => view.isPending && view.peer.storeId === around.newOn),
  ]
  for (const view of unfinished.filter(isLearner)) {
    const silence = silenceOf(view.peer, region, stores, config)
    if (silence === undefined) continue
    const rest = {
      ...site,
      peers: site.peers.filter(other => other !== view),
      around: { ...around, joiningOn: () => 0, mayScore: undefined },
    }
    const next = addMissing({ ...rest, fit: fitRegion(rest, region.leaderId) })
    if (next?.kind === 'none' && next.isSaturated !== true) continue
    // Count it as a failure if the store is up and only the leader cannot reach it. Otherwise that store would be chosen again.
    const isFailure = stores.get(view.peer.storeId)?.standing.isResponsive === true
    return {
      kind: 'removePeer',
      peer: view.peer,
      reason: `the new replica is abandoned: ${silence}`,
      ...(isFailure && { isFailure }),
    }
  }
  return undefined
}

/** Continues with a learner that is to be promoted or is still catching up. No other replica is added until it is done. */
function finishLearner(site: Site): ReplicaStep | undefined {
  const {
    voters,
    rules,
    around: { stuckMs },
  } = site
  const joining = serving(site, true).find(isLearner)
  const learner = joining ?? serving(site, false).find(view => isLearner(view) && view.isPending && view.isHealthy)
  if (learner === undefined) return undefined
  const { peer } = learner
  // `stuckMs` may be that of another learner.
  if (stuckMs >= site.config.learnerTimeoutMs && (learner.isPending || !learner.isHealthy)) {
    const reason = `the learner on store ${peer.storeId} made no progress for ${secondsText(stuckMs)}`
    return { kind: 'removePeer', peer, reason, isFailure: true }
  }
  // A permanent learner must not block repairs of the voters.
  if (joining === undefined) return undefined
  if (learner.isPending) {
    const since = stuckMs < stuckReportMs ? '' : `; it made no progress for ${secondsText(stuckMs)}`
    return none(`the learner is catching up${since}`)
  }
  if (!learner.isHealthy) return none('the learner does not respond')
  // If the learner's node already has a voter, that voter must be demoted in the same change.
  const rivals = rivalsOf(peer.storeId, voters, site.stores)
  const candidates = superfluous(site).filter(view =>
    rivals.length === 0 ? voters.length >= rules.voters : rivals.includes(view),
  )
  const leaving = replaceable(learner, candidates, site)
  if (leaving !== undefined) {
    const reason = `the learner has caught up and replaces the replica on store ${leaving.peer.storeId}`
    const stays = serving(site, false).includes(leaving)
    return { kind: 'replacePeer', peer: leaving.peer, by: peer, reason, ...(stays && { stays: true }) }
  }
  if (rivals.length > 0)
    return none(`the learner cannot replace the voter of its node, on store ${rivals[0]!.peer.storeId}, yet`)
  const healthy = voters.filter(view => view.isHealthy).length + 1
  if (healthy < majorityOf(voters.length + 1)) return none('a promotion would leave no healthy majority')
  return { kind: 'promoteLearner', peer, reason: 'the learner has caught up' }
}

/**
 * The surplus voters in the order of removal: lost ones (silent first), those that no rule needs, then those that should be
 * learners. The leader comes last.
 */
function superfluous(site: Site): readonly PeerView[] {
  const { voters, fit } = site
  const lost = voters
    .filter(view => view.isLost)
    .sort((left, right) => Number(left.isHealthy) - Number(right.isHealthy) || right.peer.peerId - left.peer.peerId)
  const all = [
    ...lost,
    ...fit.spare.filter(view => !isLearner(view)),
    ...serving(site, false).filter(view => !isLearner(view)),
  ]
  return [...all.filter(view => !view.isLeader), ...all.filter(view => view.isLeader)]
}

/**
 * The first of these surplus voters that the learner can replace in one change, which avoids an extra voter and its larger quorum.
 * @returns undefined if every replacement would leave no healthy majority
 */
function replaceable(learner: PeerView, candidates: readonly PeerView[], site: Site): PeerView | undefined {
  return candidates.find(leaving => {
    const next = [...site.voters.filter(view => view !== leaving), learner]
    return next.filter(view => view.isHealthy && !view.isPending).length >= majorityOf(next.length)
  })
}

/** Removes or demotes a voter if there are too many, but never the leader. */
function removeSurplus(site: Site): ReplicaStep | undefined {
  const { voters, rules } = site
  if (voters.length <= rules.voters) return undefined
  const candidates = superfluous(site).filter(view => !view.isLeader)
  if (candidates.length === 0) return none('only the leader could be removed')
  const view = candidates.find(leaving => {
    const rest = voters.filter(one => one !== leaving)
    return rest.filter(one => one.isHealthy).length >= majorityOf(rest.length)
  })
  if (view === undefined) return none('a removal would leave no healthy majority')
  const { peer } = view
  if (serving(site, false).includes(view))
    return { kind: 'demoteVoter', peer, reason: 'the rules require a learner here, not a voter' }
  const reason = view.isLost ? 'replaced' : 'more replicas than wanted'
  return { kind: 'removePeer', peer, reason }
}

const secondsText = (ms: number): string => `${Math.round(ms / 1_000)} s`

/** Adds a missing replica, voters first. A rule that cannot be satisfied now does not block the others. */
function addMissing(site: Site): ReplicaStep | undefined {
  const {
    rules: { rules },
    fit,
    voters,
  } = site
  const missing = rules
    .map((rule, at) => ({ rule, at, lacks: rule.count - fit.served[at]!.length }))
    .filter(({ lacks }) => lacks > 0)
  if (missing.length > 0 && site.around.mayScore?.() === false) return postponed
  const isBusy = serving(site, false).some(view => isLearner(view) && view.isPending && view.isHealthy)
  let obstacle: string | undefined
  for (const { rule, at } of [
    ...missing.filter(one => isVoting(one.rule)),
    ...missing.filter(one => !isVoting(one.rule)),
  ]) {
    const target = isBusy && !isVoting(rule) ? 'the learner is catching up' : storeFor(at, site, new Set([at]))
    if (typeof target !== 'string') {
      const has = fit.served[at]!.length
      const reason =
        rules.length === 1
          ? `${has} of ${rule.count} replicas are healthy`
          : `rule ${ruleName(rule)} has ${has} of ${rule.count} ${rule.role}${rule.count === 1 ? '' : 's'}`
      return senderDelay(site, reason) ?? { kind: 'addLearner', storeId: target.meta.storeId, reason }
    }
    obstacle ??= target
    const anew = isVoting(rule) && voters.length <= site.rules.voters ? replaceInPlace(site) : undefined
    if (anew !== undefined) return anew
  }
  if (obstacle === undefined) return undefined
  const unsaturated: Site = { ...site, around: { ...site.around, joiningOn: () => 0 } }
  const isSaturated = missing.some(
    ({ rule, at }) => isVoting(rule) && typeof storeFor(at, unsaturated, new Set([at])) !== 'string',
  )
  return { kind: 'none', reason: obstacle, ...(isSaturated && { isSaturated }) }
}

/**
 * A store sends few snapshots at a time. With a longer queue it would hold repair slots for which other stores have bandwidth, and the
 * learners at the end of the queue would time out.
 */
function senderDelay({ region: { leaderStore }, config, around }: Site, need: string): ReplicaStep | undefined {
  const sending = leaderStore === undefined ? 0 : (around.repairsFrom?.(leaderStore) ?? 0)
  if (sending < 2 * config.maxPendingPeers) return undefined
  const reason = `${need}; waiting: store ${leaderStore} is sending ${sending} other replicas`
  return { kind: 'none', reason, isSaturated: true }
}

/**
 * Removes a damaged or destroyed replica from a healthy store if no other store is free, so that it can be recreated there.
 * That loses nothing, because it is not a usable copy.
 */
function replaceInPlace({ region, voters, stores }: Site): ReplicaStep | undefined {
  const lost = voters.find(({ isLost, peer }) => {
    const store = stores.get(peer.storeId)
    return isLost && peer.peerId !== region.leaderId && store?.standing.isServing === true
  })
  const rest = voters.filter(view => view !== lost)
  if (lost === undefined || rest.filter(view => view.isHealthy).length < majorityOf(rest.length)) return undefined
  return {
    kind: 'removePeer',
    peer: lost.peer,
    reason: `the replica on store ${lost.peer.storeId} is lost, and will be recreated there`,
  }
}

/**
 * The store for a rule's new replica, or the reason why there is none. If all allowed stores hold replicas of other rules, one
 * of those may be reassigned to this rule, and its old rule gets the new replica.
 */
function storeFor(at: number, site: Site, seen: Set<number>): StoreView | string {
  const {
    fit,
    rules: { rules },
    stores,
  } = site
  const rule = rules[at]!
  const own = bestStore(rule, site, [...serving(site, true), ...serving(site, false)], fit.served[at]!)
  if (typeof own !== 'string') return own
  const mayServe = (view: PeerView): boolean =>
    allows(rule, labelsOf(view, stores)) &&
    (!isVoting(rule) || rivalsOf(view.peer.storeId, serving(site, true), stores).length === 0)
  for (const [other, views] of fit.served.entries()) {
    if (seen.has(other) || !views.some(mayServe)) continue
    seen.add(other)
    const target = storeFor(other, site, seen)
    if (typeof target !== 'string') return target
  }
  return own
}

/**
 * Prefers the store that is most isolated from the existing replicas, then one that is not barred, one in the voters' copyset, one with
 * a free slot, the fewest regions, the lowest id.
 * @param kept  the replicas that stay
 * @param ofRule  those of them that serve the same rule
 * @returns the store, or the reason why there is none
 */
function bestStore(
  rule: PlacementRule,
  site: Site,
  kept: readonly PeerView[],
  ofRule: readonly PeerView[],
): StoreView | string {
  const { region, stores, config, around, rules, views } = site
  let best: StoreView | undefined
  let bestScore: readonly number[] = []
  let refusal: string | undefined
  const near = kept.map(({ peer }) => peer)
  const voting = isVoting(rule) ? serving(site, true).filter(view => kept.includes(view)) : []
  const copysets = voting.length === 0 ? undefined : around.copysetsIn?.(stores)?.under(site.layout.at(region.start))
  const isInCopyset = copysets?.holdsWith(voting.map(({ peer }) => peer.storeId))
  let isNodeTaken = false
  const apart = rule.isolationLevel === '' ? [] : ofRule.map(view => labelsOf(view, stores))
  for (const store of stores.values()) {
    const { storeId, labels } = store.meta
    if (!store.standing.isServing || views.some(({ peer }) => peer.storeId === storeId)) continue
    if (!allows(rule, labels) || apart.some(other => isTogether(labels, other, rule))) continue
    if (rivalsOf(storeId, voting, stores).length > 0) {
      isNodeTaken = true
      continue
    }
    const why = storeRefusal(store, region, around)
    refusal ??= why
    if (why !== undefined) continue
    const isSaturated = around.joiningOn(storeId) >= config.maxPendingPeers
    const score = [
      failedConstraints(rule, labels),
      sharedLabels(store, near, stores, rules),
      around.isBarred?.(storeId) === true ? 1 : 0,
      isInCopyset?.(storeId) === false ? 1 : 0,
      isSaturated ? 1 : 0,
      store.regions,
      storeId,
    ]
    if (best === undefined || compareScores(score, bestScore) < 0) {
      best = store
      bestScore = score
    }
  }
  if (best === undefined) return refusal ?? noStoreText(rule, isNodeTaken)
  const joining = around.joiningOn(best.meta.storeId)
  // Wait for the best store, because a replica on a worse one would only be moved again.
  return joining >= config.maxPendingPeers
    ? `store ${best.meta.storeId} is already receiving ${joining} other replicas`
    : best
}

/** @param isNodeTaken  a store was passed over because its node has a voter */
function noStoreText(rule: PlacementRule, isNodeTaken: boolean): string {
  const allowed = [
    ...(rule.constraints.length === 0 ? [] : [`with ${constraintsText(rule.constraints)}`]),
    ...(rule.fallback === undefined ? [] : ['or that the other rules allow']),
    ...(rule.isolationLevel === '' ? [] : [`in another ${rule.isolationLevel}`]),
  ]
  const where = allowed.length === 0 ? '' : ` ${allowed.join(', ')}`
  return `no healthy store${where} is ${isNodeTaken ? 'on a node without a voter: add a node' : 'without a replica'}`
}

/** The reason why a healthy store cannot take a replica of this region now. */
function storeRefusal(store: StoreView, region: RegionRecord, around: CheckContext): string | undefined {
  const { storeId } = store.meta
  if (store.isBusy) return `store ${storeId} is busy`
  if (store.standing.isShortOfSpace || !hasSpaceFor(store.space, region.approximateBytes)) {
    return `store ${storeId} is short of space: ${spaceText(store.space)}`
  }
  const why = around.avoided(storeId)
  return why === undefined ? undefined : `store ${storeId}: ${why}`
}

/**
 * Improves the isolation of a complete region. It adds a replica in a better location, after which the worst placed one is
 * surplus (rules/fit.ts). Each move reduces the number of shared location labels, so the process terminates.
 */
function spread(site: Site): ReplicaStep | undefined {
  const { fit, layout, rules, stores, peers, views } = site
  // Optimize only healthy regions. A replica that is silent now may return soon.
  if (views.some(view => !view.isHealthy || view.isPending)) return undefined
  for (const [at, served] of fit.served.entries()) {
    for (const view of served) {
      const near = nearnessOf(view, site)
      if (near === 0) continue
      const taken = views.flatMap(({ peer }) => stores.get(peer.storeId) ?? [])
      const others = peers.filter(other => other !== view)
      if (
        layout.places(rules, at, stores).leastShared(
          others.map(other => labelsOf(other, stores)),
          taken,
        ) >= near
      )
        continue
      if (site.around.mayScore?.() === false) return postponed
      const target = bestStore(
        rules.rules[at]!,
        site,
        others,
        served.filter(other => other !== view),
      )
      if (typeof target === 'string') continue
      if (
        sharedLabels(
          target,
          others.map(({ peer }) => peer),
          stores,
          rules,
        ) >= near
      )
        continue
      const reason = `store ${target.meta.storeId} is better isolated from the other replicas than store ${view.peer.storeId}`
      return { kind: 'addLearner', storeId: target.meta.storeId, reason }
    }
  }
  return undefined
}

function compareScores(left: readonly number[], right: readonly number[]): number {
  for (let i = 0; i < left.length; i++) {
    const difference = left[i]! - right[i]!
    if (difference !== 0) return difference
  }
  return 0
}
