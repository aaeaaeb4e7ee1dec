/** A few seeds of `karst sim scenario serializable`. */
import t from 'tap'
import { runScenario } from '../../src/sim/scenarios/run.js'
import { rounds } from '../long.js'

void t.test('serializable transactions read the same when they are replayed in commit order', async t => {
  const totals = new Set<string>()
  for (let seed = 1; seed <= rounds(3, 100); seed++) {
    const { failure, counts } = await runScenario('serializable', seed)
    t.equal(failure, undefined, `seed ${seed}`)
    for (const what of Object.keys(counts)) totals.add(what)
  }
  for (const what of ['serializable commits', 'conflicts in a range', 'conflicts on a read key', 'seeds with tenants'])
    t.ok(totals.has(what), what)
})
