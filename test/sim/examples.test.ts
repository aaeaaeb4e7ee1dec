/** The election and the cache of examples/ are short, and pass their own scenarios under faults. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { simulate, type Scenario } from '../../src/sim/program/simulate.js'
import { rounds } from '../long.js'

const examples = new URL('../../../examples/', import.meta.url)

for (const name of ['election', 'cache']) {
  t.test(`examples/${name}.mjs`, async t => {
    t.ok(
      readFileSync(new URL(`${name}.mjs`, examples), 'utf8')
        .trimEnd()
        .split('\n').length <= 60,
    )
    const exported = (await import(new URL(`${name}-scenario.mjs`, examples).href)) as Record<string, Scenario>
    const options = { from: 2, seeds: rounds(1, 20), stores: 3, pd: 1, faultsMs: 2_000, timeoutMs: 180_000 }
    const { faults } = await simulate(options, exported[`${name}Scenario`]!)
    t.ok(Object.values(faults).some(count => count > 0))
  })
}
