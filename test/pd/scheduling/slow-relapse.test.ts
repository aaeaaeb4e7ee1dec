import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import type { Nodes } from '../../../src/pd/core/stores/nodes.js'
import { SlowStores } from '../../../src/pd/core/schedule/slow-stores.js'
import type { StoreLoad } from '../../../src/wire/schedule-messages.js'

t.test('a store that is slow again soon after its recovery stays evicted for longer', async t => {
  const store = storeId(1)
  const other = storeId(2)
  const nodes = { all: [{ stores: [{ storeId: other }] }], of: () => undefined, storesWith: () => [store] }
  const slow = new SlowStores(1_000, () => nodes as unknown as Nodes)
  slow.onHeartbeat(other, { syncMs: 1, applyMs: 0 } as StoreLoad, 0)
  let nowMs = 0
  const report = (syncMs: number): void => {
    slow.onHeartbeat(store, { syncMs, applyMs: 0 } as StoreLoad, nowMs)
  }
  /** Evicts the store. @returns how long it must then be healthy */
  const recoveryMs = (): number => {
    report(1_000)
    slow.evicted(store, nowMs)
    slow.evicted(store, nowMs)
    const fromMs = nowMs
    for (report(1); slow.next(store, () => false) === undefined; report(1)) nowMs += 100
    slow.recovered(store, nowMs)
    return nowMs - fromMs
  }
  t.same([recoveryMs(), recoveryMs(), recoveryMs(), recoveryMs()], [1_000, 4_000, 16_000, 16_000])
  nowMs += 30_000
  t.equal(recoveryMs(), 1_000, 'a long healthy time resets it')
})

t.test("a relapsed store's longer wait does not delay the eviction of another store", async t => {
  const first = storeId(1)
  const second = storeId(2)
  const healthy = storeId(3)
  const nodes = { all: [{ stores: [{ storeId: healthy }] }], of: () => undefined, storesWith: (id: number) => [id] }
  const slow = new SlowStores(1_000, () => nodes as unknown as Nodes)
  const report = (store: typeof first, syncMs: number, atMs: number): void => {
    slow.onHeartbeat(store, { syncMs, applyMs: 0 } as StoreLoad, atMs)
  }
  report(healthy, 1, 0)
  slow.recovered(first, 0)
  slow.evicted(first, 0)
  for (const atMs of [0, 3_000]) report(first, 1, atMs)
  const next = (evicted?: typeof first): unknown => slow.next(evicted, () => false)
  t.equal(next(first), undefined)
  report(healthy, 1, 2_000)
  for (const atMs of [0, 3_000]) report(second, 1_000, atMs)
  t.same(next(first), { kind: 'recovered', storeId: first })
  t.same(next(), { kind: 'slow', storeId: second })
})

t.test('a store is not evicted while the others have lately been almost as slow', async t => {
  const store = storeId(1)
  const other = storeId(2)
  const nodes = { all: [{ stores: [{ storeId: other }] }], of: () => undefined, storesWith: (id: number) => [id] }
  const slow = new SlowStores(1_000, () => nodes as unknown as Nodes)
  let second = 0
  for (; slow.next(undefined, () => false) === undefined; second++) {
    slow.onHeartbeat(other, { syncMs: second === 0 ? 100 : 25, applyMs: 0 } as StoreLoad, 1_000 * second)
    slow.onHeartbeat(store, { syncMs: 130, applyMs: 0 } as StoreLoad, 1_000 * second)
  }
  t.equal(second - 1, 10, 'it is once they have been fast for 10 s')
})
