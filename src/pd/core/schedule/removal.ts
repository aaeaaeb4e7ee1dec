import type { RegionId } from '../../../common/ids.js'
import { isMajority } from '../../../common/quorum.js'
import { rulesOf } from '../placement.js'
import { allows, constraintsText, isTogether } from '../rules/constraints.js'
import type { KeyRules } from '../rules/layout.js'
import { isVoting, ruleName, type PlacementRule } from '../rules/rule.js'
import { relaxed } from '../rules/unmatched.js'
import { lookupUnits, StepBudget, type Steps } from '../steps.js'
import { leaderlessRefusal } from './filters.js'
import { RemovalSpace, voterPlaceOf } from './removal-space.js'
import type { Round } from './round.js'
import type { StoreSums } from './store-sums.js'

/** Per query: the most regions examined, and the most obstacles listed. */
const regionsMax = 50_000
const namedMax = 20

/** Why these stores cannot be drained now, and what to do about it; empty if they can. Only serving stores count as targets. */
export function* removalObstacles(round: Round, leaving: readonly StoreSums[]): Steps<readonly string[]> {
  const { config } = round.cluster
  const others = round.serving.filter(one => !leaving.includes(one))
  const layout = rulesOf(config, config.maxReplicas)
  const ranges = new Map<KeyRules, KeyRules>()
  const stuck: string[] = []
  const space = new RemovalSpace(round, leaving, others)
  const budget = new StepBudget()
  for (const id of yield* regionsOn(round, leaving, budget)) {
    if (budget.spend()) yield
    const region = round.cluster.tree.byId(id)
    if (region === undefined) continue
    const rules = ranges.getOrInsertComputed(layout.at(region.start), given => relaxed(given, round.views))
    space.add(region, rules)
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
  const all = [...(lacks.length > 0 ? lacks : space.lack()), ...stuck]
  return all.length <= namedMax ? all : [...all.slice(0, namedMax), `and ${all.length - namedMax} more`]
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
