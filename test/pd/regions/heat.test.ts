/** The heat map: its columns, their history, and what PD records of modelled stores. */
import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { busiestRows, rowLength, sampleRows, summarized, totalsOf } from '../../../src/common/cluster/traffic.js'
import { HeatColumn } from '../../../src/pd/core/heat/heat-column.js'
import { HeatHistory, stepMs } from '../../../src/pd/core/heat/heat-history.js'
import { heatMatrix } from '../../../src/pd/core/heat/heat-matrix.js'
import { HeatRecorder } from '../../../src/pd/core/heat/heat-recorder.js'
import { afterAllKeys, keyBytes, keyText } from '../../../src/pd/core/key-text.js'
import { keyOf } from '../../../src/sim/pd-model/model-region.js'
import { evenly } from '../../../src/sim/pd-model/model.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'
import { heatOf, sum, totalOf } from './heat-kit.js'
import { mib, minute, Model } from '../model-kit.js'
import { liveBytes } from '../../live-bytes.js'

const step = (at: number) => ({ atMs: at * stepMs, ms: stepMs, coveredMs: stepMs })
const whole = (column: HeatColumn, measure = 0): number => column.project(['', afterAllKeys], measure)[0]!
const isClose = (found: number, wanted: number, share = 1e-4): boolean => Math.abs(found - wanted) <= share * wanted
const counts = fc.array(fc.oneof(fc.nat(3), fc.nat(100_000)), { minLength: 4, maxLength: 4 })

function filled(regions: number): Model {
  const model = new Model(3)
  model.steer('remove', 'balance-hot-region')
  model.fill(regions, evenly(model.first))
  model.run(1_000)
  return model
}

t.test('no count is lost or doubled: by overlaps, by any rows, by coarsening, on the wire', async t => {
  const key = fc.string({ minLength: 1, maxLength: 2 })
  const span = fc
    .tuple(fc.uniqueArray(key, { minLength: 2, maxLength: 2 }), counts)
    .map(([keys, of]) => ({ start: keys.sort()[0]!, end: keys[1]!, counts: of }))
  await t.resolves(
    fc.assert(
      fc.property(
        fc.array(span, { maxLength: 60, size: 'max' }),
        fc.uniqueArray(key),
        fc.nat(40),
        (spans, cuts, more) => {
          const column = HeatColumn.of(step(0), spans)
          const coarse = column.coarsened(1 + more)
          return (
            coarse.starts.length <= 1 + more &&
            [column, coarse, HeatColumn.decode(column.encode())].every(one =>
              [0, 1, 2, 3].every(measure =>
                isClose(
                  sum(one.project(['', ...cuts.sort(), afterAllKeys], measure)),
                  sum(spans.map(each => each.counts[measure]!)),
                ),
              ),
            )
          )
        },
      ),
      { numRuns: 300 },
    ),
  )
})

t.test('a sample of a report is bounded and has its totals', async t => {
  const total = (rows: readonly number[], field: number): number =>
    sum(rows.filter((_, at) => at % rowLength === field))
  await t.resolves(
    fc.assert(
      fc.property(fc.array(counts, { maxLength: 200, size: 'max' }), fc.nat(), fc.nat(60), (all, sequence, more) => {
        const rows = all.flatMap((one, at) => [at, ...one])
        const sample = sampleRows({ sequence, ms: 1, rows }, 8 + more)
        return (
          sample.length <= (8 + more) * rowLength &&
          [1, 2, 3, 4].every(field => total(sample, field) === total(rows, field))
        )
      }),
      { numRuns: 300 },
    ),
  )
})

