// Cluster seeds whose clients speak kvproto. The injected bugs named grpc-* show that these runs reach the gateway.
import t from 'tap'
import { drawPlan } from '../../src/sim/cluster/run.js'
import { SimRandom } from '../../src/sim/random.js'
import { runSeed } from '../../src/sim/run.js'
import { isLong } from '../long.js'

const planOf = (seed: number, isOneZone = false) => drawPlan(new SimRandom(seed, 'cluster'), { isOneZone })
const seeds = Array.from({ length: 1_000 }, (_, at) => at + 1)

/** The run is cut short, so its clients need a fast network and fast disks to get anything done. */
const startsQuickly = ({ geo, ticksMs, bootstrapKills, freezeMs, faults }: ReturnType<typeof planOf>) =>
  !geo && !ticksMs && !freezeMs && bootstrapKills === 0 && faults.links.delayMeanMs < 2 && faults.diskSyncMeanMs < 5

t.test('at least a third of the cluster seeds use the V1 view, and none with --one-zone', async t => {
  t.ok(seeds.filter(seed => planOf(seed).gateway !== undefined).length >= seeds.length / 3)
  t.notOk(seeds.some(seed => planOf(seed, true).gateway !== undefined))
})

for (const v1 of ['txn', 'raw', 'rawTtl']) {
  t.test(`a run with ${v1} keys in the V1 view serves its clients`, async t => {
    const seed = seeds.find(one => planOf(one).gateway?.v1 === v1 && startsQuickly(planOf(one)))!
    const options = { seed, untilMs: 3_000, print: undefined }
    const outcome = await runSeed('cluster', options)
    t.equal(outcome.failure, undefined)
    t.match(outcome.plan, `kvproto v1=${v1} `)
    t.ok(outcome.operations.ok > 10, `seed ${seed}: ${outcome.operations.ok} operations`)
    if (isLong || v1 === 'txn') t.equal((await runSeed('cluster', options)).hash, outcome.hash, 'it is deterministic')
  })
}
