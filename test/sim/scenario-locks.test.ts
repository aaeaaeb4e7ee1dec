/** A few seeds of `karst sim scenario locks`. */
import t from 'tap'
import { runScenario } from '../../src/sim/scenarios/run.js'
import { rounds } from '../long.js'

void t.test('no transaction commits under a lock that another has taken since', async t => {
  const totals = new Map<string, number>()
  for (let seed = 1; seed <= rounds(3, 100); seed++) {
    const { failure, counts } = await runScenario('locks', seed)
    t.equal(failure, undefined, `seed ${seed}`)
    for (const [what, times] of Object.entries(counts)) totals.set(what, (totals.get(what) ?? 0) + times)
  }
  for (const what of ['takeovers from a paused holder', 'clock jumps', 'fenced commits']) t.ok(totals.has(what), what)
  t.ok([...totals.keys()].some(what => what.startsWith('refused by the fence')))
})