t.test('a summary of a report is bounded, and has its totals and its busiest rows', async t => {
  let shortened = 0
  await fc.assert(
    fc.property(
      fc.array(counts, { maxLength: 100, size: 'max' }),
      fc.nat(),
      fc.nat(20),
      (all, sequence, sampledMax) => {
        const whole = { sequence, ms: 1, rows: all.flatMap((one, at) => [at, ...one]) }
        const summary = summarized(whole, { exactMax: 5, sampledMax })
        const shown = (traffic: typeof summary): string =>
          JSON.stringify([
            totalsOf(traffic),
            busiestRows(traffic, 5).map(row => traffic.rows.slice(row * rowLength, (row + 1) * rowLength)),
          ])
        if (summary !== whole) shortened++
        return summary.rows.length <= (5 + Math.max(8, sampledMax)) * rowLength && shown(summary) === shown(whole)
      },
    ),
    { numRuns: 200 },
  )
  t.ok(shortened > 50, `${shortened} were shortened`)
})

t.test("over time, PD's samples of summaries give each cold region its share", async t => {
  const hot = 64
  const cold = 200
  const reports = 1_000
  const rows = Array.from({ length: hot + cold }, (_, id) => [id, id < hot ? 25 : 8, 0, 0, 0]).flat()
  const reads = Array<number>(hot + cold).fill(0)
  for (let sequence = 1; sequence <= reports; sequence++) {
    const sample = sampleRows(summarized({ sequence, ms: 1, rows }, { exactMax: hot, sampledMax: 76 }), 76)
    for (let at = 0; at < sample.length; at += rowLength) reads[sample[at]!]! += sample[at + 1]! / reports
  }
  // A sum goes to the last of its 12 regions, so any sample shifts some reads from the first 12 to the very last.
  const inner = reads.slice(hot + 12, -1)
  const least = Math.min(...inner)
  const most = Math.max(...inner)
  t.ok(least > 4 && most < 12, `each has 8 reads, and is shown with ${least.toFixed(1)} to ${most.toFixed(1)}`)
})

t.test('the sum of columns is the column of all their spans', async t => {
  const keys = fc.uniqueArray(fc.constantFrom('', ...'abcdefg', afterAllKeys), { minLength: 2, maxLength: 2 })
  const span = fc.tuple(keys, counts).map(([pair, of]) => ({ start: pair.sort()[0]!, end: pair[1]!, counts: of }))
  const column = fc.array(span, { maxLength: 4 }).map(spans => HeatColumn.of(step(0), spans))
  await t.resolves(
    fc.assert(
      fc.property(fc.array(column, { maxLength: 6 }), columns => {
        const found = HeatColumn.sum(step(0), columns)
        const wanted = HeatColumn.of(
          step(0),
          columns.flatMap(one => one.spans()),
        )
        return (
          JSON.stringify([found.starts, found.counts.length]) ===
            JSON.stringify([wanted.starts, wanted.counts.length]) &&
          wanted.counts.every((count, at) => isClose(found.counts[at]!, count))
        )
      }),
      { numRuns: 300 },
    ),
  )
})

t.test(
  'a round looks up only the hot regions of stores that have changed, and its sums follow every change',
  async t => {
    const model = filled(90)
    const regions = [...model.groups.regions.values()]
    for (const region of regions) region.writes = 2
    model.run(12_000)
    const { coordinator, tree } = model.pd.leadership
    const check = (what: string): void => {
      const wanted = new Map(model.first.map(({ storeId }) => [storeId, 0]))
      const { heat } = coordinator.cluster
      heat.each(coordinator.nowMs, (region, { writtenBytes }) => {
        for (const { storeId } of region.peers()) wanted.set(storeId, wanted.get(storeId)! + writtenBytes)
      })
      const found = [...coordinator.round().stores].map(([id, { writtenBytes }]) => [id, writtenBytes] as const)
      t.ok(found.every(([, bytes]) => bytes > 0))
      t.strictSame(new Map(found), wanted, what)
    }
    check('at first')
    const lookups = t.capture(tree, 'byId', tree.byId)
    coordinator.round()
    t.equal(lookups().length, 0)
    tree.forget(regions[0]!.regionId)
    t.equal(lookups().length, 1, 'the patrol looks the region up at once')
    coordinator.round()
    t.equal(lookups().length, 30, 'those of one store')
    check('after a region has gone')
    for (const region of regions) region.writes = 5
    model.run(6_000)
    check('after heartbeats')
  },
)

