/** How fast the replicas of a lost store are rebuilt, and what PD reports meanwhile. */
import t from 'tap'
import { repairProgress, repairText } from '../../../src/health/repair-progress.js'
import { addNode } from '../../../src/sim/pd-model/model-nodes.js'
import { ModelSnapshots } from '../../../src/sim/pd-model/model-snapshots.js'
import type { ModelStore } from '../../../src/sim/pd-model/model-store.js'
import { measureRepair } from '../../../src/sim/pd-model/repair.js'
import { mib, minute, Model } from '../model-kit.js'

/** Three nodes of `size` stores, of which only the first copyset has regions. Balancing is paused. */
function oneCopyset(size: number, regions: number, leaderOf: (at: number) => number): [Model, ModelStore[]] {
  const model = new Model(0, { copysets: 'on' })
  const stores = ['a', 'b', 'c'].map(name => addNode(model, name, size)[0]!)
  model.fill(regions, at => [0, 1, 2].map(node => stores[(node + leaderOf(at)) % 3]!))
  for (const name of ['balance-region', 'balance-leader']) model.steer('pause', name)
  model.run(11_000)
  return [model, stores]
}

t.test("a repair uses the whole rate of both other nodes, and no more than an operator's limit", async t => {
  const size = { seed: 1, storesPerNode: 4, storeBytes: 8e9 }
  const usual = measureRepair(size)
  t.ok(usual.bytesPerSecond > 160 * mib && usual.nodeBytesPerSecondMax <= 100 * mib, JSON.stringify(usual))
  const limited = measureRepair({ ...size, nodeBytesPerSecond: 40 * mib })
  t.ok(limited.bytesPerSecond > 64 * mib && limited.nodeBytesPerSecondMax <= 40 * mib, JSON.stringify(limited))
})

t.test('a store that replaces the lost one on its port is filled by both other nodes', async t => {
  const [model, [lost]] = oneCopyset(4, 80, at => 1 + (at % 2))
  model.kill(lost!)
  model.run(21_000)
  model.remove(lost!)
  const added = model.addStore(lost!.labels, undefined, model.pd.state.stores.get(lost!.storeId)!.address)
  new ModelSnapshots(model)
  const seconds = model.until('the repair', () => lost!.regions === 0, 5 * minute) / 1_000
  const ofOneNode = (80 * 96) / 100
  t.ok(seconds < 0.9 * ofOneNode && added.regions > 60, `${added.regions} of 80 replicas, in ${seconds} s`)
})

t.test("one leader's store does not take all repair slots", async t => {
  const [model, [lost, ...sources]] = oneCopyset(18, 160, at => (at < 80 ? 1 : 2))
  const { sentBytes } = new ModelSnapshots(model)
  model.kill(lost!)
  model.run(21_000)
  model.remove(lost!)
  model.run(15_000)
  const sent = sources.map(store => Math.round((sentBytes.get(store) ?? 0) / mib))
  t.ok(Math.min(...sent) > 1_200, `${sent.join(' and ')} MiB`)
  const waiting = model.regions.findLast(region => region.confVer === 1)!
  const facts = (): string => model.explain('region', waiting.regionId).facts.join()
  model.until('a full queue', () => facts().includes('waiting'), 5_000)
  t.match(facts(), /waiting: store \d+ is sending 8 other replicas/)
})

t.test('the repair of a store that is down has a progress and a time left', async t => {
  const [model, [lost]] = oneCopyset(4, 60, at => 1 + (at % 2))
  new ModelSnapshots(model, 20 * mib)
  const progress = (): ReturnType<typeof repairProgress> => repairProgress(model.must('GetScheduling', {}).stores)
  model.kill(lost!)
  model.run(30_000)
  t.equal(progress(), null, 'a disconnected store may return')
  model.until('half of the repair', () => lost!.regions <= 30, 5 * minute)
  model.run(1_000)
  const halfway = progress()!
  t.match(repairText(halfway), /^store 1: 5\d(\.\d)? % done, \d+ replicas \(2\.\d+ GiB\) to rebuild, about 1 min left$/)
  const seconds = model.until('the rest', () => lost!.regions === 0, 5 * minute) / 1_000
  t.ok(Math.abs(halfway.secondsLeft! / seconds - 1) < 0.3, `${halfway.secondsLeft} s predicted, ${seconds} s taken`)
  model.run(1_000)
  t.equal(progress(), null)
})

t.test('the time left covers lost stores whose turn has not come, and is not known under a PD of 0.6.0', async t => {
  const [model, [store]] = oneCopyset(1, 10, at => at)
  const down = { ...model.status(store!), liveness: 'down' }
  t.equal(repairText(repairProgress([down])!), 'store 1: 10 replicas (960 MiB) to rebuild, time left not known')
  const stores = [600, -1].map(secondsLeft => ({
    ...down,
    progress: { percent: secondsLeft > 0 ? 50 : 0, secondsLeft },
  }))
  t.match(repairProgress(stores), { percent: 25, secondsLeft: 1_200, replicasLeft: 20 })
})
