import { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import { StorageError } from '../../../common/errors.js'
import { measures } from '../../../common/cluster/traffic.js'
import { afterAllKeys, keyBytes, keyText } from '../key-text.js'

/** A period on the clock of timestamps, which all PD leaders share. */
export interface Period {
  readonly atMs: number
  readonly ms: number
  /** How much of the period was recorded. The rest was lost to PD leader changes. */
  readonly coveredMs: number
}

/** A key range [start, end), as text (key-text.ts), with one count per measure. */
export interface HeatSpan {
  readonly start: string
  readonly end: string
  readonly counts: readonly number[]
}

const width = measures.length

/** One column of the heat map: the traffic of all keys in one period. Its spans are the regions of that time and the idle gaps between. */
export class HeatColumn {
  /**
   * @param starts  the start keys of the spans, ascending from ''
   * @param counts  for each span, one count per measure
   */
  constructor(
    readonly period: Period,
    readonly starts: readonly string[],
    readonly counts: Float32Array,
  ) {}

  /**
   * Builds a column from spans that may overlap, like a region and its halves. A span that others cut is shared evenly among its pieces.
   */
  static of(period: Period, spans: readonly HeatSpan[]): HeatColumn {
    const places = new Map([
      ['', 0],
      [afterAllKeys, 0],
    ])
    for (const { start, end } of spans) places.set(start, 0).set(end, 0)
    const borders = [...places.keys()].sort()
    borders.forEach((key, at) => places.set(key, at))
    const sums = new Float32Array((borders.length - 1) * width)
    for (const { start, end, counts } of spans) {
      const from = places.get(start)!
      const to = places.get(end)!
      for (let at = from * width; at < to * width; at++) sums[at]! += counts[at % width]! / (to - from)
    }
    return new HeatColumn(period, borders.slice(0, -1), sums)
  }

  /** The same as `of` for the spans of these columns. Their keys are sorted already, so one pass merges them. */
  static sum(period: Period, columns: readonly HeatColumn[]): HeatColumn {
    const borders = ['']
    const sums = new Float32Array(columns.reduce<number>((length, { counts }) => length + counts.length, width))
    // Each column's current span ends at `end`. If it had traffic, it starts at `borders[from]`.
    const cursors = columns.map(column => ({ column, span: 0, from: 0, end: column.starts[1] ?? afterAllKeys }))
    while (cursors.length > 0) {
      let first = cursors[0]!
      for (let at = 1; at < cursors.length; at++) if (cursors[at]!.end < first.end) first = cursors[at]!
      const { column, span, from, end } = first
      const isBusy = column.#isBusy(span)
      if ((isBusy || column.#isBusy(span + 1)) && end !== borders[borders.length - 1]) borders.push(end)
      const to = borders.length - 1
      for (let at = from * width; isBusy && at < to * width; at++)
        sums[at]! += column.counts[span * width + (at % width)]! / (to - from)
      first.from = to
      first.end = column.starts[++first.span + 1] ?? afterAllKeys
      if (first.span === column.starts.length) cursors.splice(cursors.indexOf(first), 1)
    }
    if (borders.at(-1) === afterAllKeys) borders.pop()
    return new HeatColumn(period, borders, sums.slice(0, borders.length * width))
  }

  #isBusy(span: number): boolean {
    for (let at = span * width; at < (span + 1) * width; at++) if ((this.counts[at] ?? 0) > 0) return true
    return false
  }

  /** The spans that had any traffic. */
  spans(): HeatSpan[] {
    const { starts, counts: all } = this
    const spans: HeatSpan[] = []
    for (let span = 0, at = 0; span < starts.length; span++, at += width) {
      const counts = [all[at]!, all[at + 1]!, all[at + 2]!, all[at + 3]!]
      if (counts.some(count => count > 0))
        spans.push({ start: starts[span]!, end: starts[span + 1] ?? afterAllKeys, counts })
    }
    return spans
  }

  /** The index of the span that holds `key`. */
  spanAt(key: string): number {
    let low = 0
    for (let high = this.starts.length; high - low > 1;) {
      const middle = (low + high) >>> 1
      if (this.starts[middle]! <= key) low = middle
      else high = middle
    }
    return low
  }

  /** Sums one measure for each row between adjacent `borders`, which ascend. A span that they cut is shared evenly among its pieces. */
  project(borders: readonly string[], measure: number): number[] {
    const holders = borders.map(key => (key === afterAllKeys ? this.starts.length : this.spanAt(key)))
    const isCut = borders.map((key, at) => key !== (this.starts[holders[at]!] ?? afterAllKeys))
    const cuts = new Uint16Array(this.starts.length)
    holders.forEach((span, at) => {
      if (isCut[at]) cuts[span]!++
    })
    return holders.slice(1).map((next, row) => {
      const end = isCut[row + 1] ? next + 1 : next
      let sum = 0
      for (let span = holders[row]!; span < end; span++) sum += this.counts[span * width + measure]! / (1 + cuts[span]!)
      return sum
    })
  }

  /** Reduces the column to at most `spansMax` spans with the same totals. Cold neighbours are joined, and a hot span keeps its borders. */
  coarsened(spansMax: number): HeatColumn {
    const { counts } = this
    const totals = measures.map(() => Number.MIN_VALUE)
    for (let at = 0; at < counts.length; at++) totals[at % width]! += counts[at]!
    // The weights sum to at most `width`, and any two adjacent groups exceed this limit, which bounds the number of groups.
    const weightMax = (2 * width) / (spansMax - 1)
    const starts: string[] = []
    const sums = new Float64Array(counts.length)
    let gathered = 0
    this.starts.forEach((start, span) => {
      let weight = 0
      for (let at = 0; at < width; at++) weight += counts[span * width + at]! / totals[at]!
      if (span === 0 || gathered + weight > weightMax) {
        starts.push(start)
        gathered = 0
      }
      gathered += weight
      for (let at = 0; at < width; at++) sums[(starts.length - 1) * width + at]! += counts[span * width + at]!
    })
    return new HeatColumn(this.period, starts, new Float32Array(sums.subarray(0, starts.length * width)))
  }

  /** Encodes the column for other PD members. schemas/pd_members.fbs has the layout. */
  encode(): Uint8Array {
    const {
      period: { atMs, ms, coveredMs },
      starts,
      counts,
    } = this
    const writer = new ByteWriter('varint').u8(1).uint(atMs).uint(ms).uint(coveredMs).uint(starts.length)
    for (const start of starts) writer.bytes(keyBytes(start))
    const view = new DataView(new ArrayBuffer(counts.byteLength))
    for (let at = 0; at < counts.length; at++) view.setFloat32(4 * at, counts[at]!, true)
    return writer.bytes(new Uint8Array(view.buffer)).finish()
  }

  /** @throws StorageError('corruption') */
  static decode(bytes: Uint8Array): HeatColumn {
    const reader = new ByteReader(bytes, 'a column of the heat map', 'varint')
    const must = (isSo: boolean, what: string): void => {
      if (!isSo) throw new StorageError('corruption', `a column of the heat map must have ${what}`)
    }
    reader.version(1)
    const period = { atMs: reader.uint(), ms: reader.uint(), coveredMs: reader.uint() }
    const starts: string[] = []
    for (let left = reader.uint(); left > 0; left--) {
      const start = keyText(reader.bytes())
      must(starts.length === 0 ? start === '' : start > starts.at(-1)!, 'keys that ascend from the empty one')
      starts.push(start)
    }
    const packed = reader.bytes()
    reader.end()
    must(starts.length > 0 && packed.length === 4 * width * starts.length, `${width} counts for each key`)
    const view = new DataView(packed.buffer, packed.byteOffset)
    const counts = new Float32Array(width * starts.length).map((_, at) => view.getFloat32(4 * at, true))
    must(
      counts.every(count => count >= 0 && count < Infinity),
      'finite counts from 0 on',
    )
    return new HeatColumn(period, starts, counts)
  }
}
