/** A few seeds of `karst sim scenario expiry`. */
import t from 'tap'
import { runScenario } from '../../src/sim/scenarios/run.js'
import { rounds } from '../long.js'

void t.test('rows expire on time and in a serial order, under faults, clock jumps and a restore', async t => {
  const totals = new Map<string, number>()
  for (let seed = 1; seed <= rounds(1, 50); seed++) {
    const { failure, counts } = await runScenario('expiry', seed)
    t.equal(failure, undefined, `seed ${seed}`)
    for (const [what, times] of Object.entries(counts)) totals.set(what, (totals.get(what) ?? 0) + times)
  }
  const events = [
    'renewals',
    'expired rows replaced',
    'commits refused after an expiry',
    'expired rows kept after a restore',
    'rows that the cluster has deleted',
    'clock jumps',
  ]
  for (const what of events) t.ok(totals.get(what), what)
})
