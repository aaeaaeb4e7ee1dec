// Nodes with several stores, behind slow links between three zones. shared-link.long.test.ts has the larger clusters.
import t from 'tap'
import { checkScenario, runScenario } from './shared-link-kit.js'

t.setTimeout(300_000)

void t.test('with four stores in a node, large writes cause no election and hold up no small request', async t => {
  const load = { writers: 16, loadMs: 5_000 }
  await checkScenario(t, { ...load, storesPerNode: 4 }, await runScenario({ ...load, storesPerNode: 1 }))
})