t.test('the leader closes a step and a minute in different ticks', async t => {
  let nowMs = 0
  const { tree } = filled(1).pd.leadership
  const recorder = new HeatRecorder(new HeatHistory(), { tree: () => tree, storeCount: () => 1, nowMs: () => nowMs })
  const steps = t.capture(HeatColumn, 'of', HeatColumn.of)
  const minutes = t.capture(HeatColumn, 'sum', HeatColumn.sum)
  const ticks: string[] = []
  for (; nowMs < 80_000; nowMs += 100) {
    recorder.onTick()
    ticks.push('step'.repeat(steps().length) + 'minute'.repeat(minutes().length))
  }
  t.strictSame(ticks.filter(Boolean), [...Array(6).fill('step'), 'minute', 'step'])
})

t.test('a sample of regions is what a walk would find', async t => {
  const { tree } = filled(2_000).pd.leadership
  const key = fc
    .oneof(
      fc.nat(2 ** 30 - 1),
      fc.nat(15).map(at => at * 2 ** 26),
    )
    .map(at => keyText(keyOf(at)))
  await t.resolves(
    fc.assert(
      fc.property(fc.uniqueArray(key, { minLength: 2, maxLength: 2 }), fc.nat(600), (keys, more) => {
        const [start, end] = keys.sort() as [string, string]
        const all = tree.scan(keyBytes(start), keyBytes(end), Infinity)
        const runs = tree.sample(start, end, 1 + more)
        return (
          runs.length === Math.min(all.length, 1 + more) &&
          runs.every(({ first, count }) => all.splice(0, count)[0] === first) &&
          all.length === 0
        )
      }),
    ),
  )
})

t.test('a column that makes no sense is refused', async t => {
  const bytes = (starts: string[], ...values: number[]) =>
    new HeatColumn(step(0), starts, Float32Array.from(values)).encode()
  for (const wrong of [
    bytes([]),
    bytes(['a'], 0, 0, 0, 0),
    bytes([''], 1),
    bytes([''], NaN, 0, 0, 0),
    bytes([''], 0, 0, 0, 0).subarray(0, 9),
  ]) {
    t.throws(() => HeatColumn.decode(wrong), { code: 'corruption' })
  }
  const history = new HeatHistory()
  t.same(
    [step(5), step(5), step(4), step(6.5), { ...step(7), ms: 1 }].map(one => history.add(HeatColumn.of(one, []))),
    [true, false, false, false, false],
  )
})

t.test(
  'the heat map works without the hot scheduler: heat stays with its keys over a move and a split, and ends with the load',
  async t => {
    const model = filled(3)
    const region = model.regions[1]!
    const keys = { start: keyText(keyOf(region.start)), end: keyText(keyOf(region.end)) }
    const heat = (ms: number, more = {}) => heatOf(model.pd.leadership, 'reads', ms, more)
    region.reads = 4_000
    model.run(minute)
    model.groups.lead(region, region.peers[1])
    model.run(minute)
    model.groups.split(region)
    model.run(minute)
    t.same(heat(stepMs).columns[0]!.counts.map(Math.round), [0, 20_000, 20_000, 0])
    for (const one of model.regions) one.reads = 0
    model.run(30_000)
    t.equal(totalOf(heat(stepMs)), 0)
    t.ok(isClose(totalOf(heat(60 * minute)), 4_000 * 180, 0.05))
    t.equal(totalOf(heat(60 * minute, keys)), totalOf(heat(60 * minute)))
  },
)

t.test('a report that comes twice counts once; unknown regions and half rows count for nothing', async t => {
  const model = filled(3)
  const { leadership } = model.pd
  const { regionId } = model.regions[0]!
  for (const life of [1, 1, 2])
    leadership.heat.onHeartbeat(storeId(1), life, {
      sequence: 1,
      ms: 0,
      rows: [regionId, 10, 0, 0, 0, 999, 5, 0, 0, 0, regionId, 7],
    })
  model.run(minute)
  t.equal(totalOf(heatOf(leadership, 'reads', 5 * minute)), 20)
})

const busy = rounds(2_000, 10_000)

