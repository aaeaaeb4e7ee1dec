// PD sends a store the list of all stores only when that has changed.
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import type { PdClient } from '../../src/pd/api.js'
import { StorePdAdapter } from '../../src/server/store/store-pd.js'
import type { StoreMeta } from '../../src/wire/messages.js'
import { TestEnv } from '../world.js'
import { Group, mustOk, World } from './kit.js'
import { stats, store } from './samples.js'

const nothing = (): void => {}

for (const count of [3, 30]) {
  t.test(`a store knows all ${count} stores after each heartbeat, and receives them only after a change`, async t => {
    const group = new Group(new World(1), 1)
    group.startAll()
    const { first } = mustOk(group, 'AllocId', { count })
    const put = (meta: StoreMeta): unknown =>
      mustOk(group, 'PutStore', { store: meta, force: false, incarnation: 0, previous: [] })
    for (let at = 0; at < count; at++) put(store(first + at))
    let sent = 0
    let known = [] as readonly StoreMeta[]
    let isOldPd = false
    const storeHeartbeat: PdClient['storeHeartbeat'] = async (
      stats,
      _incarnation,
      _bound,
      _position,
      _revision,
      digest,
    ) => {
      const request = { stats, incarnation: 0, tsoBoundMs: 0, storesDigest: isOldPd ? undefined : digest }
      const response = mustOk(group, 'StoreHeartbeat', request)
      sent = response.stores.length
      return isOldPd ? { ...response, storesDigest: undefined } : response
    }
    const adapter = new StorePdAdapter({
      env: new TestEnv(),
      pd: { storeHeartbeat } as PdClient,
      storeId: storeId(first),
      onStores: stores => (known = stores),
      onShortOfSpace: nothing,
      onSafePoint: nothing,
      onRefused: nothing,
      onNewStore: nothing,
    })
    const beat = async (): Promise<readonly number[]> => {
      adapter.storeHeartbeat(stats(first))
      await Promise.resolve()
      return [sent, known.length]
    }
    t.strictSame(await beat(), [count, count])
    mustOk(group, 'AllocId', { count: 50_000 })
    t.strictSame(await beat(), [0, count])
    put(store(first + 1, { address: 'moved:20160' }))
    t.strictSame(await beat(), [count, count])
    t.strictSame(await beat(), [0, count])
    t.equal(known[1]!.address, 'moved:20160')
    isOldPd = true
    put(store(first + 1, { address: 'again:20160' }))
    t.strictSame([await beat(), known[1]!.address], [[count, count], 'again:20160'], 'without checksums, as with 0.6.0')
    t.strictSame(await beat(), [count, count])
  })
}
