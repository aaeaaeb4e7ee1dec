import type { ScanColumn, TableScan } from '../plan/scan.js'
import { decodeColumnInfo } from '../tipb/column-types.js'
import type { MessageReader } from '../tipb/message-reader.js'
import { skipField } from '../tipb/unread-fields.js'
import { PlanError } from '../types/errors.js'

interface Sizes {
  bucketsMax: number
  fmSizeMax: number
  readonly cm: { depth: number; width: number }
}

export interface IndexRequest extends Readonly<Sizes> {
  readonly columnCount: number
  /** ANALYZE version 2 lists this many most frequent values separately, and counts the distinct values of each bucket. */
  readonly frequentMax: number
  readonly version: number
}

export interface ColumnsRequest extends Readonly<Sizes> {
  readonly scan: TableScan
  /** The number of rows to sample. If it is 0, each row is sampled with probability `sampleRate`. */
  readonly sampleSize: number
  readonly sampleRate: number
  /** The column offsets of each index. */
  readonly groups: readonly (readonly number[])[]
}

/** Decodes a `tipb.AnalyzeIndexReq`. */
export function decodeIndexRequest(message: MessageReader): IndexRequest {
  const request = {
    bucketsMax: 0,
    fmSizeMax: 0,
    cm: { depth: 0, width: 0 },
    columnCount: 0,
    frequentMax: 0,
    version: 1,
  }
  while (message.next()) {
    switch (message.field) {
      case 1:
        request.bucketsMax = message.int64()
        break
      case 2:
        request.columnCount = message.int32()
        break
      case 3:
        request.cm.depth = message.int32()
        break
      case 4:
        request.cm.width = message.int32()
        break
      case 6:
        request.fmSizeMax = message.int64()
        break
      case 7:
        request.frequentMax = message.int32()
        break
      case 8:
        request.version = message.int32()
        break
      default:
        skipField(message, 'AnalyzeIndexReq')
    }
  }
  return request
}

/** Decodes a `tipb.AnalyzeColumnsReq`. */
export function decodeColumnsRequest(message: MessageReader): ColumnsRequest {
  const columns: ScanColumn[] = []
  const [primaryColumnIds, primaryPrefixColumnIds]: [number[], number[]] = [[], []]
  const groups: number[][] = []
  const request = { bucketsMax: 0, fmSizeMax: 0, cm: { depth: 0, width: 0 }, sampleSize: 0, sampleRate: 0 }
  while (message.next()) {
    switch (message.field) {
      case 1:
        request.bucketsMax = message.int64()
        break
      case 2:
        request.sampleSize = message.int64()
        break
      case 3:
        request.fmSizeMax = message.int64()
        break
      case 4:
        columns.push(decodeColumnInfo(message.message()))
        break
      case 5:
        request.cm.depth = message.int32()
        break
      case 6:
        request.cm.width = message.int32()
        break
      case 7:
        message.appendInts(primaryColumnIds)
        break
      case 9:
        message.appendInts(primaryPrefixColumnIds)
        break
      case 10:
        groups.push(decodeGroup(message.message()))
        break
      case 11:
        request.sampleRate = message.double()
        break
      default:
        skipField(message, 'AnalyzeColumnsReq')
    }
  }
  if (columns.length === 0) throw new PlanError('the ANALYZE request lists no columns')
  const stray = groups.flat().find(offset => columns[offset] === undefined)
  if (stray !== undefined)
    throw new PlanError(`column offset ${stray} is out of range: the request has ${columns.length} columns`)
  return {
    ...request,
    groups,
    scan: { kind: 'table', columns, descending: false, primaryColumnIds, primaryPrefixColumnIds },
  }
}

function decodeGroup(message: MessageReader): number[] {
  const offsets: number[] = []
  while (message.next()) {
    if (message.field === 1) message.appendInts(offsets)
    else skipField(message, 'AnalyzeColumnGroup')
  }
  return offsets
}
