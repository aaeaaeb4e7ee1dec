/** When a region's reads stop trying the caches on the event loop, and when they start again. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import type { RegionView } from '../../../src/store/api.js'
import { Stores } from '../situation-kit.js'

/** Whether a client's read skips its try. */
function isSkipped(view: RegionView, isCached: boolean): boolean {
  let tries = 0
  view.tryCaches(() => {
    tries++
    return isCached ? emptyBytes : 'cold'
  })
  return tries === 0
}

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
    while (view === undefined) stores.world.step(Infinity)
    return view
  }
  const miss = (count: number): void => {
    for (let at = 0; at < count; at++) viewOf(1).countColdRead(2)
  }
  /** How many of 100 reads skip their try, if none of them completes. */
  const skips = (id = 1): number =>
    Array.from({ length: 100 }, () => isSkipped(viewOf(id), false)).filter(Boolean).length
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

t.test('so does a read that the page cache has served', async t => {
  const { viewOf, miss, skips } = setUp()
  miss(100)
  viewOf(1).countColdRead(2, true)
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

/** Starts the reads together, and then completes those on a read thread. @returns how many skipped their try */
function readTogether(viewOf: (id: number) => RegionView, areCached: readonly boolean[]): number {
  const reads = areCached.map(isCached => {
    const view = viewOf(1)
    return { view, isCached, hasSkipped: isSkipped(view, isCached) }
  })
  // A read thread does not use the row cache, so it reads a block even for a cached row.
  for (const { view, isCached, hasSkipped } of reads) if (hasSkipped || !isCached) view.countColdRead(2)
  return reads.filter(({ hasSkipped }) => hasSkipped).length
}

t.test('a region whose rows are cached, but not their blocks, keeps trying', async t => {
  const skipsOf = (inFlight: number, missEvery: number): number => {
    const { viewOf } = setUp()
    let skipped = 0
    for (let first = 0; first < 640; first += inFlight) {
      const areCached = Array.from({ length: inFlight }, (_, at) => (first + at) % missEvery !== 0)
      skipped += readTogether(viewOf, areCached)
    }
    return skipped
  }
  t.equal(skipsOf(1, 10), 0)
  t.equal(skipsOf(64, 2), 0, 'misses that complete together are not in a row')
  t.equal(skipsOf(1, 1), 640 - 17, 'a try that fails is no hit')
})

t.test('a region that turns cold soon skips, however many hits it had', async t => {
  const { viewOf, miss, skips } = setUp()
  readTogether(viewOf, new Array<boolean>(1_000).fill(true))
  miss(256 + 17)
  t.equal(skips(), 1)
})
