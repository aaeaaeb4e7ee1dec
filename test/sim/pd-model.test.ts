import t from 'tap'
import { cases, runCase, type CaseName } from '../../src/sim/pd-model/cases.js'
import { karst } from '../cli/kit.js'
import { isLong, rounds } from '../long.js'

const size = { seed: 3, stores: 6, regions: rounds(60, 120), storeLimit: 200 }

t.test('in each canned case PD has to move something, reaches the goal and comes to rest', async t => {
  const names = (Object.keys(cases) as CaseName[]).filter(name => isLong || !/^copysets-[37]/.test(name))
  for (const name of names) {
    const { leaderMoves, replicaMoves } = runCase(name, size)
    t.ok(leaderMoves + replicaMoves > 0, name)
  }
  t.same(runCase('hot-write', size), runCase('hot-write', size), 'the same seed gives the same run')
})

t.test('karst sim pd', async t => {
  const { code, out } = await karst(['sim', 'pd', '--stores', '4', '--regions', '100', '--seed', '2', '--json'])
  t.equal(code, 0)
  t.match(JSON.parse(out), { ok: true, size: { seed: 2, regions: 100 }, storesAdded: 1, beatsPerSecond: Number })
  t.match(await karst(['sim', 'pd', '--case', 'nothing']), { code: 2, err: /add-nodes/ })
})
