/** A store whose reads wait for the disk: what goes on meanwhile, and what has to wait. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { regionId } from '../../src/common/ids.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import { isSmall, targetFor } from '../../src/pd/core/merge-checker.js'
import { RegionRecord } from '../../src/pd/core/regions/region-record.js'
import type { RegionBeat } from '../../src/wire/messages.js'
import { stored, swap, type Machine } from './kit.js'
import { Stores } from './situation-kit.js'

/** @returns the function that lets the reads return */
function holdReads(machine: Machine): () => void {
  const held: (() => void)[] = (machine.heldReads = [])
  return () => {
    machine.heldReads = undefined
    for (const run of held) run()
  }
}

const beatOf = (stores: Stores, id: number): RegionBeat => stores.beats.get(regionId(id))!
const bounds = { bytes: 1 << 20, keys: Infinity, rules: undefined }
const isMergedAway = (beat: RegionBeat): boolean => isSmall(RegionRecord.fromHeartbeat(beat), defaultPdConfig, bounds)

/** Two regions on store 1. The left one has 10,000 bytes, and region 1 has 20,000. */
function twoRegions(): { readonly stores: Stores; readonly left: number } {
  const stores = new Stores(3, { regionSplitBytes: bounds.bytes })
  for (const key of ['a', 'x', 'y']) stores.mustPut(key, 'v'.repeat(10_000))
  const left = stores.splitOff('m')
  stores.lead(left, 1)
  stores.world.runFor(3_000)
  return { stores, left }
}

const reshapings: Record<string, (stores: Stores, left: number) => { readonly bytes: number }> = {
  'an election': stores => {
    stores.lead(1, 2)
    stores.mustPut('z', 'v'.repeat(10_000))
    stores.lead(1, 1)
    return { bytes: 30_000 }
  },
  'a split': stores => {
    stores.splitOff('y')
    return { bytes: 10_000 }
  },
  'a merge': (stores, left) => {
    stores.merge(left, 1)
    return { bytes: 30_000 }
  },
}
for (const [name, reshape] of Object.entries(reshapings)) {
  void t.test(`after ${name}, PD gets the route at once, and the size when the disk has responded`, async t => {
    const { stores, left } = twoRegions()
    t.ok(isMergedAway(beatOf(stores, 1)))
    const release = holdReads(stores.on(1))
    const { bytes } = reshape(stores, left)
    stores.world.runFor(20)
    const beat = beatOf(stores, 1)
    t.strictSame([beat.region, beat.term, beat.isSizeUnknown], [stores.region(1), stores.term(stores.on(1)), true])
    t.notOk(isMergedAway(beat))
    release()
    stores.world.runFor(20)
    t.ok(isMergedAway(beatOf(stores, 1)))
    t.equal(Math.floor(beatOf(stores, 1).approximateBytes / 1_000) * 1_000, bytes)
    t.same(stores.fatal, [])
  })
}

t.test('without a size, PD keeps the last one of the same key range, and merges nothing into the region', async t => {
  const { stores, left } = twoRegions()
  const beat = beatOf(stores, 1)
  const source = RegionRecord.fromHeartbeat(beatOf(stores, left))
  const before = RegionRecord.fromHeartbeat(beat)
  const unknown = { ...beat, approximateBytes: 1e9, isSizeUnknown: true }
  const now = RegionRecord.fromHeartbeat(unknown, 0, before)
  t.equal(now.approximateBytes, before.approximateBytes)
  t.equal(targetFor(source, [before], defaultPdConfig, bounds), before)
  t.match(targetFor(source, [now], defaultPdConfig, bounds), /has not reported its size/)
  const region = { ...beat.region, epoch: { ...beat.region.epoch, version: beat.region.epoch.version + 1 } }
  t.equal(RegionRecord.fromHeartbeat({ ...unknown, region }, 0, before).approximateBytes, 0)
})

t.test('only a region that has changed is estimated again', async t => {
  const { stores } = twoRegions()
  const engine = stores.on(1).engine!
  const estimates = t.capture(engine, 'estimateLater', engine.estimateLater.bind(engine))
  stores.mustPut('x', 'w'.repeat(20_000))
  engine.flush(() => {})
  stores.world.runFor(10_000)
  t.same(
    estimates().flatMap(({ args: [ranges] }) => ranges.map(({ start }) => start)),
    [stores.region(1).startKey, stores.region(1).startKey],
  )
})

t.test('a swap of a cold row waits for the disk, keeps its place in the log, and delays no other region', async t => {
  const { stores } = twoRegions()
  const leader = stores.on(1)
  stores.write(leader, 'x', new BatchWriter().put(Cf.Default, utf8('x'), stored('old')).finish(), stores.region(1))
  stores.world.runFor(20)
  const asStored = (text: string): string => fromUtf8(stored(text))
  const release = holdReads(leader)
  const swaps = [swap('x', 'old', 'new'), swap('x', 'new', 'newer'), swap('y', 'other', 'wrong')].map(records =>
    stores.write(leader, 'x', records, stores.region(1)),
  )
  stores.world.runFor(20)
  const put = stores.put(leader, 'z', 'behind')
  stores.mustPut('a', 'elsewhere')
  t.strictSame([swaps[0]!.result, put.result, stores.row(leader, 'x')], [undefined, undefined, asStored('old')])
  release()
  stores.world.runFor(20)
  t.strictSame(
    [put.result?.ok, stores.row(leader, 'x'), stores.row(leader, 'y')?.length, stores.row(leader, 'z')],
    [true, asStored('newer'), 10_000, 'behind'],
  )
  stores.mustAgree(t)
})
