/** The part of the verdict that the checkers read. */
import t from 'tap'
import { defaultPdConfig } from '../../src/pd/config.js'
import { RegionRecord } from '../../src/pd/core/regions/region-record.js'
import { checkReplicas } from '../../src/pd/core/replica-checker.js'
import { standingOf, type Standing } from '../../src/pd/core/stores/store-verdict.js'
import { beat, peer, store } from './samples.js'
import { storeAt, storesOf } from './scheduling/rules-model.js'

t.test('the standing of a store follows from its state and liveness', async t => {
  for (const [state, liveness, expected] of [
    ['up', 'up', 'isResponsive,isServing'],
    ['up', 'unheard', ''],
    ['up', 'disconnected', 'isSilent'],
    ['up', 'down', 'isSilent,isDown'],
    ['offline', 'up', 'isResponsive'],
    ['offline', 'disconnected', 'isSilent'],
    ['offline', 'down', 'isSilent,isDown,isGone'],
    ['tombstone', 'unheard', 'isGone'],
  ] as const) {
    const standing = standingOf({ meta: store(1, { state }), liveness, isLowSpace: false })
    const flags = Object.entries(standing).flatMap(([name, value]) => (value === true ? name : []))
    t.equal(flags.join(), expected, `${state} and ${liveness}`)
  }
})

t.test('the replica checker obeys the standing, whatever the heartbeats say', async t => {
  const peers = [peer(11, 1), peer(12, 2)]
  const region = RegionRecord.fromHeartbeat(beat({ peers, leader: peers[0]! }))
  const stepWith = (change: Partial<Standing>): unknown => {
    const third = storeAt(3, {})
    const stores = [storeAt(1, {}), storeAt(2, {}), { ...third, standing: { ...third.standing, ...change } }]
    return checkReplicas(region, storesOf(stores), defaultPdConfig)
  }
  t.match(stepWith({}), { kind: 'addLearner', storeId: 3 })
  t.match(stepWith({ isServing: false }), { kind: 'none', reason: /no healthy store/ })
  t.match(stepWith({ isShortOfSpace: true }), { kind: 'none', reason: /store 3 is short of space/ })
})
