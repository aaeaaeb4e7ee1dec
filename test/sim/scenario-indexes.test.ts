/** A few seeds of `karst sim scenario indexes`. */
import t from 'tap'
import { runScenario } from '../../src/sim/scenarios/run.js'
import { rounds } from '../long.js'

void t.test('indexes that are added and dropped under writers and crashes equal their table', async t => {
  const totals = new Map<string, number>()
  for (let seed = 1; seed <= rounds(3, 100); seed++) {
    const { failure, counts } = await runScenario('indexes', seed)
    t.equal(failure, undefined, `seed ${seed}`)
    for (const [what, times] of Object.entries(counts)) totals.set(what, (totals.get(what) ?? 0) + times)
  }
  const events = [
    'commits during addIndex',
    'commits refused for outdated indexes',
    'indexes built and compared',
    'crashed processes',
  ]
  for (const what of events) t.ok(totals.has(what), what)
})
