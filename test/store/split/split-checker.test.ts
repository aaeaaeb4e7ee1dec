// Regions that hold too much are cut by themselves, into equal parts, at keys that clients can decode.
import t from 'tap'
import { validateBoundary, boundaryOf } from '../../../src/common/keys/boundary.js'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { ts } from '../../../src/common/ids.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { BatchOp, Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import { versionKey } from '../../../src/mvcc/keys.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { validateStoreConfig, defaultStoreConfig } from '../../../src/store/config.js'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { isSmall } from '../../../src/pd/core/merge-checker.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import { StoreCluster } from '../kit.js'

const small = { regionSplitBytes: 20_000, regionMaxBytes: 30_000, splitCheckMs: 100 }
const engineKey = (mode: 'r' | 'x', name: string): Uint8Array => encodeBytes(utf8(`${mode}\0\0\0${name}`))
const name = (at: number): string => `key-${String(at).padStart(6, '0')}`

function started(stores: number, seed: number, config: Partial<StoreConfig>): StoreCluster {
  const cluster = new StoreCluster(stores, seed, config)
  cluster.boundaryOf = boundaryOf
  cluster.bootstrap(3)
  return cluster
}

function write(
  cluster: StoreCluster,
  cf: Cf,
  rows: readonly (readonly [key: Uint8Array, row: Uint8Array])[],
  valueBytes: number,
): void {
  for (const [key, row] of rows) {
    const region = cluster.machines
      .flatMap(({ store }) => store!.peers(0))
      .map(one => one.region)
      .filter(one => contains(one, key))
      .sort((left, right) => right.epoch.version - left.epoch.version)[0]!
    const leader = cluster.elect(region.regionId)
    const records = new BatchWriter().add(BatchOp.Put, cf, row, new Uint8Array(valueBytes)).finish()
    let isDone = false
    leader.store!.write(
      cluster.context(cluster.region(region.regionId)),
      { start: key, end: emptyBytes, single: true },
      records,
      () => {
        isDone = true
      },
    )
    cluster.world.until(() => isDone, 5_000)
  }
}

const contains = ({ startKey, endKey }: Region, key: Uint8Array): boolean =>
  Buffer.compare(key, startKey) >= 0 && (endKey.length === 0 || Buffer.compare(key, endKey) < 0)

const regionsOf = (cluster: StoreCluster): Region[] =>
  cluster.machines[0]!.store!.peers(0)
    .map(({ region }) => region)
    .sort((left, right) => Buffer.compare(left.startKey, right.startKey))

const sizes = (cluster: StoreCluster, cf: Cf): number[] =>
  regionsOf(cluster).map(({ startKey, endKey }) => cluster.machines[0]!.engine!.approximateBytes(cf, startKey, endKey))

t.test('a raw region grows, and is cut until none holds too much', t => {
  const cluster = started(3, 1, small)
  write(
    cluster,
    Cf.Default,
    Array.from({ length: 400 }, (_, at) => [engineKey('r', name(at)), engineKey('r', name(at))] as const),
    500,
  )
  cluster.world.runFor(3_000)
  const held = sizes(cluster, Cf.Default)
  t.ok(
    held.every(bytes => bytes <= small.regionMaxBytes),
    held.join(),
  )
  t.ok(held.length >= 8 && held.length <= 25, `${held.length} regions`)
  t.ok(
    held.every(bytes => bytes > small.regionSplitBytes / 4),
    'no small rests',
  )
  t.same(
    regionsOf(cluster)
      .slice(1)
      .filter(({ startKey }) => validateBoundary(startKey) !== undefined),
    [],
    'each begins with a key',
  )
  const regions = held.length
  cluster.world.runFor(60_000)
  t.equal(regionsOf(cluster).length, regions, 'and that is that')
  t.same(cluster.fatal, [])
  t.end()
})

t.test('records of transactions count, and borders have no timestamp', t => {
  const cluster = started(3, 2, small)
  const rows = Array.from({ length: 300 }, (_, at) => {
    const key = engineKey('x', name(at % 100))
    return [key, versionKey(key, ts(BigInt(at + 1)))] as const
  })
  write(cluster, Cf.Write, rows, 500)
  cluster.world.runFor(3_000)
  const held = sizes(cluster, Cf.Write)
  t.ok(held.length >= 5 && held.every(bytes => bytes <= small.regionMaxBytes), held.join())
  t.same(
    regionsOf(cluster)
      .slice(1)
      .filter(({ startKey }) => validateBoundary(startKey) !== undefined),
    [],
  )
  t.end()
})

t.test('many keys are too many, however short; one key is not cut', t => {
  const cluster = started(3, 3, {
    regionSplitKeys: 50,
    regionMaxKeys: 75,
    splitCheckMs: 100,
    regionSplitBytes: 2_000,
    regionMaxBytes: 1e9,
  })
  write(
    cluster,
    Cf.Default,
    Array.from({ length: 200 }, (_, at) => [engineKey('r', name(at)), engineKey('r', name(at))] as const),
    1,
  )
  cluster.world.runFor(3_000)
  t.ok(regionsOf(cluster).length >= 3, `${regionsOf(cluster).length} regions`)
  const alone = started(3, 4, small)
  const key = engineKey('x', 'only')
  write(
    alone,
    Cf.Write,
    Array.from({ length: 100 }, (_, at) => [key, versionKey(key, ts(BigInt(at + 1)))] as const),
    500,
  )
  alone.world.runFor(3_000)
  t.equal(regionsOf(alone).length, 1)
  t.same([...cluster.fatal, ...alone.fatal], [])
  t.end()
})

t.test('limits that would cut and merge for ever are refused', t => {
  t.match(validateStoreConfig({ ...defaultStoreConfig, regionSplitBytes: 100, regionMaxBytes: 110 }), [
    /must be 1.25 times/,
  ])
  t.same(validateStoreConfig(defaultStoreConfig), [])
  t.end()
})

t.test('with a merge size just below the split size, PD merges none of the parts that stores have made', t => {
  const maxMergeRegionBytes = 7_000
  const regionSplitBytes = 9_600
  const regionMaxBytes = 14_400
  const cluster = new StoreCluster(1, 1, { regionSplitBytes, regionMaxBytes })
  cluster.bootstrap(1)
  for (let at = 1_000; at < 2_440; at++) {
    const key = `k${at}`
    cluster.put(cluster.elect(cluster.at(key)), key, 'v'.repeat(95))
    cluster.world.runFor((at % 7) * 2)
  }
  cluster.world.runFor(10_000)
  const regions = [...cluster.beats.values()].map(beat => RegionRecord.fromHeartbeat(beat))
  const bounds = { bytes: regionSplitBytes, keys: Infinity, rules: undefined }
  t.ok(
    regions.some(({ approximateBytes }) => approximateBytes < maxMergeRegionBytes),
    'by that setting alone some would be',
  )
  t.same(
    regions.filter(region => isSmall(region, { ...defaultPdConfig, maxMergeRegionBytes }, bounds)),
    [],
  )
  cluster.world.runFor(60_000)
  t.equal(cluster.beats.size, regions.length)
  t.end()
})
