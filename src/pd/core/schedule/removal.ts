import type { PeerRef } from '../../../common/cluster/region.js'
import type { RegionId } from '../../../common/ids.js'
import { isMajority } from '../../../common/quorum.js'
import { labelOf } from '../../../meta/labels.js'
import { diskLabel } from '../../../meta/nodes.js'
import { rulesOf } from '../placement.js'
import type { RegionRecord } from '../regions/region-record.js'
import { allows, constraintsText, isTogether } from '../rules/constraints.js'
import type { KeyRules } from '../rules/layout.js'
import { isVoting, ruleName, type PlacementRule } from '../rules/rule.js'
import { relaxed } from '../rules/unmatched.js'
import { lookupUnits, StepBudget, type Steps } from '../steps.js'
import { leaderlessRefusal } from './filters.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** Per query: the most regions examined, and the most obstacles listed. */
const regionsMax = 50_000
const namedMax = 20

/** The unit that may hold one voter of a region: the store's node if that takes only one voter, otherwise the store. */
const voterPlaceOf = ({ view }: StoreSums): object => (view.node?.takesOneVoter === true ? view.node : view)

/** Why these stores cannot be drained now, and what to do about it; empty if they can. Only serving stores count as targets. */
export function* removalObstacles(round: Round, leaving: readonly StoreSums[]): Steps<readonly string[]> {
  const { config } = round.cluster
  const others = round.serving.filter(one => !leaving.includes(one))
  const layout = rulesOf(config, config.maxReplicas)
  const ranges = new Map<KeyRules, KeyRules>()
  const stuck: string[] = []
  const shared = new Map<object, number>()
  let replacedBytes = 0
  const serving = new Set(others)
  const budget = new StepBudget()
  for (const id of yield* regionsOn(round, leaving, budget)) {
    if (budget.spend()) yield
    const region = round.cluster.tree.byId(id)
    if (region === undefined) continue
    const rules = ranges.getOrInsertComputed(layout.at(region.start), given => relaxed(given, round.views))
    const { holders, replaced } = demandOf(round, region, rules, leaving, serving)
    replacedBytes += replaced * region.approximateBytes
    for (const place of holders) shared.set(place, (shared.get(place) ?? 0) + region.approximateBytes)
    const voters = region.peers().filter(peer => peer.role !== 'learner')
    const responsive = voters.filter(peer => round.views.get(peer.storeId)?.standing.isResponsive === true).length
    const reason = isMajority(responsive, voters.length)
      ? leaderlessRefusal(round, region)
      : `${responsive} of its ${voters.length} voters are up`
    if (reason !== undefined) stuck.push(`region ${id} cannot move: ${reason}`)
  }
  const lacks = [
    ...new Set(
      [...ranges.values()].flatMap(rules => {
        const ofNodes = lackOfNodes(rules, others)
        return ofNodes.length > 0 ? ofNodes : lackOfStores(rules, leaving, others)
      }),
    ),
  ]
  const all = [...(lacks.length > 0 ? lacks : lackOfSpace(round, leaving, others, shared, replacedBytes)), ...stuck]
  return all.length <= namedMax ? all : [...all.slice(0, namedMax), `and ${all.length - namedMax} more`]
}

interface RegionDemand {
  /** The stores and nodes that cannot receive the region's missing replicas, because they hold one already. */
  readonly holders: ReadonlySet<object>
  /** The number of leaving replicas that need no new place, because a move under way has created their replacements. */
  readonly replaced: number
}

function demandOf(
  round: Round,
  region: RegionRecord,
  rules: KeyRules,
  leaving: readonly StoreSums[],
  serving: ReadonlySet<StoreSums>,
): RegionDemand {
  const storesOf = (peers: readonly PeerRef[]): readonly StoreSums[] =>
    peers.flatMap(peer => round.stores.get(peer.storeId) ?? [])
  const stays = (store: StoreSums): boolean => !leaving.includes(store)
  const peers = region.peers()
  const stores = storesOf(peers)
  const staying = stores.filter(stays)
  const present = staying.filter(store => serving.has(store))
  // A rule's learner may share a node with a voter. Any other second replica on a node is only moving within it.
  const places = [...Map.groupBy(present, voterPlaceOf).values()]
  const takesLearner = ({ view }: StoreSums): boolean =>
    rules.rules.some(rule => !isVoting(rule) && allows(rule, view.meta.labels))
  const sharing = places.reduce(
    (sum, stores) => sum + Math.min(stores.length - 1, stores.filter(takesLearner).length),
    0,
  )
  const missing = Math.max(0, rules.voters + rules.learners - places.length - Math.min(sharing, rules.learners))
  const voters = storesOf(peers.filter(peer => peer.role !== 'learner')).filter(stays)
  const closedNodes = voters.length < rules.voters ? voters.map(voterPlaceOf) : []
  return {
    holders: new Set(missing > 0 ? [...staying.map(store => store.view), ...closedNodes] : []),
    replaced: Math.max(0, stores.length - staying.length - missing),
  }
}

