/** When a region's reads stop trying the caches on the event loop, and when they start again. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import type { RegionView } from '../../../src/store/api.js'
import { Stores } from '../situation-kit.js'

function setUp() {
  const stores = new Stores(3)
  const left = stores.splitOff('m')
  stores.lead(left, 1)
  stores.lead(1, 1)
  const viewOf = (id: number): RegionView => {
    const region = stores.region(id)
    const range = { start: utf8(id === 1 ? 'x' : 'a'), end: emptyBytes, single: true }
    let view: RegionView | undefined
    stores.on(1).store!.read(stores.context(region), range, result => {
      if (result.ok) view = result.value
    })
    while (view === undefined) stores.world.runFor(1)
    return view
  }
  const miss = (count: number): void => {
    for (let at = 0; at < count; at++) viewOf(1).countColdRead(2)
  }
  /** How many of 100 reads skip their try, if none of them completes. */
  const skips = (id = 1): number => Array.from({ length: 100 }, () => viewOf(id).skipsCaches()).filter(Boolean).length
  return { stores, left, viewOf, miss, skips }
}

t.test('each miss after the 16th in a row lets one read of that region skip its try', async t => {
  const { left, miss, skips } = setUp()
  miss(16)
  t.equal(skips(), 0)
  miss(3)
  t.equal(skips(left), 0)
  t.equal(skips(), 3)
  miss(1_000)
  t.equal(skips(), 32, 'so few wait for a disk that has stopped')
})

t.test('a read that was cached after all ends the skipping', async t => {
  const { viewOf, miss, skips } = setUp()
  miss(100)
  viewOf(1).countColdRead(0)
  miss(16)
  t.equal(skips(), 0)
})

t.test('so does a slow read', async t => {
  const { stores, viewOf, miss, skips } = setUp()
  const skipsAfter = (ms: number): number => {
    miss(100)
    const view = viewOf(1)
    stores.world.runFor(ms)
    view.countColdRead(2)
    return skips()
  }
  t.strictSame([skipsAfter(10), skipsAfter(11)], [32, 0])
})
