import type { Expression } from '../plan/expression.js'
import type { Aggregate, OrderItem, Plan, Step } from '../plan/plan.js'
import type { IndexScan, ScanColumn, TableScan } from '../plan/scan.js'
import { PlanError } from '../types/errors.js'
import { zoneOf } from '../types/time-zone.js'
import type { TimeZone } from '../types/time-zone.js'
import { decodeColumnInfo } from './column-types.js'
import { decodeAggregate, decodeExpression } from './expressions.js'
import { MessageReader } from './message-reader.js'

export const ExecType = {
  tableScan: 0, indexScan: 1, selection: 2, aggregation: 3, topN: 4, limit: 5, streamAgg: 6, projection: 11,
} as const

/** The field of `tipb.Executor` that holds the message of each type. */
export const bodyFields: Readonly<Record<number, number>> = { 0: 2, 1: 3, 2: 4, 3: 5, 4: 6, 5: 7, 6: 5, 11: 13 }

const warningsMax = 1_024

export interface DagRequest {
  readonly plan: Plan
  readonly usesChunks: boolean
  readonly wantsRangeCounts: boolean
  readonly wantsSummaries: boolean
}

/** `tipb.DAGRequest` @throws PlanError */
export function decodeDagRequest(data: Uint8Array): DagRequest {
  const message = MessageReader.of(data)
  const session = { flags: 0, sqlMode: 0, timeZoneName: '', timeZoneOffset: 0, divPrecisionIncrement: 4, warningsMax: 64 }
  const executors: MessageReader[] = []
  const outputOffsets: number[] = []
  let [wantsChunks, isBigEndian, wantsRangeCounts, wantsSummaries] = [false, false, false, false]
  while (message.next()) {
    switch (message.field) {
      case 2: executors.push(message.message()); break
      case 3: session.timeZoneOffset = message.int64(); break
      case 4: session.flags = message.int32(); break
      case 5: message.appendInts(outputOffsets); break
      case 6: wantsRangeCounts = message.bool(); break
      case 7: session.warningsMax = Math.min(message.uint64(), warningsMax); break
      case 8: wantsChunks = message.int32() === 1; break
      case 9: session.sqlMode = message.uint64(); break
      case 11: session.timeZoneName = message.bytes(); break
      case 12: wantsSummaries = message.bool(); break
      case 14: {
        const layout = message.message()
        isBigEndian = layout.next() && layout.field === 1 && layout.bool()
        break
      }
      case 19: session.divPrecisionIncrement = Math.min(message.uint64(), 30); break
    }
  }
  const [first, ...rest] = executors.map(openExecutor)
  if (first === undefined) throw new PlanError('the plan has no list of executors; a tree of executors is for TiFlash')
  const zone = zoneOf(session)
  const plan = { session, scan: decodeScan(first), steps: rest.map(executor => decodeStep(executor, zone)), outputOffsets }
  return { plan, usesChunks: wantsChunks && !isBigEndian, wantsRangeCounts, wantsSummaries }
}

interface OpenedExecutor { readonly type: number; readonly body: MessageReader }

function openExecutor(message: MessageReader): OpenedExecutor {
  const bodies: MessageReader[] = []
  let type = 0
  while (message.next()) {
    if (message.field === 1) type = message.int32()
    else if (message.field <= 7 || message.field === 13) bodies[message.field] = message.message()
  }
  const field = bodyFields[type]
  if (field === undefined) throw new PlanError(`the executor of type ${type} is not supported`)
  const body = bodies[field]
  if (body === undefined) throw new PlanError(`the executor of type ${type} has no body`)
  return { type, body }
}

function decodeScan({ type, body }: OpenedExecutor): TableScan | IndexScan {
  const columns: ScanColumn[] = []
  const primaryColumnIds: number[] = []
  const primaryPrefixColumnIds: number[] = []
  let [descending, unique] = [false, false]
  if (type === ExecType.tableScan) {
    while (body.next()) {
      if (body.field === 2) columns.push(decodeColumnInfo(body.message()))
      else if (body.field === 3) descending = body.bool()
      else if (body.field === 4) body.appendInts(primaryColumnIds)
      else if (body.field === 7) body.appendInts(primaryPrefixColumnIds)
    }
    return { kind: 'table', columns, descending, primaryColumnIds, primaryPrefixColumnIds }
  }
  if (type !== ExecType.indexScan) throw new PlanError(`the first executor must be a scan, but it has type ${type}`)
  while (body.next()) {
    if (body.field === 3) columns.push(decodeColumnInfo(body.message()))
    else if (body.field === 4) descending = body.bool()
    else if (body.field === 5) unique = body.bool()
    else if (body.field === 6) body.appendInts(primaryColumnIds)
  }
  return { kind: 'index', columns, descending, unique, primaryColumnIds }
}

function decodeStep({ type, body }: OpenedExecutor, zone: TimeZone): Step {
  const expressions: Expression[] = []
  const aggregates: Aggregate[] = []
  const orderBy: OrderItem[] = []
  let limit = 0
  switch (type) {
    case ExecType.selection: case ExecType.projection:
      while (body.next()) if (body.field === 1) expressions.push(decodeExpression(body.message(), zone))
      return type === ExecType.selection ? { step: 'filter', conditions: expressions } : { step: 'projection', expressions }
    case ExecType.aggregation: case ExecType.streamAgg:
      while (body.next()) {
        if (body.field === 1) expressions.push(decodeExpression(body.message(), zone))
        else if (body.field === 2) aggregates.push(decodeAggregate(body.message(), zone))
      }
      return { step: 'aggregation', aggregates, groupBy: expressions, isInputGrouped: type === ExecType.streamAgg }
    case ExecType.topN:
      while (body.next()) {
        if (body.field === 1) orderBy.push(decodeByItem(body.message(), zone))
        else if (body.field === 2) limit = body.uint64()
        else if (body.field === 4) expressions.push(decodeByItem(body.message(), zone).expression)
      }
      return { step: 'topN', orderBy, limit, partitionBy: expressions }
    case ExecType.limit:
      while (body.next()) {
        if (body.field === 1) limit = body.uint64()
        else if (body.field === 3) expressions.push(decodeByItem(body.message(), zone).expression)
      }
      return { step: 'limit', limit, partitionBy: expressions }
    default: throw new PlanError('only the first executor may be a scan')
  }
}

function decodeByItem(message: MessageReader, zone: TimeZone): OrderItem {
  let expression: Expression | undefined
  let descending = false
  while (message.next()) {
    if (message.field === 1) expression = decodeExpression(message.message(), zone)
    else if (message.field === 2) descending = message.bool()
  }
  if (expression === undefined) throw new PlanError('a sort key has no expression')
  return { expression, descending }
}