t.test(
  `an hour of ${busy} busy regions takes less than 32 MiB for 10,000, and has the count of each in each minute`,
  async t => {
    const model = filled(busy)
    const {
      regions,
      pd: {
        leadership: { tree },
      },
    } = model
    const rateOf = (region: number, atMs: number): number => 1 + ((region + 7 * Math.floor(atMs / minute)) % 100)
    const before = liveBytes()
    let nowMs = 0
    const recorder = new HeatRecorder(new HeatHistory(), { tree: () => tree, storeCount: () => 3, nowMs: () => nowMs })
    while (nowMs < 62 * minute) {
      const rows: number[] = []
      regions.forEach(({ regionId }, at) => rows.push(regionId, 10 * rateOf(at, nowMs), 9, 9, 9))
      nowMs += stepMs
      recorder.onHeartbeat(storeId(1), 1, { sequence: nowMs, ms: stepMs, rows })
      if (nowMs % (10 * minute) === 0) for (const region of regions) tree.putHeartbeat(model.groups.heartbeatOf(region))
    }
    const bytes = liveBytes() - before
    t.ok(
      bytes <= (32 * mib * busy) / 10_000,
      `${(bytes / mib).toFixed(1)} MiB; by its own count ${(recorder.history.bytes / mib).toFixed(1)}`,
    )
    const { columns } = heatMatrix(recorder.history, tree, {
      measure: 'reads',
      start: '',
      end: afterAllKeys,
      fromMs: minute,
      toMs: 61 * minute,
      rowsMax: 1e4,
    })
    t.same([columns.length, columns[0]!.counts.length], [60, busy])
    t.ok(
      columns.every((column, at) => column.counts.every((count, row) => count === 60 * rateOf(row, (1 + at) * minute))),
    )
  },
)

t.test('with more regions than a column has spans, totals hold and a hot region is found', async t => {
  const model = filled(15_000)
  const hot = model.regions[7_777]!
  for (const region of model.regions) region.reads = region === hot ? 1_000 : 1
  model.run(30_000)
  t.ok(isClose(totalOf(heatOf(model.pd.leadership, 'reads', stepMs)), 159_990))
  t.equal(
    totalOf(
      heatOf(model.pd.leadership, 'reads', stepMs, { start: keyText(keyOf(hot.start)), end: keyText(keyOf(hot.end)) }),
    ),
    10_000,
  )
})

t.test('long keys that never repeat cost resolution, not memory, counts or the hot range', async t => {
  const history = new HeatHistory(2 * mib)
  const key = (at: number, row: number): string => `${1_000 + at}/${1_000 + row}`.padEnd(200, '.')
  for (let at = 0; at < 60; at++) {
    const spans = Array.from({ length: 500 }, (_, row) => ({
      start: key(at, row),
      end: key(at, row + 1),
      counts: [row === 9 ? 2_501 : 1, 0, 0, 0],
    }))
    history.add(HeatColumn.of(step(at), spans))
  }
  t.ok(history.bytes <= 2 * mib)
  const [first] = history.columnsOf(0, minute) as [HeatColumn]
  t.same([whole(first), first.project([key(2, 9), key(2, 10)], 0)], [18_000, [2_501]])
  history.add(HeatColumn.of(step(1_000), []))
  t.ok(history.bytes < 200, 'what is older than an hour goes, with its keys')
})

t.test('a member that comes late, at any moment, gets the same minutes', async t => {
  const leader = new HeatHistory()
  const minutes = (of: HeatHistory) =>
    Array.from({ length: 10 }, (_, at) => sum(of.columnsOf(at * minute, minute).map(one => whole(one))))
  for (let at = 2; at < 50; at += at === 20 ? 7 : 1) {
    leader.add(HeatColumn.of(step(at), [{ start: 'a', end: 'b', counts: [at, 0, 0, 0] }]))
    const follower = new HeatHistory()
    for (let next = leader.after(0); next !== undefined && follower.add(next);) next = leader.after(follower.untilMs)
    t.same(minutes(follower), minutes(leader))
  }
})
