import type { StoreId } from '../../common/ids.js'
import type { PeerRef } from '../../common/region.js'
import { keyBytes } from './key-text.js'
import { majorityOf, peerViewOf, silenceOf } from './peer-view.js'
import type { PeerView } from './peer-view.js'
import { leaderText, rulesOf, sharedLabels } from './placement.js'
import type { PlacementConfig, PlacementRules } from './placement.js'
import type { RegionRecord } from './region-record.js'
import { constraintsText, isTogether, matches } from './rules/constraints.js'
import { fitRegion, labelsOf, leaderMisfit, nearnessOf, serves } from './rules/fit.js'
import type { FitCase, RegionFit } from './rules/fit.js'
import { isVoting, ruleName } from './rules/rule.js'
import type { PlacementRule } from './rules/rule.js'
import { hasRoomFor, isLowSpace, spaceText } from './store-space.js'
import type { SpaceConfig } from './store-space.js'
import type { StoreView } from './store-view.js'

export interface ReplicaConfig extends SpaceConfig, PlacementConfig {
  readonly lowSpaceRatio: number
  /** `max-replicas`: voters each region should have, where no rule says otherwise. */
  readonly maxReplicas: number
  readonly isolationLevel: string
  readonly storeDisconnectMs: number
  readonly maxStoreDownMs: number
  /** `learner-timeout`: one that gets no further for so long is taken away, and another store is tried. */
  readonly learnerTimeoutMs: number
  /** `max-pending-peer-count`: replicas that are made on one store at a time. */
  readonly maxPendingPeers: number
}

/** What is under way elsewhere, and what went wrong before. */
export interface Circumstances {
  /** How long the region's learner has got no further. */
  readonly stuckMs: number
  /** The store on which PD is creating a replica of this region. */
  readonly newOn?: StoreId | undefined
  /** Replicas that are being made on a store. */
  readonly joiningOn: (store: StoreId) => number
  /** Why a store is not to be tried now. */
  readonly avoided: (store: StoreId) => string | undefined
  /** All nodes know how one voter takes another's place in a single change. */
  readonly mayReplace: boolean
  /** Why no leader should go to a store now: it is being emptied of them, or slow. */
  readonly leadsNot?: (store: StoreId) => string | undefined
}

export const noCircumstances: Circumstances = { stuckMs: 0, joiningOn: () => 0, avoided: () => undefined, mayReplace: false }

/** What one region needs next; `reason` is for `explain`. */
export type ReplicaStep =
  | { readonly kind: 'addLearner'; readonly storeId: StoreId; readonly reason: string }
  | {
    readonly kind: 'promoteLearner' | 'removePeer' | 'transferLeader' | 'demoteVoter'
    readonly peer: PeerRef
    readonly reason: string
    /** Its store did not do what was asked of it. */
    readonly isFailure?: true
  }
  /** It goes, or learns from now on, and in the same change a learner begins to vote. */
  | { readonly kind: 'replacePeer'; readonly peer: PeerRef; readonly by: PeerRef; readonly reason: string; readonly stays?: true }
  /** Other rules hold for the keys behind each of these. */
  | { readonly kind: 'splitRegion'; readonly keys: readonly Uint8Array[]; readonly reason: string }
  /** isCrowded: it would get a replica, but the store for it is getting too many others. */
  | { readonly kind: 'none'; readonly reason: string; readonly isCrowded?: true }

const none = (reason: string): ReplicaStep => ({ kind: 'none', reason })
/** People are told of a learner that stands still for this long. */
const stuckToldMs = 30_000
/** Borders that one operator splits at. */
const splitKeysMax = 64

/** All that is known of one region when it is looked at. */
interface Site extends FitCase {
  readonly region: RegionRecord
  /** All, lost ones too; `peers` are the good ones. */
  readonly views: readonly PeerView[]
  readonly voters: readonly PeerView[]
  readonly config: ReplicaConfig
  readonly layout: PlacementRules
  readonly around: Circumstances
  readonly fit: RegionFit
}

