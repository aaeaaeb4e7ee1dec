import { writeCompactBytes, writeVarint, type ValueWriter } from '../tipb/datum-writer.js'
import type { MessageWriter } from '../tipb/message-writer.js'
import { collationOf } from '../types/collation.js'
import type { Duration } from '../types/duration.js'
import { PlanError } from '../types/errors.js'
import { kindOf, type FieldType } from '../types/field-type.js'
import type { Bytes } from '../types/values.js'
import type { ColumnsRequest, IndexRequest } from './analyze-request.js'
import { randomNumbers, type Collector, type Resources } from './collector.js'
import { encodeColumn, keyDatumWriter, nullDatum, storedDatumWriter } from './datums.js'
import { Heaviest } from './heaviest.js'
import { Histogram } from './histogram.js'
import { KeyStatistics } from './index-statistics.js'
import { hashOf } from './murmur3.js'
import { CmSketch, FmSketch } from './sketches.js'

/** The bytes that TiDB hashes when it looks a value up in a count-min sketch. */
function sampleWriter(type: FieldType): ValueWriter {
  if (kindOf(type) === 'duration') return (out, { nanos }: Duration) => writeVarint(out, nanos)
  if (kindOf(type) !== 'string') return storedDatumWriter(type, false)
  const { sortKey } = collationOf(type.collation)
  return (out, value: Bytes) => writeCompactBytes(out, sortKey(value))
}

/** @returns a collector that writes a `tipb.SampleCollector` */
function columnCollector(
  request: ColumnsRequest,
  offset: number,
  { held, host }: Resources,
  random: () => number,
): Omit<Collector, 'scan'> {
  const write = sampleWriter(request.scan.columns[offset]!.type)
  const samples = new Heaviest(request.sampleSize, held)
  const fm = new FmSketch(request.fmSizeMax, held)
  const cm = CmSketch.create(request.cm, held)
  let nullCount = 0
  let count = 0
  let bytes = 0
  return {
    add(rows) {
      for (const datum of encodeColumn(rows, offset, write, host)) {
        if (datum === nullDatum) {
          nullCount++
          continue
        }
        const hash = hashOf(datum)
        fm.add(hash)
        cm?.add(hash)
        samples.add(random(), datum)
        count++
        bytes += datum.length - 1
      }
    },
    write(out) {
      for (const { value } of samples.items()) out.bytes(1, value)
      out
        .int(2, nullCount)
        .int(3, count)
        .message(4, sketch => fm.write(sketch))
        .int(6, bytes)
      if (cm !== undefined) out.message(5, sketch => cm.write(sketch))
    },
  }
}

/** ANALYZE version 1: a sample of each column, and a histogram of an integer primary key, which must be the first column. */
export function columnsCollector(request: ColumnsRequest, resources: Resources): Collector {
  const { scan } = request
  const handle = scan.columns[0]!.isHandle ? keyDatumWriter(scan.columns[0]!.type) : undefined
  const histogram = new Histogram(request.bucketsMax, false, resources.held)
  const random = randomNumbers(resources.host)
  const columns = [...scan.columns.keys()]
    .slice(handle ? 1 : 0)
    .map(offset => columnCollector(request, offset, resources, random))
  return {
    scan,
    add(rows) {
      if (handle !== undefined) for (const datum of encodeColumn(rows, 0, handle, resources.host)) histogram.add(datum)
      for (const column of columns) column.add(rows)
    },
    write(out) {
      for (const column of columns) out.message(1, message => column.write(message))
      out.message(2, message => histogram.write(message))
    },
  }
}

/** Version 1 for a table with a clustered primary key, whose columns come first. It writes a `tipb.AnalyzeMixedResp`. */
export function mixedCollector(request: ColumnsRequest, keyRequest: IndexRequest, resources: Resources): Collector {
  const {
    columns,
    primaryColumnIds: { length: columnCount },
  } = request.scan
  if (columnCount === 0 || columnCount > columns.length) {
    throw new PlanError(`the ANALYZE request has ${columnCount} primary key columns among ${columns.length} columns`)
  }
  const writers = columns.slice(0, columnCount).map(({ type }) => keyDatumWriter(type))
  const keys = new KeyStatistics({ ...keyRequest, ...request, columnCount, version: 1 }, resources.held)
  const samples = columnsCollector(request, resources)
  return {
    scan: request.scan,
    add(rows) {
      const datums = writers.map((write, offset) => encodeColumn(rows, offset, write, resources.host))
      for (let row = 0; row < rows.selection.count; row++) keys.add(datums.map(column => column[row]).join(''))
      samples.add(rows)
    },
    write: (out: MessageWriter) =>
      out.message(1, message => samples.write(message)).message(2, message => keys.write(message)),
  }
}
