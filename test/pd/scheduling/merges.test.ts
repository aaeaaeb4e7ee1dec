/** PD makes small regions part of their neighbours, and lets go of a merge as soon as anything else matters more. */
import t from 'tap'
import { regionId } from '../../../src/common/ids.js'
import type { PeerRef } from '../../../src/common/cluster/region.js'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { validateMerge, mergePlan, targetFor } from '../../../src/pd/core/merge-checker.js'
import { planOf } from '../../../src/pd/core/operators/operator-steps.js'
import { Operators } from '../../../src/pd/core/operators/operators.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import { KeyHistory } from '../../../src/pd/core/etcd/key-history.js'
import { RegionLabels } from '../../../src/pd/core/regions/region-labels.js'
import { RegionTree } from '../../../src/pd/core/regions/region-tree.js'
import { RegionMerger } from '../../../src/pd/scheduling/region-merger.js'
import type { RegionBeat } from '../../../src/wire/messages.js'
import { TestEnv, World } from '../kit.js'
import { beat, peer } from '../samples.js'

const hour = 3_600_000
const noRules = undefined
const anySize = { bytes: Infinity, keys: Infinity, rules: noRules }
const on = (...stores: number[]): PeerRef[] => stores.map(store => peer(store + 10, store))

type Shape = NonNullable<Parameters<typeof beat>[0]> & { readonly mib: number }
const heartbeatOf = ({ mib, ...shape }: Shape): RegionBeat => ({ ...beat(shape), approximateBytes: mib << 20 })

/** Regions side by side, `[id, MiB, stores]`, from left to right. */
function side(...regions: [number, number, number[]?][]): [Shape, ...Shape[]] {
  const edge = (at: number): string => (at === 0 || at === regions.length ? '' : `k${String(at).padStart(3, '0')}`)
  return regions.map(
    ([id, mib, stores = [1, 2, 3]], at): Shape => ({
      id,
      start: edge(at),
      end: edge(at + 1),
      peers: on(...stores),
      mib,
    }),
  ) as [Shape, ...Shape[]]
}

const recordOf = (shape: Shape): RegionRecord => RegionRecord.fromHeartbeat(heartbeatOf(shape))

class Model {
  readonly world = new World(1)
  readonly tree = new RegionTree()
  readonly operators = new Operators(defaultPdConfig)
  readonly requests = new Map<number, number>()
  readonly troubles = new Map<number, string>()
  #id = 500
  readonly merger = new RegionMerger({
    labels: new RegionLabels(
      () => new KeyHistory(),
      () => 0,
    ),
    busyPercentOf: () => 0,
    env: new TestEnv(this.world, 'pd'),
    config: defaultPdConfig,
    requestsOf: region => this.requests.get(region.regionId) ?? 0,
    tree: this.tree,
    operators: this.operators,
    takeId: () => this.#id++,
    bounds: () => anySize,
    isOverdue: () => false,
    troubleOf: store => this.troubles.get(store),
    nodeOf: () => undefined,
  })

  tell(...regions: Shape[]): void {
    for (const region of regions) this.tree.putHeartbeat(heartbeatOf(region))
  }
  patrol(afterMs = 1_000): string[] {
    this.world.runFor(afterMs)
    this.merger.patrol(this.world.nowMs)
    return this.operators.all().map(({ operator: { regionId: id }, steps }) => {
      const lastStep = steps.at(-1)!
      return `${id}>${lastStep.kind === 'mergeRegion' ? lastStep.target : lastStep.kind}`
    })
  }
}

t.test('a small region merges into the smaller neighbour, a few at a time, and no region is in two merges', t => {
  const model = new Model()
  model.tell(...side([1, 90], [2, 10], [3, 60], [4, 0], [5, 20], [6, 300]))
  t.same(model.patrol(), [], 'PD has just begun to lead')
  t.same(model.patrol(hour), ['2>3', '4>5'])
  t.same(model.patrol(), ['2>3', '4>5'])
  // The neighbour tells that it is done.
  model.tell({ ...side([3, 70])[0], start: 'k001', end: 'k003', version: 9 })
  t.same(model.patrol(), ['4>5'])
  t.equal(model.operators.outcomes.get('mergeRegion/done'), 1)
  t.end()
})

t.test('what was split stays as it is for split-merge-interval', t => {
  const model = new Model()
  model.world.runFor(hour)
  model.tell(...side([1, 10], [2, 100]))
  model.merger.onSplit([model.tree.byId(regionId(1))!.region()])
  t.same(model.patrol(), [])
  t.match(model.merger.explain(model.tree.byId(regionId(1))!), /split less than/)
  t.same(model.patrol(hour), ['1>2'])
  t.end()
})

t.test('a busy region is neither the source nor the target of a merge, so load splits last', t => {
  const model = new Model()
  model.tell(...side([1, 1], [2, 1]))
  model.requests.set(2, 1_500)
  t.same(model.patrol(hour), [])
  t.match(model.merger.explain(model.tree.byId(regionId(2))!), /requests a second/)
  model.requests.set(2, 5)
  t.same(model.patrol(), ['1>2'])
  t.end()
})

