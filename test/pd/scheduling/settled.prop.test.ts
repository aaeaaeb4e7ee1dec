// The quick test for settled regions never passes one for which the checker has a step, or the census a violation.
import t from 'tap'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { regionViolations } from '../../../src/pd/core/placement.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import { checkReplicas, emptyContext } from '../../../src/pd/core/replica-checker.js'
import { Layout } from '../../../src/pd/core/rules/layout.js'
import { defaultRule, type PlacementRule } from '../../../src/pd/core/rules/rule.js'
import { SettledRegions } from '../../../src/pd/core/rules/settled.js'
import { Nodes } from '../../../src/pd/core/stores/nodes.js'
import { nodeLabel } from '../../../src/meta/nodes.js'
import { seededRandom } from '../../../src/verify/random.js'
import { rounds } from '../../long.js'
import { beat, peer, store } from '../samples.js'
import { storeAt, storesOf } from './rules-model.js'

/** @returns whether the region is settled, the zones of the cluster, and what the full check finds */
function runOne(seed: number): { isSettled: boolean; zones: number; found: readonly string[] } {
  const random = seededRandom(seed)
  const below = (bound: number): number => Math.floor(random() * bound)
  const rarely = (): boolean => below(20) === 0
  const zones = 1 + below(6)
  const hasHosts = below(4) > 0
  const hasNodes = below(2) === 0
  const metas = Array.from({ length: 4 + below(4) }, (_, at) => {
    const host = below(10)
    const labels = {
      zone: `z${host % zones}`,
      ...(hasHosts && { host: `h${host}` }),
      ...(hasNodes && { [nodeLabel]: `n${host}` }),
      ...(rarely() && { engine: 'other' }),
    }
    return store(at + 1, { labels, state: rarely() ? 'offline' : 'up' })
  })
  const nodes = new Nodes(metas)
  const views = storesOf(
    metas.map(meta =>
      storeAt(meta.storeId, meta.labels, { meta, node: nodes.of(meta.storeId), liveness: rarely() ? 'down' : 'up' }),
    ),
  )
  const first: PlacementRule = {
    ...defaultRule({ ...defaultPdConfig, isolationLevel: below(4) === 0 ? 'zone' : '' }),
    constraints: below(5) === 0 ? [{ key: 'zone', op: 'notIn', values: ['z0'] }] : [],
  }
  const second: PlacementRule = { ...first, id: 'more', role: 'learner', count: 1, start: below(2) === 0 ? '' : 'm' }
  const layout = Layout.of(below(8) === 0 ? [first, second] : [first], new Map())
  if (!layout.ok) throw new Error(layout.error)
  const config = { ...defaultPdConfig, rules: layout.value }
  const peers = metas
    .slice(0, rarely() ? 2 + 2 * below(2) : 3)
    .map(({ storeId }, at) => peer(10 + storeId, storeId, at > 0 && rarely() ? 'learner' : 'voter'))
  const down = rarely() ? [{ peer: peers[1]!, downSeconds: 1e6 }] : []
  const region = RegionRecord.fromHeartbeat(beat({ peers, down }))
  const isSettled = new SettledRegions({
    config,
    stores: () => new Map(metas.map(meta => [meta.storeId, meta])),
    nodes: () => nodes,
    isResponsive: id => views.get(id)!.standing.isResponsive,
  }).has(region)
  const step = checkReplicas(region, views, config, emptyContext)
  const found = [
    ...(step.kind === 'none' ? [] : [step.reason]),
    ...regionViolations(region, views, config, layout.value),
  ]
  return { isSettled, zones, found }
}

t.test('random stores, rules and replicas', async t => {
  const all = Array.from({ length: rounds(3_000, 100_000) }, (_, seed) => ({ seed, ...runOne(seed + 1) }))
  const settled = all.filter(one => one.isSettled)
  t.strictSame(settled.filter(one => one.found.length > 0).slice(0, 3), [])
  t.ok(settled.length > all.length / 20, `${settled.length} are settled`)
  t.ok(
    settled.some(one => one.zones === 1),
    'also in a cluster of one zone',
  )
})
