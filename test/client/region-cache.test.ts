import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import { compareBytes, emptyBytes } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import {
  epochIsStale,
  regionContains,
  regionsOverlap,
  sameEpoch,
  type Region,
} from '../../src/common/cluster/region.js'
import { bytesOfRoute, RegionCache } from '../../src/client/routing/region-cache.js'
import { Route } from '../../src/client/routing/route.js'
import { fc } from '../fast-check.js'
import { makeRegion } from './kit.js'

t.test(
  'the nearest replica: the leader among equals, else round robin; learners count, suspect stores do not',
  async t => {
    const peers = [1, 2, 3, 4].map(id => ({
      peerId: peerId(id + 10),
      storeId: storeId(id),
      role: id === 4 ? ('learner' as const) : ('voter' as const),
    }))
    const route = new Route({ ...makeRegion(1, '', ''), peers }, peers[0])
    const ask = (near: readonly number[], suspect = 0): (number | undefined)[] =>
      Array.from(
        { length: 4 },
        () =>
          route.nearest(
            id => id === suspect,
            id => near[id - 1]!,
          )?.storeId,
      )
    t.same(ask([1, 0, 1, 1]), [undefined, undefined, undefined, undefined], 'the leader is as near as any')
    t.same(ask([0, 0, 0, 2]), [4, 4, 4, 4])
    t.same(new Set(ask([0, 1, 1, 0])), new Set([2, 3]))
    t.same(ask([0, 0, 1, 2], 4), [3, 3, 3, 3])
    t.same(ask([2, 0, 1, 0], 1), [3, 3, 3, 3], 'a leader that does not answer is not near')
  },
)

t.test('keys that share a long prefix find their own routes', async t => {
  for (const length of [62, 63, 64, 65, 5_000]) {
    const key = (suffix: string): Uint8Array => Buffer.from('k'.repeat(length) + suffix)
    const cache = new RegionCache()
    const starts = ['', 'b', 'b\0', 'd']
    for (const at of [2, 0, 3, 1])
      cache.insert(
        { ...makeRegion(at + 1, '', ''), startKey: key(starts[at]!), endKey: key(starts[at + 1] ?? 'f') },
        undefined,
      )
    const probes = ['', 'a', 'b', 'b\0', 'c', 'd', 'e', 'f'].map(key)
    t.same(
      probes.map(probe => cache.find(probe)?.region.regionId),
      [1, 1, 2, 3, 3, 4, 4, undefined],
    )
    t.same(
      probes.map(probe => cache.findBefore(probe)?.region.regionId),
      [undefined, 1, 1, 2, 3, 3, 4, 4],
    )
  }
})

/** The rules in their plainest words, over a list. */
class NaiveCache {
  regions: Region[] = []

  insert(region: Region): boolean {
    const known = this.regions.find(one => one.regionId === region.regionId)
    if (known && epochIsStale(region.epoch, known.epoch)) return false
    if (known && sameEpoch(known.epoch, region.epoch)) return true
    const overlapping = this.regions.filter(one => regionsOverlap(one, region))
    if (overlapping.some(one => one !== known && one.epoch.version > region.epoch.version)) return false
    this.regions = this.regions.filter(one => one !== known && !overlapping.includes(one))
    this.regions.push(region)
    return true
  }
  find(key: Uint8Array): Region | undefined {
    return this.regions.find(one => regionContains(one, key))
  }
  findBefore(key: Uint8Array): Region | undefined {
    return this.regions.find(one =>
      key.length === 0
        ? one.endKey.length === 0
        : compareBytes(one.startKey, key) < 0 && (one.endKey.length === 0 || compareBytes(key, one.endKey) <= 0),
    )
  }
}

const point = (value: number): Uint8Array => (value === 0 ? emptyBytes : Uint8Array.of(value))
const regionOf = (id: number, start: number, end: number, version: number): Region => ({
  regionId: regionId(id),
  startKey: point(start),
  endKey: point(end),
  epoch: { confVer: 1, version },
  peers: [{ peerId: peerId(id), storeId: storeId(1), role: 'voter' }],
})

