// A region that is asked too much is cut where half of the load goes; one hot key is left alone.
import t from 'tap'
import { validateBoundary, boundaryOf } from '../../../src/common/keys/boundary.js'
import { emptyBytes, fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { regionContains } from '../../../src/common/cluster/region.js'
import { rangeOfKeys } from '../../../src/common/keys/request-range.js'
import { Cf, type Engine } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { SimRandom } from '../../../src/sim/random.js'
import { BusyMonitor } from '../../../src/store/context/busy-monitor.js'
import { storeLoad } from '../../../src/store/health/load-report.js'
import type { StoreShared } from '../../../src/store/context/shared.js'
import { fairBorder, RegionLoad } from '../../../src/store/replica/region-load.js'
import type { StoreLoad } from '../../../src/wire/schedule-messages.js'
import { StoreCluster } from '../kit.js'

const engineKey = (at: number): Uint8Array => encodeBytes(utf8(`r\0\0\0key-${String(at).padStart(4, '0')}`))
const putRow = (engine: Engine, key: Uint8Array): void => {
  engine.write(new BatchWriter().put(Cf.Default, key, Uint8Array.of(0)).finish())
}

t.test('a border has about half of the samples on each side', t => {
  const keys = (list: readonly number[]): Uint8Array[] => list.map(engineKey)
  t.same(fairBorder(keys([5, 1, 3, 2, 4, 6])), engineKey(4))
  t.same(fairBorder(keys([7, 7, 7, 7, 8, 8, 8, 8])), engineKey(8))
  t.equal(fairBorder(keys([7, 7, 7, 7, 7, 7, 7, 7, 7, 8])), undefined, 'one key has it all')
  t.equal(fairBorder(keys([7, 7, 7])), undefined)
  t.equal(fairBorder([]), undefined)
  t.end()
})

t.test('only a load that lasts counts, and all of a second is sampled alike', t => {
  const random = new SimRandom(7, 'requests')
  const load = new RegionLoad()
  const second = (requests: number): Uint8Array | undefined => {
    for (let at = 0; at < requests; at++) load.count(engineKey(at % 1_000), random)
    return load.endSecond(500, 3)
  }
  t.same([second(1_000), second(1_000), second(100), second(1_000), second(1_000)], Array(5).fill(undefined))
  const border = second(1_000)
  t.ok(border !== undefined && Buffer.compare(border, engineKey(250)) > 0 && Buffer.compare(border, engineKey(750)) < 0)
  t.equal(load.perSecond, 1_000)
  second(0)
  t.ok(load.isIdle)
  t.end()
})

t.test('a region that has just split reports its old rate, and a second later that of its own keys', t => {
  const load = new RegionLoad()
  const random = new SimRandom(7, 'requests')
  const reads = [
    [100, 1],
    [100, 1],
    [80, 2],
    [50, 2],
  ].map(([requests, version], second) => {
    for (let at = 0; at < requests!; at++) load.count(engineKey(at), random)
    load.average(1_000 * second, version!)
    return load.flow.reads
  })
  t.same(reads, [0, 100, 100, 50])
  t.end()
})

t.test('a busy region is cut, and its parts where they are busy still', t => {
  const cluster = new StoreCluster(3, 1, { splitRequestsMin: 200, splitDetectSeconds: 2 })
  cluster.bootstrap(3)
  const ask = (at: number): void => {
    const key = engineKey(at)
    for (const { store } of cluster.machines) {
      const peer = store!.peers(0).find(one => one.role === 'leader' && regionContains(one.region, key))
      if (peer !== undefined)
        store!.read(cluster.context(peer.region), { start: key, end: emptyBytes, single: true }, () => {})
    }
  }
  cluster.elect()
  for (const { engine } of cluster.machines) for (let at = 0; at < 100; at++) putRow(engine!, engineKey(at))
  for (let ms = 0; ms < 12_000; ms += 2) {
    ask((ms / 2) % 100)
    cluster.world.runFor(2)
  }
  const regions = cluster.machines[0]!.store!.peers(0).length
  t.ok(regions >= 2 && regions <= 6, `${regions} regions`)
  for (let ms = 0; ms < 6_000; ms += 2) {
    ask(50)
    cluster.world.runFor(2)
  }
  t.equal(cluster.machines[0]!.store!.peers(0).length, regions, 'a single key is not cut')
  t.same(cluster.fatal, [])
  t.end()
})

t.test(
  'whatever is asked for, borders are keys: odd bytes and lengths, versions, and bounds of ranges that are no keys',
  t => {
    const cluster = new StoreCluster(1, 1, { splitRequestsMin: 50, splitDetectSeconds: 1 })
    cluster.boundaryOf = boundaryOf
    cluster.bootstrap(1)
    const { store, engine } = cluster.elect()
    const random = new SimRandom(1, 'keys')
    for (let ms = 0; ms < 10_000; ms += 2) {
      const plain = Uint8Array.of(
        random.pick([0x72, 0x78])!,
        0,
        0,
        0,
        ...Array.from({ length: 1 + random.below(20) }, () => random.pick([0, 7, 0xff])!),
      )
      const key = encodeBytes(plain)
      putRow(engine!, key)
      const start = random.pick([
        key,
        key,
        Uint8Array.of(...key, 0),
        Uint8Array.of(...key, ...random.bytes(8)),
        key.subarray(0, -1),
        plain,
      ])!
      store!.read(cluster.context(store!.regionAt(start)!), { start, end: emptyBytes, single: true }, () => {})
      cluster.world.runFor(2)
    }
    const borders = store!
      .peers(0)
      .map(({ region }) => region.startKey)
      .filter(key => key.length > 0)
    t.ok(borders.length >= 6, `${borders.length} borders`)
    t.same(
      borders.filter(key => validateBoundary(key) !== undefined),
      [],
    )
    t.end()
  },
)

t.test('a split needs rows and lasting load on both sides', t => {
  const regionsAfter = (rows: readonly number[], keyAt: (request: number) => number, cf: Cf = Cf.Default): number => {
    const cluster = new StoreCluster(1, 1, { splitRequestsMin: 200, splitDetectSeconds: 4 })
    cluster.bootstrap(1)
    const { store, engine } = cluster.elect()
    for (const at of rows) engine!.write(new BatchWriter().put(cf, engineKey(at), Uint8Array.of(0)).finish())
    for (let request = 0; request < 3_000; request++) {
      const start = engineKey(keyAt(request))
      store!.read(cluster.context(store!.regionAt(start)!), { start, end: emptyBytes, single: true }, () => {})
      cluster.world.runFor(2)
    }
    return store!.peers(0).length
  }
  const ascending = (request: number): number => request
  const spread = (request: number): number => (request * 617) % 3_000
  t.equal(regionsAfter([], ascending), 1, 'ascending absent keys')
  t.equal(regionsAfter([], spread), 1, 'absent keys in any order')
  t.equal(regionsAfter([0], spread), 1, 'no row above the border')
  t.equal(regionsAfter([2_999], spread), 1, 'no row below it')
  t.equal(regionsAfter([0, 2_999], ascending), 1, 'ascending keys between rows')
  t.equal(
    regionsAfter([0, 2_999], request => 2_999 - request),
    1,
    'descending keys',
  )
  t.equal(regionsAfter([0, 2_999], spread), 2)
  t.equal(regionsAfter([0, 2_999], spread, Cf.Write), 2, 'transactional rows count too')
  t.end()
})

t.test(
  "PD's operator splits a region by the keys of batches, in its proportions, but not one key, appends or with splits off",
  t => {
    const bordersAfter = (keysAt: (step: number) => readonly number[], splitRequestsMin = 3_000): readonly number[] => {
      const cluster = new StoreCluster(1, 1, { splitRequestsMin })
      cluster.bootstrap(1)
      cluster.elect()
      const store = cluster.machines[0]!.store!
      const region = cluster.region()
      cluster.operators.push({
        kind: 'splitRegion',
        regionId: region.regionId,
        epoch: region.epoch,
        keys: [],
        loadShares: [2, 1, 1],
      })
      for (let step = 0; step < 2_400; step++) {
        store.read(cluster.context(region), rangeOfKeys(keysAt(step).map(engineKey)), () => {})
        cluster.world.runFor(5)
      }
      const starts = store
        .peers(0)
        .flatMap(({ region: { startKey } }) => (startKey.length === 0 ? [] : fromUtf8(decodeBytes(startKey)!.plain)))
      return starts.map(start => Math.round(Number(start.slice(-4)) / 250)).sort()
    }
    const random = new SimRandom(7, 'batches')
    const batch = (): readonly number[] => Array.from({ length: 8 }, () => random.below(1_000))
    t.same(bordersAfter(batch), [2, 3], 'at a half and at three quarters')
    t.same([bordersAfter(() => [7]), bordersAfter(step => [step]), bordersAfter(step => [9_999 - step])], [[], [], []])
    t.same(
      bordersAfter(step => [(step % 2) * 5_000 + step]).length,
      1,
      'two streams of appends are parted, and no more',
    )
    t.same(bordersAfter(batch, 100_000_000), [])
    t.end()
  },
)

t.test('a store reports that it is busy at once, and does not take its own delays for a slow disk', t => {
  const busy = new BusyMonitor()
  const clock = { atMs: 0, usedMs: 0 }
  const syncLatency = { ms: 300 }
  const second = (usedMs: number): boolean => {
    clock.atMs += 1_000
    clock.usedMs += usedMs
    return busy.endSecond({ monotonicMs: () => clock.atMs, wallMs: () => 0, busyMs: () => clock.usedMs })
  }
  const report = (): StoreLoad =>
    storeLoad({ activeLeaders: new Set(), busy, syncLatency, applyLatency: { ms: 0 } } as unknown as StoreShared)
  t.same([0, 0, 1_000].map(second), [false, false, false])
  t.match(report(), { busyPercent: 20, syncMs: 300 })
  t.same(
    Array.from({ length: 20 }, () => second(1_000))
      .map(Number)
      .join(''),
    '00111111111111111000',
  )
  t.match(report(), { busyPercent: 100, syncMs: 0 })
  syncLatency.ms = 2_000
  t.equal(report().syncMs, 2_000)
  t.end()
})
