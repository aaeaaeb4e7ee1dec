// A bounded set of seeds. docs/design/simulator.md describes longer runs.
import t from 'tap'
import { drawClusterPlan } from '../../src/sim/cluster/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import { isLong, rounds } from '../long.js'
import { mustPass } from './runs.js'

const raftSeeds = rounds(2, 120)
const clusterSeeds = { min: rounds(1, 14), max: 14 }

/** Most seeds leave out some kinds of event, so the short suite skips them. */
function plansEveryEvent(seed: number): boolean {
  const { admin, pdMembersMs, checksMs, pds } = drawClusterPlan(new SimRandom(seed, 'cluster').fork('plan'), false)
  return pds > 1 && [admin.split, admin.merge, pdMembersMs, checksMs].every(meanMs => meanMs > 0)
}

t.test(`${raftSeeds} seeds at raft level break no rule, and do something`, async t => {
  let operations = 0
  let faults = 0
  for (let seed = 1; seed <= raftSeeds; seed++) {
    const outcome = await mustPass(t, 'raft', seed)
    operations += outcome.operations.ok
    faults += Object.values(outcome.faults).reduce((sum, count) => sum + count, 0)
  }
  t.ok(operations > 100 * raftSeeds, `${operations} operations were carried out`)
  t.ok(faults > 5 * raftSeeds, `${faults} faults struck`)
})

t.test('seeds at cluster level break no rule, and do something', async t => {
  let operations = 0
  let faults = 0
  const unseen = new Set(['region.split', 'merge.grown', 'pd.member-id', 'pd.machine-spare', 'check.equal'])
  // Seed 207 is short, and its faults are mild enough for the clients to make progress whatever the timing of the code.
  let seed = isLong ? 0 : 206
  let seeds = 0
  while (seeds < (unseen.size > 0 ? clusterSeeds.max : clusterSeeds.min)) {
    do seed++
    while (!isLong && !plansEveryEvent(seed))
    seeds++
    const outcome = await mustPass(t, 'cluster', seed, false, true)
    for (const event of Object.keys(outcome.logged ?? {})) unseen.delete(event)
    operations += outcome.operations.ok
    faults += Object.values(outcome.faults).reduce((sum, count) => sum + count, 0)
  }
  t.ok(operations > 200 * seeds, `${operations} operations were carried out`)
  t.same([...unseen], [], 'regions were cut, merged and checked; members of PD came and went')
  t.ok(faults > 5 * seeds, `${faults} faults struck`)
})
