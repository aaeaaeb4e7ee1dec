import { compareBytes } from '../../common/encoding/bytes.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import type { Region } from '../../common/cluster/region.js'
import { readU32, writeU32 } from '../../common/encoding/u32.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { recordBytes } from '../../mvcc/record-bytes.js'

const isEmpty = ({ start, end }: KeyRange): boolean => compareBytes(start, end) >= 0

/** Drops empty ranges, sorts the others, and merges those that overlap. `wasOrdered`: no sorting or merging was needed. */
export function normalizeRanges(given: readonly KeyRange[]): {
  readonly ranges: readonly KeyRange[]
  readonly wasOrdered: boolean
} {
  const ranges = given.filter(range => !isEmpty(range))
  if (ranges.every(({ start }, at) => at === 0 || compareBytes(ranges[at - 1]!.end, start) <= 0))
    return { ranges, wasOrdered: true }
  const merged: KeyRange[] = []
  for (const range of ranges.sort((left, right) => compareBytes(left.start, right.start))) {
    const last = merged.at(-1)
    if (last === undefined || compareBytes(last.end, range.start) <= 0) merged.push(range)
    else if (compareBytes(last.end, range.end) < 0) merged[merged.length - 1] = { start: last.start, end: range.end }
  }
  return { ranges: merged, wasOrdered: false }
}

/** Whether the region holds every key of the normalized ranges. */
export function areInRegion(ranges: readonly KeyRange[], { startKey, endKey }: Region, codec: KeyCodec): boolean {
  if (ranges.length === 0) return true
  if (compareBytes(ranges[0]!.start, startKey) < 0) return false
  const { end } = ranges.at(-1)!
  if (endKey.length === 0 || compareBytes(end, endKey) <= 0) return true
  // Accept the region's end as the client sees it. A boundary that is not a key of the layout is rounded up, and no key lies in between.
  const rounded = codec.clientBound(endKey)
  return (
    compareBytes(endKey, codec.space.start) > 0 && rounded.length > 0 && compareBytes(end, codec.toEngine(rounded)) <= 0
  )
}

/** The range list of native/LAYOUT.md. A short one shares its buffer with other data. */
export function packRanges(ranges: readonly KeyRange[]): Uint8Array {
  let at = 4 * (2 * ranges.length + 2)
  const packed = recordBytes(ranges.reduce((bytes, { start, end }) => bytes + start.length + end.length, at))
  writeU32(packed, 0, ranges.length)
  writeU32(packed, 4, at)
  let offsetAt = 8
  const append = (bound: Uint8Array): void => {
    packed.set(bound, at)
    at += bound.length
    writeU32(packed, offsetAt, at)
    offsetAt += 4
  }
  for (const { start, end } of ranges) {
    append(start)
    append(end)
  }
  return packed
}

export const rangeCountOf = (packed: Uint8Array): number => readU32(packed, 0)

export function rangeAt(packed: Uint8Array, index: number): KeyRange {
  const bound = (at: number): Uint8Array =>
    packed.subarray(readU32(packed, 4 * (at + 1)), readU32(packed, 4 * (at + 2)))
  return { start: bound(2 * index), end: bound(2 * index + 1) }
}
