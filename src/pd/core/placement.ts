import type { PeerId, StoreId } from '../../common/ids.js'
import { keepsVote, type PeerRef } from '../../common/cluster/region.js'
import { assert } from '../../common/assert.js'
import { secondVoterRefusal } from './stores/nodes.js'
import { peerViewOf, type PeerView } from './peer-view.js'
import type { RegionRecord } from './regions/region-record.js'
import { allows, constraintsText, isTogether } from './rules/constraints.js'
import { fitRegion, labelsOf, leaderPenalty, nearnessOf, sharedBy, type FitCase } from './rules/fit.js'
import { Layout, type KeyRules } from './rules/layout.js'
import { defaultRule, ruleName, type ReplicationDefaults } from './rules/rule.js'
import { relaxed } from './rules/unmatched.js'
import { violationsOf } from './rules/violations.js'
import { nodesIn, type StoreView } from './stores/store-view.js'

export type PlacementRules = Pick<Layout, 'at' | 'bordersIn' | 'places'>

/** Where replicas may be placed: by the rules, or else by the configuration's default for all keys. */
export interface PlacementConfig extends Partial<Omit<ReplicationDefaults, 'locationLabels'>> {
  /** `location-labels`, most general first: replicas prefer stores that differ in them. */
  readonly locationLabels: readonly string[]
  readonly rules?: PlacementRules
}

/** @param peers  the region's number of peers, used if the configuration gives no replica count */
export function rulesOf(config: PlacementConfig, peers: number): PlacementRules {
  if (config.rules !== undefined) return config.rules
  const { maxReplicas = peers, locationLabels, isolationLevel = '' } = config
  const layout = Layout.of([defaultRule({ maxReplicas, locationLabels, isolationLevel })], new Map())
  assert(layout.ok, 'the default rule can stand alone')
  return layout.value
}

type Stores = ReadonlyMap<StoreId, StoreView>

/** Treats all replicas as healthy, so that one that is briefly silent keeps its place. */
function caseOf(region: RegionRecord, stores: Stores, config: PlacementConfig): FitCase {
  const peers = region.peers().map(
    (peer): PeerView => ({
      peer,
      isLost: false,
      isHealthy: true,
      isPending: false,
      isLeader: peer.peerId === region.leaderId,
    }),
  )
  const rules = relaxed(rulesOf(config, peers.length).at(region.start), stores)
  return { peers, rules, stores }
}

/**
 * Why a replica may not move to another store just for balance. undefined if the region would still obey its rules and be
 * spread over locations at least as well. The caller checks the store's space and health.
 */
export function moveRefusal(
  region: RegionRecord,
  from: PeerRef,
  to: StoreView,
  stores: Stores,
  config: PlacementConfig,
): string | undefined {
  const { storeId, labels } = to.meta
  if (region.peers().some(peer => peer.peerId !== from.peerId && peer.storeId === storeId))
    return `store ${storeId} has a replica already`
  const peers = region.peers()
  const refusal = secondVoterRefusal(
    nodesIn(stores),
    peers,
    peers.map(peer => (peer.peerId === from.peerId ? { ...peer, storeId } : peer)),
  )
  if (refusal !== undefined) return refusal
  const of = caseOf(region, stores, config)
  const moving = of.peers.find(view => view.peer.peerId === from.peerId)
  const served = fitRegion(of, region.leaderId).served
  const at = served.findIndex(views => views.some(view => view === moving))
  const rule = of.rules.rules[at]
  if (moving === undefined || rule === undefined) return `no rule needs the replica on store ${from.storeId}`
  if (!allows(rule, labels)) {
    return `store ${storeId} is not allowed by rule ${ruleName(rule)}: ${constraintsText(rule.constraints) || 'it is reserved'}`
  }
  const others = served[at]!.filter(view => view !== moving)
  const isTight = (own: typeof labels): boolean => others.some(view => isTogether(own, labelsOf(view, stores), rule))
  if (isTight(labels) && !isTight(labelsOf(moving, stores))) {
    return `store ${storeId} shares its ${rule.isolationLevel} with another replica of rule ${ruleName(rule)}`
  }
  const moved: PeerView = { ...moving, peer: { ...from, storeId } }
  const after: FitCase = { ...of, peers: of.peers.map(view => (view === moving ? moved : view)) }
  return nearnessOf(moved, after) > nearnessOf(moving, of)
    ? `store ${storeId} is less isolated from the other replicas`
    : undefined
}

