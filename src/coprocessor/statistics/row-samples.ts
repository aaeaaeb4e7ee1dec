import type { Rows } from '../executors/executor.js'
import type { Scan } from '../plan/scan.js'
import { ByteWriter } from '../tipb/byte-writer.js'
import type { ValueWriter } from '../tipb/datum-writer.js'
import type { MessageWriter } from '../tipb/message-writer.js'
import { collationOf } from '../types/collation.js'
import { kindOf } from '../types/field-type.js'
import type { Bytes } from '../types/values.js'
import type { ColumnsRequest } from './analyze-request.js'
import { randomNumbers, type Collector, type Resources } from './collector.js'
import { encodeColumn, nullDatum, storedDatumWriter } from './datums.js'
import { Heaviest } from './heaviest.js'
import { hashOf } from './murmur3.js'
import { FmSketch } from './sketches.js'

/** Exact totals and a sketch over all rows, for one column or one group of columns. */
interface Totals {
  readonly offsets: readonly number[]
  readonly sketch: FmSketch
  nullCount: number
  bytes: number
}

/** Encodes a `tipb.RowSample`, overwriting `out`. One string for a row takes a fraction of the memory of one for each value. */
function encodeSample(out: ByteWriter, columns: readonly (readonly Bytes[])[], row: number, weight: number): Bytes {
  out.length = 0
  for (const column of columns) {
    out.byte((1 << 3) | 2)
    out.varint(column[row]!.length)
    out.bytes(column[row]!)
  }
  out.byte(2 << 3)
  out.varint(Math.floor(weight))
  return out.buffer.toString('latin1', 0, out.length)
}

/** ANALYZE version 2: a sample of whole rows, from which TiDB builds the histograms. */
export class RowSampleCollector implements Collector {
  readonly scan: Scan
  readonly #writers: readonly ValueWriter[]
  readonly #sortKeys: readonly (((text: Bytes) => Bytes) | undefined)[]
  /** The totals of each column, then of each column group. A group of one column shares that column's entry. */
  readonly #totals: readonly Totals[]
  readonly #samples: Heaviest
  readonly #random: () => number
  #rowCount = 0

  constructor(
    readonly request: ColumnsRequest,
    readonly resources: Resources,
  ) {
    const { scan, groups, fmSizeMax, sampleSize } = request
    const newTotals = (offsets: readonly number[]): Totals => {
      resources.held.add(512)
      return { offsets, sketch: new FmSketch(fmSizeMax, resources.held), nullCount: 0, bytes: 0 }
    }
    const columns = scan.columns.map((_, offset) => newTotals([offset]))
    this.scan = scan
    this.#writers = scan.columns.map(({ type }) => storedDatumWriter(type, true))
    this.#sortKeys = scan.columns.map(({ type }) =>
      kindOf(type) === 'string' ? collationOf(type.collation).sortKey : undefined,
    )
    this.#totals = [
      ...columns,
      ...groups.map(offsets => (offsets.length === 1 ? columns[offsets[0]!]! : newTotals(offsets))),
    ]
    this.#samples = new Heaviest(sampleSize > 0 ? sampleSize : Infinity, resources.held)
    this.#random = randomNumbers(resources.host)
  }

  add(rows: Rows): void {
    const { host } = this.resources
    const { count } = rows.selection
    const datums = this.#writers.map((write, offset) => encodeColumn(rows, offset, write, host))
    const hashed = this.#sortKeys.map((sortKey, offset) => {
      if (sortKey === undefined) return datums[offset]!
      const { values, nulls } = rows.batch.column(offset, rows.selection)
      return datums[offset]!.map((datum, row) => (nulls[row] === 1 ? datum : sortKey(values[row] as Bytes)))
    })
    for (const totals of new Set(this.#totals)) {
      host.checkpoint()
      const { offsets } = totals
      for (let row = 0, previous; row < count; row++) {
        let value = ''
        for (const offset of offsets) {
          totals.bytes += datums[offset]![row]!.length - 1
          value += hashed[offset]![row]!
        }
        if (offsets.length === 1 && datums[offsets[0]!]![row] === nullDatum) totals.nullCount++
        else if (value !== previous) totals.sketch.add(hashOf((previous = value)))
      }
    }
    const { sampleSize, sampleRate } = this.request
    const out = new ByteWriter(host.allocate)
    for (let row = 0; row < count; row++) {
      const draw = this.#random()
      const weight = sampleSize > 0 ? draw * 2 ** 53 : 0
      const isSampled = sampleSize > 0 ? this.#samples.accepts(weight) : draw < sampleRate
      if (isSampled) this.#samples.add(weight, encodeSample(out, datums, row, weight))
    }
    this.#rowCount += count
  }

  /** Writes a `tipb.AnalyzeColumnsResp` with its `row_collector`. */
  write(out: MessageWriter): void {
    out.message(3, collector => {
      for (const { value } of this.#samples.items()) collector.bytes(1, value)
      collector
        .ints(
          2,
          this.#totals.map(({ nullCount }) => nullCount),
        )
        .int(3, this.#rowCount)
      for (const { sketch } of this.#totals) collector.message(4, message => sketch.write(message))
      collector.ints(
        5,
        this.#totals.map(({ bytes }) => bytes),
      )
    })
  }
}