const command = fc.oneof(
  fc.record({
    kind: fc.constant('insert' as const),
    id: fc.integer({ min: 1, max: 6 }),
    start: fc.integer({ min: 0, max: 8 }),
    length: fc.integer({ min: 1, max: 6 }),
    version: fc.integer({ min: 1, max: 4 }),
  }),
  fc.record({ kind: fc.constant('invalidate' as const), key: fc.integer({ min: 1, max: 12 }) }),
)

t.test('the cache agrees with the naive list, whatever arrives', async t => {
  await fc.assert(
    fc.property(fc.array(command, { maxLength: 40 }), commands => {
      const clever = new RegionCache()
      const naive = new NaiveCache()
      for (const step of commands) {
        if (step.kind === 'insert') {
          const end = step.start + step.length > 12 ? 0 : step.start + step.length
          const region = regionOf(step.id, step.start, end, step.version)
          if ((clever.insert(region, undefined) !== undefined) !== naive.insert(region)) return false
        } else {
          const route = clever.find(point(step.key))
          if (route) clever.invalidate(route)
          naive.regions = naive.regions.filter(one => !regionContains(one, point(step.key)))
        }
        if (clever.size !== naive.regions.length) return false
        if (!clever.all().every(route => route.isCurrent && clever.get(route.region.regionId) === route)) return false
        for (let key = 0; key <= 13; key++) {
          if (!isDeepStrictEqual(clever.find(point(key))?.region, naive.find(point(key)))) return false
          if (!isDeepStrictEqual(clever.findBefore(point(key))?.region, naive.findBefore(point(key)))) return false
        }
      }
      return true
    }),
    { numRuns: 2000 },
  )
  t.pass('find, findBefore, insert, invalidate')
})

t.test('leaders', async t => {
  const cache = new RegionCache()
  const region = makeRegion(1, '', '')
  const route = cache.insert(region, region.peers[0])!
  t.equal(
    route.target(() => false),
    region.peers[0],
  )
  t.ok(cache.switchLeader(route, region.peers[1]!))
  t.equal(
    route.target(() => true),
    region.peers[1],
    'a leader is asked even if it is suspect',
  )
  t.notOk(cache.switchLeader(route, { peerId: peerId(99), storeId: storeId(9), role: 'voter' }))
  t.notOk(cache.switchLeader(route, { peerId: peerId(99), storeId: storeId(1), role: 'voter' }), 'another peer id')
  cache.storeLost(storeId(1))
  t.equal(route.leader, region.peers[1], "another store's loss changes nothing")
  cache.storeLost(storeId(2))
  t.equal(route.leader, undefined)
  const asked = [1, 2, 3, 4].map(() => route.target(store => store === 2)?.storeId)
  t.same(asked, [3, 1, 3, 1], 'in turn, suspects passed over')
  t.ok(
    route.target(() => true),
    'all suspect: somebody is asked all the same',
  )
  t.equal(cache.insert(region, region.peers[2]), route, 'the same epoch again brings its leader')
  t.equal(route.leader, region.peers[2])
})

t.test('a learner gets no request while the leader is unknown', async t => {
  const plain = makeRegion(1, '', '')
  const peers = plain.peers.map((peer, at) => (at === 0 ? { ...peer, role: 'learner' as const } : peer))
  const route = new Route({ ...plain, peers }, undefined)
  t.same(
    [1, 2, 3].map(() => route.target(() => false)?.storeId),
    [2, 3, 2],
  )
})

t.test('contexts are kept while nothing changes', async t => {
  const region = makeRegion(1, '', '')
  const route = new Route(region, region.peers[0])
  const first = route.context(region.peers[0]!, 100)
  t.equal(route.context(region.peers[0]!, 100), first)
  t.match(route.context(region.peers[0]!, 99), { timeoutMs: 99, peerId: 11 })
  route.setLeader(region.peers[1])
  t.match(route.context(region.peers[1]!, 100), { peerId: 12 })
})

