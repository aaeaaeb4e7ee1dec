/** Before a transfer the target reads the entries that a slow follower lacks. */
import t from 'tap'
import { logIndex, regionId } from '../../../src/common/ids.js'
import { names, Stores } from '../situation-kit.js'

interface Warmed {
  readonly first: number | undefined
  readonly last: number | undefined
  readonly leader: number | undefined
}

/** Store 3 lacks so many entries, and store 2 has none in memory. @returns what store 2 puts into its cache */
function lagging(stores: Stores, entries: number, valueBytes: number): Warmed[] {
  stores.mustAgree(t)
  stores.isolate(3)
  for (const key of names('k', entries)) stores.mustPut(key, 'v'.repeat(valueBytes))
  const log = stores.on(2).log!
  const warmed: Warmed[] = []
  log.firstCached = id => logIndex(log.region(id)!.lastIndex + 1)
  log.cache = (_, read) => {
    warmed.push({ first: read[0]?.index, last: read.at(-1)?.index, leader: stores.leader(1)?.id })
  }
  return warmed
}

t.test('the target has what the slowest follower lacks in memory before it leads', t => {
  const stores = new Stores(3)
  const warmed = lagging(stores, 100, 10_000)
  const wanted = { first: stores.infoOn(3, 1)!.lastIndex + 1, last: stores.infoOn(1, 1)!.lastIndex, leader: 1 }
  stores.lead(1, 2)
  t.same(warmed, [wanted])
  t.end()
})

t.test('nothing is read for a follower that lacks little, or is down', t => {
  for (const [entries, silentMs] of [
    [5, 0],
    [100, 3_000],
  ] as const) {
    const stores = new Stores(3)
    const warmed = lagging(stores, entries, 1)
    stores.world.runFor(silentMs)
    stores.lead(1, 2)
    t.same(warmed, [])
  }
  t.end()
})

t.test('a target that does not answer leads all the same, and writes go on meanwhile', t => {
  const stores = new Stores(3)
  lagging(stores, 100, 1)
  const asked = t.capture(stores.on(2).store!, 'warmLog')
  stores.on(1).store!.transferLeader(stores.context(stores.region(1)), stores.on(2).id, () => {})
  stores.mustPut('meanwhile', 'v')
  t.same([asked().length, stores.leader(1)?.id], [1, 1])
  stores.must('the transfer', () => stores.leader(1)?.id === 2, 1_200)
  t.end()
})

t.test('whatever is asked, a bounded part of the log is read', t => {
  const stores = new Stores(3)
  const warmed = lagging(stores, 12, 1 << 20)
  let answers = 0
  for (const [id, from] of [
    [99, 1],
    [0, 0],
    [1, 2 ** 53 - 1],
    [1, 0],
    [1, 0],
  ] as const) {
    stores.on(2).store!.warmLog(regionId(id), from, () => {
      answers++
    })
  }
  stores.must('all answers', () => answers === 5)
  t.same(
    warmed.flatMap(({ last }) => last ?? []),
    [stores.infoOn(2, 1)!.lastIndex - 4],
  )
  t.same(stores.fatal, [])
  t.end()
})
