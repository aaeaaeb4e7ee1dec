/** A few seeds of `karst sim scenario one-phase`. */
import t from 'tap'
import { runScenario } from '../../src/sim/scenarios/run.js'
import { rounds } from '../long.js'

void t.test('transactions that share a commit timestamp have a serial order', async t => {
  let ties = 0
  for (let seed = 1; seed <= rounds(3, 100); seed++) {
    const { failure, counts } = await runScenario('one-phase', seed)
    t.equal(failure, undefined, `seed ${seed}`)
    ties += counts['ties whose order matters'] ?? 0
  }
  t.ok(ties > 0, 'in some ties one transaction overwrites what another has read')
})
