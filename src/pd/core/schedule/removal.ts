import type { StoreId } from '../../../common/ids.js'
import { rulesOf } from '../placement.js'
import { constraintsText, isTogether, matches } from '../rules/constraints.js'
import type { KeyRules } from '../rules/layout.js'
import { ruleName } from '../rules/rule.js'
import { isLowSpace } from '../store-space.js'
import { leaderlessRefusal } from './filters.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** Per query about a store: the most regions examined, and the most obstacles listed. */
const regionsMax = 50_000
const namedMax = 20

/** Why a store cannot be drained now, and what to do about it; empty if it can. Only serving stores count as targets. */
export function removalObstacles(round: Round, store: StoreSums): readonly string[] {
  const { tree, config } = round.cluster
  const others = round.serving.filter(one => one !== store)
  const layout = rulesOf(config, config.maxReplicas)
  const ranges = new Set<KeyRules>()
  const stuck: string[] = []
  const shared = new Map<StoreId, number>()
  let left = regionsMax
  for (const id of tree.byStore.on(store.storeId)) {
    const region = tree.byId(id)!
    ranges.add(layout.at(region.start))
    for (const { storeId } of region.peers()) shared.set(storeId, (shared.get(storeId) ?? 0) + region.approximateBytes)
    const voters = region.peers().filter(peer => peer.role !== 'learner')
    const answering = voters.filter(peer => round.views.get(peer.storeId)?.liveness === 'up').length
    const reason = 2 * answering > voters.length ? leaderlessRefusal(round, region) : `${answering} of its ${voters.length} voters are up`
    if (reason !== undefined) stuck.push(`region ${id} cannot move: ${reason}`)
    if (--left === 0) break
  }
  const lacks = [...new Set([...ranges].flatMap(rules => lackOfStores(rules, store, others)))]
  const all = [...lacks.length > 0 ? lacks : lackOfSpace(round, store, others, shared), ...stuck]
  return all.length <= namedMax ? all : [...all.slice(0, namedMax), `and ${all.length - namedMax} more`]
}

function lackOfStores({ rules, voters, learners }: KeyRules, leaving: StoreSums, others: readonly StoreSums[]): readonly string[] {
  const labels = others.map(({ view }) => view.meta.labels)
  const lackText = (wanted: number, there: number): string => `and ${there} would be left: add ${wanted - there}`
  const lacks = rules.filter(rule => matches(leaving.view.meta.labels, rule.constraints)).flatMap(rule => {
    const apart: typeof labels = []
    for (const one of labels) {
      if (matches(one, rule.constraints) && !apart.some(other => isTogether(one, other, rule)) && apart.push(one) === rule.count) return []
    }
    const which = rule.constraints.length === 0 ? '' : ` with ${constraintsText(rule.constraints)}`
    const where = rule.isolationLevel === '' ? '' : `, each in another ${rule.isolationLevel}`
    return `rule ${ruleName(rule)} needs ${rule.count} stores${which}${where}, ${lackText(rule.count, apart.length)}`
  })
  const [wanted, usable] = [voters + learners, labels.filter(one => rules.some(rule => matches(one, rule.constraints))).length]
  return lacks.length > 0 || usable >= wanted ? lacks : [`the rules need ${wanted} stores in all, ${lackText(wanted, usable)}`]
}

/** @param shared  per store, the bytes of the leaving store's regions that it already holds and therefore cannot take */
function lackOfSpace(
  { cluster: { tree, config } }: Round, leaving: StoreSums, others: readonly StoreSums[], shared: ReadonlyMap<StoreId, number>,
): readonly string[] {
  const roomOf = ({ view: { space, regions } }: StoreSums): number => {
    if (isLowSpace(space, regions, config)) return 0
    const belowLine = space.availableBytes - (1 - config.lowSpaceRatio) * space.capacityBytes
    // A store with few regions may exceed the low-space threshold.
    return space.capacityBytes === 0 ? Infinity : belowLine > 0 ? belowLine : space.availableBytes - space.reserveBytes
  }
  const bytes = tree.byStore.bytesOn(leaving.storeId)
  const room = others.reduce((sum, store) => sum + Math.min(roomOf(store), bytes - (shared.get(store.storeId) ?? 0)), 0)
  const mib = (count: number): string => `${Math.round(count / 2 ** 20)} MiB`
  return bytes <= room ? [] : [`it holds ${mib(bytes)}, and the other stores have room for ${mib(room)}: add space`]
}
