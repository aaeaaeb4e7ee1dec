// Stores whose size limits and intervals differ keep equal replicas.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import type { StoreConfig } from '../../src/store/api.js'
import { RegionLoad } from '../../src/store/replica/region-load.js'
import { Stores } from './situation-kit.js'

const mib = 1 << 20
const smallest: Partial<StoreConfig> = {
  raftMessageBytesMax: 1 << 10,
  raftInflightMessagesMax: 1,
  uncommittedBytesMax: 8 * mib,
  applyPendingBytesMax: mib,
  snapshotChunkBytes: 4 << 10,
  logGcCountLimit: 1,
  lazyAppendMs: 0,
  storeLeases: true,
}
const largest: Partial<StoreConfig> = {
  raftMessageBytesMax: 8 * mib,
  raftInflightMessagesMax: 16_384,
  uncommittedBytesMax: 4_096 * mib,
  applyPendingBytesMax: 16_384 * mib,
  snapshotChunkBytes: 4 * mib,
  logGcCountLimit: 100_000_000,
  lazyAppendMs: 1_000,
  storeLeases: false,
}

for (const [name, ofLeader, ofOthers] of [
  ['smallest', smallest, largest],
  ['largest', largest, smallest],
] as const) {
  t.test(`a leader with the ${name} limits replicates to stores with the opposite ones`, async t => {
    const stores = new Stores(4, { ...ofLeader })
    Object.assign(stores.config, ofOthers)
    for (const store of [2, 3, 4]) {
      stores.restart(store)
      stores.world.runFor(1_000)
    }
    const term = stores.term(stores.on(1))
    const large = 'v'.repeat(3 * mib)
    stores.mustPut('large', large)
    for (let at = 0; at < 100; at++) stores.mustPut('k', `v${at}`)
    stores.addLearner(1, 4)
    stores.link()
    stores.world.runFor(10_000)
    stores.mustPut('k', 'after a rest')
    stores.mustAgree(t)
    t.ok(stores.machines.every(machine => stores.row(machine, 'large') === large))
    t.same([stores.leader()?.id, stores.term(stores.on(1)), stores.fatal], [1, term, []])
  })
}

t.test('a request rate counts per real second, however late the timer is', async t => {
  const load = new RegionLoad()
  const { random } = new Stores(3).on(1).env
  for (let at = 0; at < 300; at++) load.count(utf8(`k${at}`), random)
  t.equal(load.endSecond(250, 1, 1.5), undefined)
  t.equal(load.perSecond, 200)
})
