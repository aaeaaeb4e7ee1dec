/** Random rules, stores and replicas: the checker brings each region to the best possible placement, and never below a live majority. */
import t from 'tap'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { peerViewOf } from '../../../src/pd/core/peer-view.js'
import { checkReplicas, emptyContext } from '../../../src/pd/core/replica-checker.js'
import { assign } from '../../../src/pd/core/rules/assignment.js'
import { matches } from '../../../src/pd/core/rules/constraints.js'
import { fitRegion } from '../../../src/pd/core/rules/fit.js'
import { Layout } from '../../../src/pd/core/rules/layout.js'
import { PlacementState, type PlacementChange } from '../../../src/pd/core/rules/placement-state.js'
import { ruleRoles, type LabelConstraint, type PlacementRule } from '../../../src/pd/core/rules/rule.js'
import { violationsOf } from '../../../src/pd/core/rules/violations.js'
import type { StoreView } from '../../../src/pd/core/stores/store-view.js'
import { rounds } from '../../long.js'
import { RegionModel, storeAt, storesOf } from './rules-model.js'
import { peer } from '../samples.js'
import { seededRandom } from '../../../src/verify/random.js'

const zones = ['a', 'b', 'c', 'd']
const { locationLabels } = defaultPdConfig

class Draw {
  readonly #random: () => number
  constructor(seed: number) {
    this.#random = seededRandom(seed)
  }
  below(bound: number): number {
    return Math.floor(this.#random() * bound)
  }
  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)]!
  }
  some<T>(list: readonly T[]): T[] {
    return list.filter(() => this.below(2) === 0)
  }

  stores(): StoreView[] {
    return Array.from({ length: 3 + this.below(6) }, (_, at) =>
      storeAt(
        at + 1,
        {
          zone: this.pick(zones),
          host: `h${this.below(6)}`,
          ...(this.below(3) === 0 && { disk: 'ssd' }),
        },
        { regions: this.below(4) },
      ),
    )
  }

  #constraint(): LabelConstraint {
    if (this.below(4) === 0) return { key: 'disk', op: this.pick(['exists', 'notExists']), values: [] }
    return { key: 'zone', op: this.pick(['in', 'in', 'notIn']), values: [this.pick(zones), ...this.some(zones)] }
  }

  rule(at: number): PlacementRule {
    const role = this.pick(ruleRoles)
    return {
      group: 'pd',
      id: at === 0 ? 'default' : `r${at}`,
      index: 0,
      isOverride: false,
      start: '',
      end: '',
      role,
      count: role === 'leader' ? 1 : 1 + this.below(3),
      constraints: this.below(4) === 0 ? [] : [this.#constraint()],
      locationLabels,
      isolationLevel: this.below(5) === 0 ? 'zone' : '',
    }
  }
}

/** As many slots as the stores that live could fill, if one began anew. */
function mostServed(rules: readonly PlacementRule[], stores: readonly StoreView[]): number {
  const slots = rules.flatMap(rule => Array.from({ length: rule.count }, () => rule))
  const costs = slots.map(rule => [
    ...stores.map(({ meta }) => (matches(meta.labels, rule.constraints) ? 0 : 2)),
    ...slots.map(() => 1),
  ])
  return assign(costs).filter((column, at) => costs[at]![column] === 0).length
}

function runOne(seed: number): 'refused' | 'whole' | 'short' {
  const draw = new Draw(seed)
  const stores = draw.stores()
  const changes = Array.from(
    { length: 1 + draw.below(4) },
    (_, at): PlacementChange => ({ kind: 'putRule', rule: draw.rule(at) }),
  )
  const state = PlacementState.empty.changed(changes)
  if (!state.ok) return 'refused'
  const layout = Layout.of(state.value.effective({ ...defaultPdConfig, isolationLevel: '' }), state.value.groups)
  if (!layout.ok) throw new Error(layout.error)
  if (draw.below(2) === 0) {
    const dead = draw.below(stores.length)
    const { meta, regions } = stores[dead]!
    stores[dead] = storeAt(
      meta.storeId,
      meta.labels,
      draw.below(2) === 0 ? { regions, liveness: 'down' } : { regions, meta: { ...meta, state: 'offline' } },
    )
  }
  const views = storesOf(stores)
  const isAlive = (one: PeerRef): boolean => views.get(one.storeId)?.standing.isResponsive === true
  const peers = stores
    .slice(0, 1 + draw.below(Math.min(5, stores.length)))
    .map(({ meta }, at) => peer(meta.storeId + 10, meta.storeId, at > 0 && draw.below(5) === 0 ? 'learner' : 'voter'))
  const region = new RegionModel(peers, isAlive)
  if (region.alive * 2 <= region.voters.length) return 'refused'
  const rules = layout.value.at('')
  const aliveMin = Math.min(region.alive, rules.voters)
  const history: string[] = []
  for (let steps = 0; ; steps++) {
    const failure = (text: string): Error => new Error(`seed ${seed}: ${text}; ${history.join(' → ')}`)
    const next = checkReplicas(region.record(), views, { ...defaultPdConfig, rules: layout.value }, emptyContext)
    history.push(`${region.describe()}: ${next.kind} ${next.reason}`)
    if (next.kind === 'none') break
    if (steps > 60) throw failure('no end')
    region.do(next)
    if (region.alive * 2 <= region.voters.length) throw failure('no live majority')
    if (region.alive < aliveMin) throw failure(`${region.alive} voters live, there were ${aliveMin}`)
  }
  const record = region.record()
  const good = region.peers
    .map(one => peerViewOf(one, record, views, defaultPdConfig, true))
    .filter(view => !view.isLost)
  const of = { peers: good, rules, stores: views }
  const violations = violationsOf(of, region.leader.peerId)
  if (violations.length === 0) return 'whole'
  const living = stores.filter(({ standing }) => standing.isServing)
  const wanted = rules.rules.reduce((sum, rule) => sum + rule.count, 0)
  const most = mostServed(rules.rules, living)
  const has = fitRegion(of, region.leader.peerId).served.flat().length
  const isFree = rules.rules.every(rule => rule.isolationLevel === '')
  if (isFree && (has < most || most === wanted)) {
    throw new Error(
      `seed ${seed}: ${violations.join('; ')}, though ${most} of ${wanted} could be had; ` +
        `${JSON.stringify(living.map(one => one.meta.labels))} ` +
        `${JSON.stringify(rules.rules.map(({ id, role, count, constraints }) => [id, role, count, constraints]))}; ${history.join(' → ')}`,
    )
  }
  return 'short'
}

t.test('from any start, by any rules', async t => {
  const ends = { refused: 0, whole: 0, short: 0 }
  const seeds = rounds(1_200, 6_000)
  for (let seed = 1; seed <= seeds; seed++) ends[runOne(seed)]++
  t.ok(ends.whole > seeds / 6 && ends.short > seeds / 6, JSON.stringify(ends))
})