function* regionsOn(
  { cluster: { tree } }: Round,
  stores: readonly StoreSums[],
  budget: StepBudget,
): Steps<Set<RegionId>> {
  const ids = new Set<RegionId>()
  for (const { storeId } of stores) {
    for (const id of tree.byStore.on(storeId)) if (ids.add(id).size === regionsMax) return ids
    if (budget.spend(lookupUnits * tree.countsOf(storeId).regions)) yield
  }
  return ids
}

const lackText = (wanted: number, there: number): string => `and ${there} would be left: add ${wanted - there}`
const withText = ({ constraints, fallback }: PlacementRule): string =>
  constraints.length === 0 ? '' : fallback ? ' that the other rules allow' : ` with ${constraintsText(constraints)}`

/** Each voter needs a node of its own. */
function lackOfNodes({ rules, voters }: KeyRules, others: readonly StoreSums[]): readonly string[] {
  if (!others.some(({ view }) => view.node?.takesOneVoter === true)) return []
  const voting = rules.filter(isVoting)
  const nodesFor = (some: readonly PlacementRule[]): number =>
    new Set(others.filter(({ view }) => some.some(rule => allows(rule, view.meta.labels))).map(voterPlaceOf)).size
  const lacks = voting
    .filter(rule => nodesFor([rule]) < rule.count)
    .map(
      rule =>
        `rule ${ruleName(rule)} needs ${rule.count} nodes${withText(rule)}, ${lackText(rule.count, nodesFor([rule]))}`,
    )
  const usable = nodesFor(voting)
  return lacks.length > 0 || usable >= voters
    ? lacks
    : [`the rules need ${voters} nodes in all, ${lackText(voters, usable)}`]
}

function lackOfStores(
  { rules, voters, learners }: KeyRules,
  leaving: readonly StoreSums[],
  others: readonly StoreSums[],
): readonly string[] {
  const labels = others.map(({ view }) => view.meta.labels)
  const lacks = rules
    .filter(rule => leaving.some(({ view }) => rule.fallback !== undefined || allows(rule, view.meta.labels)))
    .flatMap(rule => {
      const apart: typeof labels = []
      for (const one of labels) {
        if (allows(rule, one) && !apart.some(other => isTogether(one, other, rule)) && apart.push(one) === rule.count)
          return []
      }
      const where = rule.isolationLevel === '' ? '' : `, each in another ${rule.isolationLevel}`
      return `rule ${ruleName(rule)} needs ${rule.count} stores${withText(rule)}${where}, ${lackText(rule.count, apart.length)}`
    })
  const wanted = voters + learners
  const usable = labels.filter(one => rules.some(rule => allows(rule, one))).length
  return lacks.length > 0 || usable >= wanted
    ? lacks
    : [`the rules need ${wanted} stores in all, ${lackText(wanted, usable)}`]
}

/**
 * @param shared  for each `voterPlaceOf`, the bytes of the leaving stores' regions that it already holds and so cannot receive
 * @param replacedBytes  of the leaving replicas that need no new place
 */
function lackOfSpace(
  { cluster: { tree, config, liveness } }: Round,
  leaving: readonly StoreSums[],
  others: readonly StoreSums[],
  shared: ReadonlyMap<object, number>,
  replacedBytes: number,
): readonly string[] {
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
  const freeByPlace = new Map<object, number>()
  for (const store of others)
    freeByPlace.set(voterPlaceOf(store), (freeByPlace.get(voterPlaceOf(store)) ?? 0) + freeBytesOf(store))
  // The sizes stay whole numbers, because what the places can receive may add up to exactly `size`.
  const size = Math.max(0, sizeOn(leaving) - replacedBytes)
  const room = [...freeByPlace].reduce(
    (sum, [place, free]) => sum + Math.min(free / diskShare, Math.max(0, size - (shared.get(place) ?? 0))),
    0,
  )
  const mib = (count: number): string => `${Math.round((diskShare * count) / 2 ** 20)} MiB`
  return size <= room ? [] : [`${mib(size)} must move, and the other stores have room for ${mib(room)}: add space`]
}
