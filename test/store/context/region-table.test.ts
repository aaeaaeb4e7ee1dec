// The table of ranges: equal to a sorted list, and no slower per region when there are many.
import t from 'tap'
import { compareBytes } from '../../../src/common/encoding/bytes.js'
import { regionId } from '../../../src/common/ids.js'
import { regionsOverlap, type Region } from '../../../src/common/cluster/region.js'
import { RegionTable } from '../../../src/store/context/region-table.js'
import { fc } from '../../fast-check.js'
import { rounds } from '../../long.js'

const keyOf = (number: number): Uint8Array => Uint8Array.of(number >>> 16, number >>> 8, number)
const range = (id: number, start: number, end: number): Region => ({
  regionId: regionId(id),
  startKey: start === 0 ? new Uint8Array(0) : keyOf(start),
  endKey: end === 0 ? new Uint8Array(0) : keyOf(end),
  epoch: { confVer: 1, version: 1 },
  peers: [],
})
const idsOf = (regions: readonly Region[]): number[] => regions.map(region => region.regionId)

t.test('after any inserts and removals, lookups agree with a sorted list', async t => {
  const changes = fc.array(
    fc.record({
      id: fc.integer({ min: 1, max: 40 }),
      start: fc.nat(60),
      width: fc.integer({ min: 1, max: 5 }),
      goes: fc.boolean(),
    }),
    { maxLength: 120 },
  )
  await fc.assert(
    fc.property(changes, fc.nat(66), fc.nat(20), fc.nat(5), (all, start, width, count) => {
      const table = new RegionTable()
      const list = new Map<number, Region>()
      for (const { id, start: from, width: wide, goes } of all) {
        const region = range(id, from, from + wide)
        const isFree = [...list.values()].every(other => other.regionId === id || !regionsOverlap(other, region))
        if (goes || !isFree) {
          table.delete(region.regionId)
          list.delete(id)
        } else {
          table.set(region)
          list.set(id, region)
        }
      }
      const sorted = [...list.values()].sort((left, right) => compareBytes(left.startKey, right.startKey))
      const asked = range(99, start, start + width)
      const expected = sorted.filter(region => regionsOverlap(region, asked))
      const left = sorted
        .slice(
          0,
          sorted.findIndex(one => one === sorted.at(-1)),
        )
        .reverse()
      const touching = left.filter(
        (one, at) =>
          left
            .slice(0, at + 1)
            .every(
              (other, nth) => compareBytes(other.endKey, (nth === 0 ? sorted.at(-1)! : left[nth - 1]!).startKey) === 0,
            ) && one !== undefined,
      )
      if (
        table.size !== list.size ||
        (width > 0 && `${idsOf(table.overlapping(asked.startKey, asked.endKey))}` !== `${idsOf(expected)}`)
      )
        return false
      if (
        sorted.length > 0 &&
        `${idsOf(table.leftNeighbours(sorted.at(-1)!, count))}` !== `${idsOf(touching.slice(0, count))}`
      )
        return false
      return (
        table.at(keyOf(start + 1))?.regionId ===
        sorted.find(
          one =>
            compareBytes(one.startKey, keyOf(start + 1)) <= 0 &&
            (one.endKey.length === 0 || compareBytes(keyOf(start + 1), one.endKey) < 0),
        )?.regionId
      )
    }),
    { numRuns: rounds(200, 1_000) },
  )
  t.pass()
})

t.test('a change among many regions looks at a few and moves a few', t => {
  const count = 40_000
  const work = { looks: 0, moves: 0 }
  const counted = (at: number): Region => {
    const { startKey, ...rest } = range(at + 1, at, at + 1 === count ? 0 : at + 1)
    return {
      ...rest,
      get startKey() {
        work.looks++
        return startKey
      },
    }
  }
  // Counted, not timed: a busy machine and a small cache change times, never these.
  const splice = Array.prototype.splice
  t.teardown(() => {
    Array.prototype.splice = splice
  })
  Array.prototype.splice = function (this: unknown[], ...given: Parameters<typeof splice>) {
    work.moves += this.length - given[0]
    return splice.apply(this, given)
  }
  const table = new RegionTable()
  const order = Array.from({ length: count }, (_, at) => (at * 7_919) % count)
  for (const at of order) table.set(counted(at))
  for (const at of order) table.set(counted(at))
  for (const at of order) table.delete(regionId(at + 1))
  Array.prototype.splice = splice

  t.equal(table.size, 0)
  const looks = work.looks / (3 * count)
  const moves = work.moves / (3 * count)
  t.ok(looks < 4 * Math.log2(count), `${looks.toFixed(1)} keys looked at for a change`)
  t.ok(moves < 300, `${moves.toFixed(0)} places moved for a change; in one array it would be ten thousand`)
  t.end()
})