/**
 * One step towards what the rules want (core/rules). One change at a time: a learner joins, catches up, is promoted; only then is a
 * superfluous or lost peer removed. So the number of good copies never sinks below what it was, nor below what is wanted, and a
 * removal must leave a healthy majority. A silent store keeps its replicas for maxStoreDownMs: moving data is dear.
 */
export function checkReplicas(
  region: RegionRecord, stores: ReadonlyMap<StoreId, StoreView>, config: ReplicaConfig, around: Circumstances = noCircumstances,
): ReplicaStep {
  if (region.leaderId === 0) return none('no leader has reported')
  const views = region.peers().map(peer => peerViewOf(peer, region, stores, config, true))
  if (views.some(({ peer }) => peer.role === 'incomingVoter' || peer.role === 'demotingVoter')) {
    return none('a joint change is under way')
  }
  const layout = rulesOf(config, views.length)
  const borders = layout.bordersIn(region.start, region.end, splitKeysMax)
  if (borders.length > 0) return { kind: 'splitRegion', keys: borders.map(keyBytes), reason: 'different rules apply to a part of its keys' }
  const [peers, rules] = [views.filter(view => !view.isLost), layout.at(region.start)]
  const voters = views.filter(({ peer }) => peer.role === 'voter')
  const fit = fitRegion({ peers, rules, stores, config }, region.leaderId)
  const site: Site = { peers, rules, stores, config, region, views, voters, layout, around, fit }
  const repair = isWhole(site) ? undefined
    : leaveUseless(site) ?? abandonLearner(site) ?? finishLearner(site) ?? removeSurplus(site) ?? addMissing(site)
  if (repair !== undefined && repair.kind !== 'none') return repair
  return moveLeader(site) ?? repair ?? spread(site) ?? none('all replicas are in place')
}

/** As nearly all are: voters alone, as many as each rule wants. Then nothing is to be repaired. */
const isWhole = ({ views, voters, fit, rules }: Site): boolean => voters.length === views.length && views.every(view => !view.isLost)
  && fit.spare.length === 0 && rules.learners === 0 && rules.voters === voters.length

const isLearner = ({ peer }: PeerView): boolean => peer.role === 'learner'
/** Who serves a rule for voters, and who one for learners. */
const serving = ({ fit, rules }: Site, isVote: boolean): readonly PeerView[] =>
  fit.served.flatMap((views, at) => isVoting(rules.rules[at]!) === isVote ? views : [])

function leaveUseless({ views, voters, fit }: Site): ReplicaStep | undefined {
  const mayBeNeeded = voters.some(view => !view.isHealthy && !view.isLost)
    && voters.filter(view => view.isHealthy).length >= majorityOf(voters.length)
  for (const view of views.filter(isLearner)) {
    if (view.isLost) return { kind: 'removePeer', peer: view.peer, reason: 'the learner is on a store that is down or being removed' }
    // A whole copy is not thrown away while a voter is silent: it may have to take that one's place.
    if (mayBeNeeded && view.isHealthy && !view.isPending) continue
    if (fit.spare.includes(view)) return { kind: 'removePeer', peer: view.peer, reason: 'the learner is not needed' }
  }
  return undefined
}

/** Away from a store that leaves, or that the rules do not want to lead; if somebody is there who does better. */
function moveLeader(site: Site): ReplicaStep | undefined {
  const { voters, rules, around } = site
  const leader = voters.find(view => view.isLeader)
  if (leader === undefined) return undefined
  const misfit = leader.isLost ? Infinity : leaderMisfit(leader, site, site.fit)
  if (misfit === 0) return undefined
  const heirs = voters.filter(view => view !== leader && !view.isLost && view.isHealthy && !view.isPending
    && around.leadsNot?.(view.peer.storeId) === undefined)
  const misfits = heirs.map(view => leaderMisfit(view, site))
  const least = Math.min(...misfits)
  const heir = heirs[misfits.indexOf(least)]
  if (heir === undefined || (!leader.isLost && least >= misfit)) return undefined
  const reason = leader.isLost ? 'the leader\'s store is offline' : `store ${leader.peer.storeId} should not lead: ${leaderText(rules)}`
  return { kind: 'transferLeader', peer: heir.peer, reason }
}