t.test('a full cache evicts its oldest routes, a hundredth at a time', async t => {
  const keyOf = (at: number): string => `k${2_000 - at}`
  const cache = new RegionCache(300 * bytesOfRoute(new Route(makeRegion(1, keyOf(1), keyOf(0)), undefined)))
  const routes = Array.from({ length: 1_000 }, (_, at) => {
    const route = cache.insert(makeRegion(at + 1, keyOf(at + 1), keyOf(at)), undefined)!
    return { route, size: cache.size }
  })
  t.strictSame(new Set(routes.slice(299).map(({ size }) => size)), new Set([297, 298, 299, 300]))
  const kept = routes.slice(-cache.size).map(({ route }) => route)
  t.strictSame(cache.all(), kept.toReversed())
  t.equal(routes.filter(({ route }) => route.isCurrent).length, kept.length)
  t.equal(cache.get(regionId(1)), undefined)
})

t.test('a route that was packed is still current, and has its region and its leader', async t => {
  // One route stays unpacked.
  const cache = new RegionCache(1_000)
  const roles = ['voter', 'learner', 'incomingVoter', 'demotingVoter'] as const
  const peers = roles.map((role, at) => ({ peerId: peerId(2 ** 52 + at), storeId: storeId(at + 1), role }))
  const region = { ...regionOf(1, 0, 0xfe, 2 ** 40), peers }
  const route = cache.insert(region, peers[2])!
  const other = cache.insert(regionOf(2, 0xfe, 0, 1), undefined)!
  const afterPacking = (): Route => {
    t.equal(other.region.regionId, 2)
    return cache.find(point(5))!
  }
  t.not(afterPacking().region.peers, peers)
  t.strictSame([afterPacking().region, route.leader, route.isCurrent], [region, peers[2], true])
  t.ok(afterPacking().isLedBy(peers[2]!))
  const newcomer = { peerId: peerId(7), storeId: storeId(9), role: 'voter' } as const
  afterPacking().setLeader(newcomer)
  t.strictSame(afterPacking().leader, newcomer)
  t.equal(cache.firstLedBy(storeId(9)), afterPacking())
  cache.storeLost(storeId(9))
  t.strictSame([route.leader, route.region, cache.firstLedBy(storeId(9))], [undefined, region, undefined])
})

t.test('the limit is in bytes, so it also holds for long keys', async t => {
  const cache = new RegionCache(100_000)
  const keyOf = (at: number): string => `${1_000 + at}`.padEnd(4_000, 'k')
  for (let at = 1; at < 30; at++) cache.insert(makeRegion(at, keyOf(at), keyOf(at + 1)), undefined)
  t.equal(cache.size, 10)
})

t.test('a region with an empty range is not cached', async t => {
  const cache = new RegionCache()
  t.same([cache.insert(regionOf(1, 5, 5, 1), undefined), cache.size], [undefined, 0])
})

t.test('replaced routes take no space from the unpacked ones, even if a call still uses them', async t => {
  const cache = new RegionCache(10_000)
  const kept = cache.insert(regionOf(1, 0, 5, 1), undefined)!
  const { region } = kept
  for (let version = 1; version < 100; version++) cache.insert(regionOf(2, 5, 9, version), undefined)
  t.equal(kept.region, region)
  const replaced = cache.get(regionId(2))!
  cache.invalidate(replaced)
  for (let use = 0; use < 100; use++) {
    replaced.pack()
    replaced.missed()
  }
  t.equal(kept.region, region)
})

t.test('a route does not keep the buffer that its keys were received in', async t => {
  const slab = Uint8Array.of(1, 2, 3)
  const received = { ...regionOf(1, 0, 0, 1), startKey: slab.subarray(0, 1), endKey: slab.subarray(1, 2) }
  const { startKey, endKey } = new Route(received, undefined).region
  t.same([...new Uint8Array(startKey.buffer), ...new Uint8Array(endKey.buffer)], [1, 2])
})
