/** What PD makes of the beats of stores. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { StoreLiveness } from '../../src/pd/core/stores/store-liveness.js'
import type { StoreMeta, StoreStats } from '../../src/wire/messages.js'

t.test('one delayed heartbeat does not indicate clock skew; three that agree do', t => {
  const liveness = new StoreLiveness({ storeDisconnectMs: 20_000, maxStoreDownMs: 1_800_000 }, 0)
  const id = storeId(1)
  const beat = (clockMs: number, delayMs: number): number => {
    liveness.onHeartbeat({ storeId: id, wallMs: 1_000_000 + clockMs } as StoreStats, 0, 1_000_000 + delayMs)
    return liveness.clockAheadMs(id)
  }
  t.equal(beat(0, 2_100), 0, 'a busy start')
  t.equal(beat(0, 1), 0)
  t.equal(beat(0, 2_500), -1)
  t.same([beat(-5_000, 1), beat(-5_000, 1), beat(-5_000, 900)], [-1, -2_500, -5_001])
  t.equal(beat(60_000, 1), 59_999, 'ahead is certain at once')
  t.end()
})

t.test('stores learn which others have been silent for max-store-down-time', t => {
  const liveness = new StoreLiveness({ storeDisconnectMs: 20_000, maxStoreDownMs: 1_800_000 }, 0)
  const stores = ['up', 'up', 'tombstone'].map((state, at) => ({ storeId: storeId(at + 1), state }) as StoreMeta)
  liveness.onHeartbeat({ storeId: storeId(1), wallMs: 0 } as StoreStats, 1_000)
  t.same([liveness.downAmong(stores, 1_799_999), liveness.downAmong(stores, 1_800_000)], [[], [2]])
  t.end()
})