/**
 * Removes a new replica whose store has stopped responding, so that the next step can choose another store. If the region needs the
 * replica and no other store can take it, it stays: its store may return.
 */
function abandonLearner(site: Site): ReplicaStep | undefined {
  const { region, stores, config, around } = site
  const unfinished = [...serving(site, true), ...serving(site, false).filter(view => view.isPending && view.peer.storeId === around.newOn)]
  for (const view of unfinished.filter(isLearner)) {
    const silence = silenceOf(view.peer, region, stores, config)
    if (silence === undefined) continue
    const rest = { ...site, peers: site.peers.filter(other => other !== view), around: { ...around, joiningOn: () => 0 } }
    if (addMissing({ ...rest, fit: fitRegion(rest, region.leaderId) })?.kind === 'none') continue
    // A store that only the leader cannot reach would be chosen again.
    const isFailure = stores.get(view.peer.storeId)?.liveness === 'up'
    return { kind: 'removePeer', peer: view.peer, reason: `the new replica is abandoned: ${silence}`, ...(isFailure && { isFailure }) }
  }
  return undefined
}

/** One that shall vote, or one that is still being made, holds up what would make another. */
function finishLearner(site: Site): ReplicaStep | undefined {
  const { voters, rules, around: { stuckMs, mayReplace } } = site
  const joining = serving(site, true).find(isLearner)
  const learner = joining ?? serving(site, false).find(view => isLearner(view) && view.isPending && view.isHealthy)
  if (learner === undefined) return undefined
  const { peer } = learner
  if (stuckMs >= site.config.learnerTimeoutMs) {
    const reason = `the learner on store ${peer.storeId} made no progress for ${secondsText(stuckMs)}`
    return { kind: 'removePeer', peer, reason, isFailure: true }
  }
  // It will never vote: whoever does may need something meanwhile.
  if (joining === undefined) return undefined
  if (learner.isPending) {
    const since = stuckMs < stuckToldMs ? '' : `; it made no progress for ${secondsText(stuckMs)}`
    return none(`the learner is catching up${since}`)
  }
  if (!learner.isHealthy) return none('the learner does not respond')
  const leaving = mayReplace && voters.length >= rules.voters ? replaceable(learner, site) : undefined
  if (leaving !== undefined) {
    const reason = `the learner has caught up and replaces the replica on store ${leaving.peer.storeId}`
    const stays = serving(site, false).includes(leaving)
    return { kind: 'replacePeer', peer: leaving.peer, by: peer, reason, ...(stays && { stays: true }) }
  }
  const healthy = voters.filter(view => view.isHealthy).length + 1
  if (healthy < majorityOf(voters.length + 1)) return none('a promotion would leave no healthy majority')
  return { kind: 'promoteLearner', peer, reason: 'the learner has caught up' }
}

/**
 * Voters that are not to vote, in the order in which they go: lost ones, those that are silent first; whom no rule needs; who shall only
 * learn. The leader last.
 */
function superfluous(site: Site): readonly PeerView[] {
  const { voters, fit } = site
  const lost = voters.filter(view => view.isLost)
    .sort((left, right) => Number(left.isHealthy) - Number(right.isHealthy) || right.peer.peerId - left.peer.peerId)
  const all = [...lost, ...fit.spare.filter(view => !isLearner(view)), ...serving(site, false).filter(view => !isLearner(view))]
  return [...all.filter(view => !view.isLeader), ...all.filter(view => view.isLeader)]
}

/**
 * The first of them whose place the learner can take, so that there is never a voter more, and with it a larger majority, than there
 * shall be. @returns undefined where the others could not go on without any of them
 */
function replaceable(learner: PeerView, site: Site): PeerView | undefined {
  return superfluous(site).find(leaving => {
    const next = [...site.voters.filter(view => view !== leaving), learner]
    return next.filter(view => view.isHealthy && !view.isPending).length >= majorityOf(next.length)
  })
}

