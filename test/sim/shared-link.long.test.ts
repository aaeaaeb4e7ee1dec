// Nodes with many stores, behind slow links between three zones.
import t from 'tap'
import { checkScenario, runScenario } from './shared-link-kit.js'

t.setTimeout(1_800_000)

const load = { writers: 64, loadMs: 20_000 }
const single = await runScenario({ ...load, storesPerNode: 1 })

for (const scenario of [
  { storesPerNode: 8 },
  { storesPerNode: 4, nodesPerZone: 2 },
  { storesPerNode: 16 },
  { storesPerNode: 8, clients: ['a', 'b', 'c'] },
]) {
  void t.test(`large writes cause no election and hold up no small request: ${JSON.stringify(scenario)}`, t =>
    checkScenario(t, { ...load, ...scenario }, single),
  )
}