t.test('regions with a replica on a degraded store are not merged until it has recovered', t => {
  const model = new Model()
  model.tell(...side([1, 1], [2, 1]))
  model.troubles.set(3, 'store 3 is slow')
  t.same(model.patrol(hour), [])
  t.equal(model.merger.explain(model.tree.byId(regionId(1))!), 'store 3 is slow')
  model.troubles.clear()
  t.same(model.patrol(), ['1>2'])
  t.end()
})

t.test('a merge is cancelled when its region splits or loses a replica, or its neighbour needs an operator', t => {
  const [small, large] = side([1, 10], [2, 100]) as [Shape, Shape]
  const spoilt: Record<string, (model: Model) => void> = {
    'the neighbour is another one': model => {
      model.tell({ ...small, end: 'k0005', version: 7 })
    },
    'a replica is lost': model => {
      model.tell({ ...small, down: [{ peer: peer(13, 3), downSeconds: 40 }] })
    },
    'the neighbour has lost one': model => {
      model.tell({ ...large, down: [{ peer: peer(13, 3), downSeconds: 40 }] })
    },
    'the neighbour gets another one': model => {
      const place = { regionId: regionId(2), epoch: { confVer: 1, version: 1 } }
      model.operators.add(
        planOf({ kind: 'addLearner', ...place, peer: peer(0, 4, 'learner') }),
        'checker',
        model.world.nowMs,
      )
    },
  }
  for (const [what, spoil] of Object.entries(spoilt)) {
    const model = new Model()
    model.tell(small, large)
    t.same(model.patrol(hour), ['1>2'])
    spoil(model)
    t.notOk(model.patrol().includes('1>2'), what)
  }
  t.end()
})

t.test('replicas go to where those of the neighbour are, and then the regions are merged', t => {
  const records = side([1, 10, [1, 2, 3]], [2, 100, [2, 3, 4]]).map(recordOf)
  const [source, target] = records as [RegionRecord, RegionRecord]
  const plan = mergePlan(source, target, [77])
  t.same(
    plan.steps.map(step => step.kind),
    ['addLearner', 'changePeers', 'removePeer', 'mergeRegion'],
  )
  t.match(plan.steps[0], { peer: { peerId: 77, storeId: 4 } })
  t.match(plan.steps[2], { peer: { storeId: 1 } })
  t.end()
})

t.test('sources whose merges never begin take turns with all others', t => {
  const model = new Model()
  const ids = Array.from({ length: 300 }, (_, at) => at + 1)
  model.tell(...side(...ids.map((id): [number, number] => [id, 1])))
  const tried = new Set(model.patrol(2 * hour))
  for (let round = 0; round < 40; round++) for (const merge of model.patrol(31_000)) tried.add(merge)
  const regions = new Set([...tried].flatMap(merge => merge.split('>').map(Number)))
  t.equal(regions.size, ids.length)
  t.end()
})

t.test('a source whose merge was given up is free for other operators for a while', t => {
  const model = new Model()
  model.tell(...side([1, 1], [2, 100]))
  t.same([model.patrol(2 * hour), model.patrol(31_000), model.patrol(11_000)], [['1>2'], [], ['1>2']])
  t.end()
})

// One store may not have applied the split yet. It would destroy its replica of the source, and then create a target that needs it.
t.test('no merge goes into a part of a split until its leader has reported all replicas as caught up', t => {
  const [source, target] = side([1, 10], [2, 10])
  const model = new Model()
  const beatOfTarget = heartbeatOf(target!)
  const { region, leader } = beatOfTarget
  model.tell(source)
  model.tree.putRegion(region, leader.peerId)
  const record = model.tree.byId(regionId(1))!
  const { regionId: id, epoch } = record.region()
  const refusals = (): unknown[] => [
    model.merger.refusal(record, { kind: 'mergeRegion', regionId: id, epoch, target: region.regionId }),
    model.merger.force(record, model.tree.byId(region.regionId), 'a test', model.world.nowMs),
  ]
  const both = (text: string): unknown[] => [{ kind: 'InvalidArgument', reason: text }, text]
  const reason = 'region 2 has not reported yet'
  t.same(refusals(), [{ kind: 'ServerIsBusy', reason, backoffMs: 100 }, reason], 'which clients retry')
  t.same(model.patrol(2 * hour), [])
  model.tree.putHeartbeat({ ...beatOfTarget, pendingPeers: [region.peers[2]!] })
  t.same(refusals(), both('a replica of region 2 has not caught up'))
  model.tree.putHeartbeat(beatOfTarget)
  t.same(refusals(), [undefined, undefined])
  t.end()
})

t.test('each obstacle to a merge is reported', t => {
  const [one, two, three] = side([1, 10], [2, 490], [3, 10]).map(recordOf)
  t.match(validateMerge(one!, three, noRules), /is not adjacent to/)
  t.match(validateMerge(one!, undefined, noRules), /does not know/)
  t.equal(validateMerge(one!, two, noRules), undefined)
  t.equal(targetFor(one!, [two!], defaultPdConfig, anySize), two)
  t.match(targetFor(recordOf({ ...side([1, 50])[0], end: 'k001' }), [two!], defaultPdConfig, anySize), /too large/)
  t.match(targetFor(one!, [two!], defaultPdConfig, { ...anySize, bytes: 1 }), /too large/, 'it would be cut again')
  t.end()
})