/** More vote than shall. Never the leader. */
function removeSurplus(site: Site): ReplicaStep | undefined {
  const { voters, rules, around } = site
  if (voters.length <= rules.voters) return undefined
  const candidates = superfluous(site).filter(view => !view.isLeader)
  if (candidates.length === 0) return none('only the leader could be removed')
  const view = candidates.find(leaving => {
    const rest = voters.filter(one => one !== leaving)
    return rest.filter(one => one.isHealthy).length >= majorityOf(rest.length)
  })
  if (view === undefined) return none('a removal would leave no healthy majority')
  const { peer } = view
  const isToLearn = serving(site, false).includes(view)
  if (isToLearn && around.mayReplace) return { kind: 'demoteVoter', peer, reason: 'the rules require a learner here, not a voter' }
  const reason = view.isLost ? 'replaced' : isToLearn ? 'it will be recreated as a learner' : 'more replicas than wanted'
  return { kind: 'removePeer', peer, reason }
}

const secondsText = (ms: number): string => `${Math.round(ms / 1_000)} s`

/** Voters first. What cannot be had now does not keep the rest from being had. */
function addMissing(site: Site): ReplicaStep | undefined {
  const { rules: { rules }, fit, voters } = site
  const missing = rules.map((rule, at) => ({ rule, at, lacks: rule.count - fit.served[at]!.length })).filter(({ lacks }) => lacks > 0)
  const isBusy = serving(site, false).some(view => isLearner(view) && view.isPending && view.isHealthy)
  let obstacle: string | undefined
  for (const { rule, at } of [...missing.filter(one => isVoting(one.rule)), ...missing.filter(one => !isVoting(one.rule))]) {
    const target = isBusy && !isVoting(rule) ? 'the learner is catching up' : storeFor(at, site, new Set([at]))
    if (typeof target !== 'string') {
      const has = fit.served[at]!.length
      const reason = rules.length === 1 ? `${has} of ${rule.count} replicas are healthy`
        : `rule ${ruleName(rule)} has ${has} of ${rule.count} ${rule.role}${rule.count === 1 ? '' : 's'}`
      return { kind: 'addLearner', storeId: target.meta.storeId, reason }
    }
    obstacle ??= target
    const anew = isVoting(rule) && voters.length <= site.rules.voters ? replaceInPlace(site) : undefined
    if (anew !== undefined) return anew
  }
  if (obstacle === undefined) return undefined
  const roomy: Site = { ...site, around: { ...site.around, joiningOn: () => 0 } }
  const isCrowded = missing.some(({ rule, at }) => isVoting(rule) && typeof storeFor(at, roomy, new Set([at])) !== 'string')
  return { kind: 'none', reason: obstacle, ...(isCrowded && { isCrowded }) }
}

/**
 * No other store is free, and a replica is lost whose store is well: its rows are damaged, or it was destroyed. It goes, and the
 * next one comes to the same store. Nobody is worse off meanwhile: it is no copy.
 */
function replaceInPlace({ region, voters, stores }: Site): ReplicaStep | undefined {
  const lost = voters.find(({ isLost, peer }) => {
    const store = stores.get(peer.storeId)
    return isLost && peer.peerId !== region.leaderId && store?.meta.state === 'up' && store.liveness === 'up'
  })
  const rest = voters.filter(view => view !== lost)
  if (lost === undefined || rest.filter(view => view.isHealthy).length < majorityOf(rest.length)) return undefined
  return { kind: 'removePeer', peer: lost.peer, reason: `the replica on store ${lost.peer.storeId} is lost, and will be recreated there` }
}

/**
 * Where a replica for a rule comes to, or why nowhere. If all that it allows are taken by replicas that serve other rules, one of these
 * may serve this one, and its rule gets the new replica.
 */
function storeFor(at: number, site: Site, seen: Set<number>): StoreView | string {
  const { fit, rules: { rules }, stores } = site
  const rule = rules[at]!
  const own = bestStore(rule, site, [...serving(site, true), ...serving(site, false)], fit.served[at]!)
  if (typeof own !== 'string') return own
  for (const [other, views] of fit.served.entries()) {
    if (seen.has(other) || !views.some(view => serves(view, rule, stores))) continue
    seen.add(other)
    const target = storeFor(other, site, seen)
    if (typeof target !== 'string') return target
  }
  return own
}

