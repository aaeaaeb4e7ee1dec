/** What `karst ctl explain` and a scatter report about regions whose stores have died. */
import t from 'tap'
import { evenly } from '../../../src/sim/pd-model/model.js'
import type { OperatorRecord } from '../../../src/wire/schedule-messages.js'
import { mib, minute, Model } from '../model-kit.js'

/** One region on three stores, led by the first. */
function oneRegion(): Model {
  const model = new Model(3, { maxStoreDownMs: 30 * minute })
  model.fill(1, evenly(model.first), mib)
  model.run(15_000)
  return model
}
const factsOf = (model: Model): readonly string[] => model.explain('region', model.regions[0]!.regionId).facts

function scatter(model: Model): OperatorRecord {
  const regionIds = [model.regions[0]!.regionId]
  model.must('ScatterRegions', { regionIds, group: '' })
  model.run(6_000)
  return model.must('GetOperators', { regionIds }).operators[0]!
}

t.test('the explanation names a replica that is down, and when PD replaces it', async t => {
  const model = oneRegion()
  t.strictSame(factsOf(model).slice(0, 2), [
    'leader on store 1, voter on store 2, voter on store 3',
    'replicas: all replicas are in place',
  ])
  model.kill(model.first[2])
  model.run(25_000)
  t.strictSame(factsOf(model).slice(0, 2), [
    'leader on store 1, voter on store 2, voter on store 3 (does not respond)',
    'replicas: PD replaces a replica that has not responded for 1800 s (max-store-down-time)',
  ])
})

for (const [dead, peers] of [
  [[0, 1], 'last leader on store 1 (does not respond), voter on store 2 (does not respond), voter on store 3'],
  [[1, 2], 'last leader on store 1, voter on store 2 (does not respond), voter on store 3 (does not respond)'],
] as const) {
  const stores = dead.map(at => at + 1).join(', ')
  t.test(`without stores ${stores}, a region is explained as unavailable and is not scattered`, async t => {
    const model = oneRegion()
    for (const at of dead) model.kill(model.first[at])
    model.run(21_000)
    const reason = `it has no quorum without stores ${stores}`
    t.match(factsOf(model), [`it is unavailable: ${reason}`, peers, /^replicas: PD cannot repair it.*unsafe recovery/])
    t.has(scatter(model), { status: 'refused', detail: reason })
  })
}

t.test('a scatter says when it has moved nothing', async t => {
  const model = oneRegion()
  t.match(scatter(model), { status: 'done', steps: { length: 0 }, detail: /^nothing to move/ })
  t.match(scatter(model), { status: 'done', steps: { length: 1 }, detail: /^$/ }, 'its group has a leader there now')
})