/** Rejects merging neighbours with different placement rules, because they would only be split again. */
export function borderRefusal(
  source: RegionRecord,
  target: RegionRecord,
  { rules }: Pick<PlacementConfig, 'rules'>,
): string | undefined {
  const border = source.end !== '' && source.end === target.start ? target.start : source.start
  return border === '' || rules?.at(border).start !== border
    ? undefined
    : `different placement rules apply to region ${target.regionId}`
}

/** Why a replica may not lead. With `stores` and `config`, also if the current leader fits the rules better. */
export function leaderRefusal(
  region: RegionRecord,
  to: PeerRef,
  stores?: Stores,
  config?: PlacementConfig,
): string | undefined {
  if (!region.peers().some(peer => peer.peerId === to.peerId && peer.role === 'voter'))
    return `peer ${to.peerId} is not a voter`
  if (stores === undefined || config === undefined) return undefined
  const state = stores.get(to.storeId)?.meta.state
  if (state !== 'up') return `store ${to.storeId} is ${state ?? 'not known'}`
  const of = caseOf(region, stores, config)
  const penaltyOf = (id: number): number => {
    const view = of.peers.find(({ peer }) => peer.peerId === id)
    return view === undefined ? Infinity : leaderPenalty(view, of)
  }
  return penaltyOf(to.peerId) > penaltyOf(region.leaderId)
    ? `store ${to.storeId} should not lead: ${leaderText(of.rules)}`
    : undefined
}

/**
 * How badly each replica's store fits the rules as the leader; 0 if it fits. PD and the stores both rank by it. A replica in a joint
 * change counts with its new role.
 */
export function leaderPenalties(
  replicas: readonly PeerRef[],
  rules: KeyRules,
  stores: Stores,
): ReadonlyMap<StoreId, number> {
  const peers = replicas.map(
    (peer): PeerView => ({
      peer: { ...peer, role: keepsVote(peer) ? 'voter' : 'learner' },
      isLost: false,
      isHealthy: true,
      isPending: false,
      isLeader: false,
    }),
  )
  const of: FitCase = { peers, rules: relaxed(rules, stores), stores }
  return new Map(peers.map(view => [view.peer.storeId, leaderPenalty(view, of)]))
}

/** How many location labels a store shares with the other replicas' stores, starting with the most general. */
export function sharedLabels(
  store: StoreView,
  peers: readonly PeerRef[],
  stores: Stores,
  { locationLabels }: Pick<PlacementConfig, 'locationLabels'>,
  except: PeerId | 0 = 0,
): number {
  const near = (peer: PeerRef): number => sharedBy(store, stores.get(peer.storeId), locationLabels)
  return peers.reduce((sum, peer) => (peer.peerId === except ? sum : sum + near(peer)), 0)
}

/** A region's violations of the placement rules, one sentence each. A peer in a joint change counts with its new role. */
export function regionViolations(
  region: RegionRecord,
  stores: Stores,
  config: PlacementConfig & { readonly maxStoreDownMs: number },
  layout: PlacementRules,
): readonly string[] {
  if (layout.bordersIn(region.start, region.end, 1).length > 0) return ['different rules apply to a part of its keys']
  const next = { voter: 'voter', learner: 'learner', incomingVoter: 'voter', demotingVoter: 'learner' } as const
  const views = region.peers().map(peer => peerViewOf({ ...peer, role: next[peer.role] }, region, stores, config, true))
  const rules = layout.at(region.start)
  return violationsOf({ peers: views.filter(view => !view.isLost), rules, stores }, region.leaderId)
}

/** Describes where the rules want the leader. */
export function leaderText({ rules }: KeyRules): string {
  const first = rules.find(rule => rule.role === 'leader') ?? rules.find(rule => rule.role === 'voter')
  return first === undefined
    ? ''
    : `rule ${ruleName(first)} requires the leader at ${constraintsText(first.constraints) || 'any store'}`
}