/**
 * The store that differs most from those that have a replica already; then one that has a free place; then the emptiest; then
 * the lowest id. @returns why there is none, else
 * @param kept  replicas that stay; `ofRule`: those that serve the same rule
 */
function bestStore(rule: PlacementRule, site: Site, kept: readonly PeerView[], ofRule: readonly PeerView[]): StoreView | string {
  const { region, stores, config, around, rules, views } = site
  let best: StoreView | undefined
  let bestScore: readonly number[] = []
  let refusal: string | undefined
  const near = kept.map(({ peer }) => peer)
  const apart = rule.isolationLevel === '' ? [] : ofRule.map(view => labelsOf(view, stores))
  for (const store of stores.values()) {
    const { storeId, labels } = store.meta
    if (store.meta.state !== 'up' || store.liveness !== 'up' || views.some(({ peer }) => peer.storeId === storeId)) continue
    if (!matches(labels, rule.constraints) || apart.some(other => isTogether(labels, other, rule))) continue
    const why = storeRefusal(store, region, config, around)
    refusal ??= why
    if (why !== undefined) continue
    const isCrowded = around.joiningOn(storeId) >= config.maxPendingPeers
    const score = [sharedLabels(store, near, stores, rules), isCrowded ? 1 : 0, store.regions, storeId]
    if (best === undefined || compareScores(score, bestScore) < 0) {
      best = store
      bestScore = score
    }
  }
  if (best === undefined) return refusal ?? noStoreText(rule)
  const crowd = around.joiningOn(best.meta.storeId)
  // Another one that is worse placed would only be moved again.
  return crowd >= config.maxPendingPeers ? `store ${best.meta.storeId} is already receiving ${crowd} other replicas` : best
}

function noStoreText(rule: PlacementRule): string {
  const allowed = [
    ...rule.constraints.length === 0 ? [] : [`with ${constraintsText(rule.constraints)}`],
    ...rule.isolationLevel === '' ? [] : [`in another ${rule.isolationLevel}`],
  ]
  const where = allowed.length === 0 ? '' : ` ${allowed.join(', ')}`
  return `no healthy store${where} is without a replica`
}

/** Why a healthy store gets no replica of this region now. */
function storeRefusal(store: StoreView, region: RegionRecord, config: ReplicaConfig, around: Circumstances): string | undefined {
  const { storeId } = store.meta
  if (store.isBusy) return `store ${storeId} is busy`
  if (isLowSpace(store.space, store.regions, config) || !hasRoomFor(store.space, region.approximateBytes)) {
    return `store ${storeId} is short of space: ${spaceText(store.space)}`
  }
  const why = around.avoided(storeId)
  return why === undefined ? undefined : `store ${storeId}: ${why}`
}

/**
 * All are there, but nearer to each other than they need be. One more comes to where it is better, and with it there, the worst placed of
 * all is the one that no rule needs (rules/fit.ts). Each such move makes the sum of what they share smaller, so it comes to an end.
 */
function spread(site: Site): ReplicaStep | undefined {
  const { fit, layout, rules, stores, peers, views } = site
  // A region that is not whole has no time for comfort, and who is silent now may be back soon.
  if (views.some(view => !view.isHealthy || view.isPending)) return undefined
  for (const [at, served] of fit.served.entries()) {
    for (const view of served) {
      const near = nearnessOf(view, site)
      if (near === 0) continue
      const taken = views.flatMap(({ peer }) => stores.get(peer.storeId) ?? [])
      const others = peers.filter(other => other !== view)
      if (layout.places(rules, at, stores).leastShared(others.map(other => labelsOf(other, stores)), taken) >= near) continue
      const target = bestStore(rules.rules[at]!, site, others, served.filter(other => other !== view))
      if (typeof target === 'string') continue
      if (sharedLabels(target, others.map(({ peer }) => peer), stores, rules) >= near) continue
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
