// The burst of open-loop load, on a cluster without other faults.
import t from 'tap'
import { demandRecovery } from '../../src/sim/cluster/overload.js'
import type { Burst } from '../../src/sim/cluster/plan.js'
import { drawPlan, form } from '../../src/sim/cluster/run.js'
import { ClusterWorld } from '../../src/sim/cluster/world.js'
import { drive } from '../../src/sim/drive.js'
import { loadGateway } from '../../src/sim/gateway/gateway.js'
import { toSettings } from '../../src/sim/program/options.js'
import { drawProgramPlan } from '../../src/sim/program/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import { Trace } from '../../src/sim/trace.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { rounds } from '../long.js'
import { seed } from '../seed.js'

const bursts: readonly Burst[] = [
  { work: 'gets', sender: 'gateway' },
  { work: 'transactions', sender: 'library' },
  { work: 'puts', sender: 'channel' },
]

for (const burst of bursts.slice(0, rounds(1, 3))) {
  t.test(`${burst.work} by ${burst.sender}: useful work, recovery, and a condition that ends`, async t => {
    const random = new SimRandom(seed, 'burst')
    const calm = drawProgramPlan(random.fork('plan'), toSettings({ faults: false, stores: 3, pd: 1 }, undefined))
    const gateway = { v1: 'raw', batchShare: 0.9, memoryBytes: 64 << 20 } as const
    const plan = {
      ...calm,
      store: defaultStoreConfig,
      requestMs: 0.002,
      ...(burst.sender === 'gateway' && { gateway }),
    }
    const world = new ClusterWorld(plan, random, new Trace(undefined), plan.gateway && (await loadGateway(gateway)))
    const { scheduler } = world
    const problems = (): string[] =>
      world.pdHosts[0]!.pd?.leadership?.health.describe().problems.map(one => one.kind) ?? []
    const seen = new Set<string>()
    const runUntil = async (until: number): Promise<void> => {
      await drive({ scheduler, until, hasPromises: true, afterEvent: () => world.afterEvent(), isOver: () => false })
      for (const kind of problems()) seen.add(kind)
    }
    world.boot()
    await form(world, runUntil, () => false)
    await runUntil(scheduler.now + 2_000)
    const { progress, undetermined } = await demandRecovery(world, burst, runUntil)
    t.ok(progress >= 0.7, `${progress} of the capacity`)
    t.equal(undetermined, 0)
    t.ok(seen.has('overloaded'))
    await runUntil(scheduler.now + 8_000)
    t.same(problems(), [])
  })
}

t.test('all seeds charge for requests, and some have each kind of burst', async t => {
  const plans = Array.from({ length: 300 }, (_, at) => drawPlan(new SimRandom(at, 'cluster'), {}))
  t.ok(plans.every(plan => plan.requestMs! > 0))
  t.equal(new Set(plans.flatMap(({ burst }) => (burst === undefined ? [] : [burst.work, burst.sender]))).size, 6)
})
