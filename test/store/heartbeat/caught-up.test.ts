/** PD promotes a learner only once a heartbeat no longer lists it as pending, so that news must not wait for the periodic report. */
import t from 'tap'
import { regionId } from '../../../src/common/ids.js'
import { Stores } from '../situation-kit.js'

const regionHeartbeatMs = 60_000

for (const storeLeases of [true, false])
  for (const hasDeadReplica of [true, false])
    for (const lateMs of [0, 300, 8_000])
      t.test(`a learner has caught up: ${JSON.stringify({ storeLeases, hasDeadReplica, lateMs })}`, async t => {
        const stores = new Stores(4, { storeLeases, regionHeartbeatMs })
        const pending = (): number[] => stores.beats.get(regionId(1))!.pendingPeers.map(one => one.storeId)
        stores.link()
        stores.mustPut('k', 'v')
        // A new leader knows nothing of a dead replica's log, so that replica stays pending.
        if (hasDeadReplica) stores.kill(stores.on(3))
        stores.lead(1, 2)
        stores.world.runFor(2_000)
        if (lateMs > 0) stores.isolate(4)
        stores.addLearner(1, 4)
        t.same(pending(), hasDeadReplica ? [3, 4] : [4])
        stores.world.runFor(lateMs)
        stores.cut.clear()
        stores.must('its rows', () => stores.row(stores.on(4), 'k') === 'v')
        stores.world.runFor(500)
        t.same(pending(), hasDeadReplica ? [3] : [])
        stores.reportedRegions.length = 0
        stores.world.runFor(5_000)
        t.same(stores.reportedRegions, [], 'it is reported once')
        t.same(stores.fatal, [])
      })
