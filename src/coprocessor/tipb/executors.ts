/** `tipb.Executor`, as the scan and the steps of a plan. */
import type { Expression } from '../plan/expression.js'
import type { Aggregate, OrderItem, Step } from '../plan/plan.js'
import type { IndexScan, ScanColumn, TableScan } from '../plan/scan.js'
import { PlanError } from '../types/errors.js'
import type { TimeZone } from '../types/time-zone.js'
import { decodeColumnInfo } from './column-types.js'
import { decodeAggregate, decodeExpression } from './expressions.js'
import type { MessageReader } from './message-reader.js'
import { skipField } from './unread-fields.js'

export const ExecType = {
  tableScan: 0,
  indexScan: 1,
  selection: 2,
  aggregation: 3,
  topN: 4,
  limit: 5,
  streamAgg: 6,
  projection: 11,
  indexLookUp: 20,
} as const

/** The field of `tipb.Executor` that holds the message of each type. */
export const bodyFields: Readonly<Record<number, number>> = { 0: 2, 1: 3, 2: 4, 3: 5, 4: 6, 5: 7, 6: 5, 11: 13, 20: 24 }

export interface OpenedExecutor {
  readonly type: number
  readonly body: MessageReader
  /** The position of the parent executor. Undefined: the next one. */
  readonly parentAt: number | undefined
}

/** @throws PlanError */
export function openExecutor(message: MessageReader): OpenedExecutor {
  let type = 0
  for (const scout = message.fork(); scout.next();) if (scout.field === 1) type = scout.int32()
  const field = bodyFields[type]
  if (field === undefined) throw new PlanError(`the executor of type ${type} is not supported`)
  let body: MessageReader | undefined
  let parentAt: number | undefined
  while (message.next()) {
    if (message.field === field) body = message.message()
    else if (message.field === 25) parentAt = message.int32()
    else if (message.field !== 1) skipField(message, 'Executor')
  }
  if (body === undefined) throw new PlanError(`the executor of type ${type} has no body`)
  return { type, body, parentAt }
}

/** @throws PlanError */
export function decodeScan({ type, body }: OpenedExecutor): TableScan | IndexScan {
  const columns: ScanColumn[] = []
  const primaryColumnIds: number[] = []
  const primaryPrefixColumnIds: number[] = []
  let descending = false
  let unique = false
  if (type === ExecType.tableScan) {
    while (body.next()) {
      if (body.field === 2) columns.push(decodeColumnInfo(body.message()))
      else if (body.field === 3) descending = body.bool()
      else if (body.field === 4) body.appendInts(primaryColumnIds)
      else if (body.field === 7) body.appendInts(primaryPrefixColumnIds)
      else skipField(body, 'TableScan')
    }
    const hasIntHandles = primaryColumnIds.length === 0
    return { kind: 'table', columns, descending, primaryColumnIds, primaryPrefixColumnIds, hasIntHandles }
  }
  if (type !== ExecType.indexScan) throw new PlanError(`the first executor must be a scan, but it has type ${type}`)
  while (body.next()) {
    if (body.field === 3) columns.push(decodeColumnInfo(body.message()))
    else if (body.field === 4) descending = body.bool()
    else if (body.field === 5) unique = body.bool()
    else if (body.field === 6) body.appendInts(primaryColumnIds)
    else skipField(body, 'IndexScan')
  }
  return { kind: 'index', columns, descending, unique, primaryColumnIds }
}

/** @throws PlanError */
export function decodeStep({ type, body }: OpenedExecutor, zone: TimeZone): Step {
  switch (type) {
    case ExecType.selection:
      return { step: 'filter', conditions: decodeExpressions(body, 'Selection', zone) }
    case ExecType.projection:
      return { step: 'projection', expressions: decodeExpressions(body, 'Projection', zone) }
    case ExecType.aggregation:
    case ExecType.streamAgg:
      return decodeAggregation(body, type === ExecType.streamAgg, zone)
    case ExecType.topN:
      return decodeTopN(body, zone)
    case ExecType.limit:
      return decodeLimit(body, zone)
    default:
      throw new PlanError('only the first executor may be a scan, and a plan may have one IndexLookUp')
  }
}

function decodeExpressions(body: MessageReader, name: 'Selection' | 'Projection', zone: TimeZone): Expression[] {
  const expressions: Expression[] = []
  while (body.next()) {
    if (body.field === 1) expressions.push(decodeExpression(body.message(), zone))
    else skipField(body, name)
  }
  return expressions
}

function decodeAggregation(body: MessageReader, isInputGrouped: boolean, zone: TimeZone): Step {
  const groupBy: Expression[] = []
  const aggregates: Aggregate[] = []
  while (body.next()) {
    if (body.field === 1) groupBy.push(decodeExpression(body.message(), zone))
    else if (body.field === 2) aggregates.push(decodeAggregate(body.message(), zone))
    else skipField(body, 'Aggregation')
  }
  return { step: 'aggregation', aggregates, groupBy, isInputGrouped }
}

function decodeTopN(body: MessageReader, zone: TimeZone): Step {
  const orderBy: OrderItem[] = []
  const partitionBy: Expression[] = []
  let limit = 0
  while (body.next()) {
    if (body.field === 1) orderBy.push(decodeByItem(body.message(), zone))
    else if (body.field === 2) limit = body.uint64()
    else if (body.field === 4) partitionBy.push(decodeByItem(body.message(), zone).expression)
    else skipField(body, 'TopN')
  }
  return { step: 'topN', orderBy, limit, partitionBy }
}

function decodeLimit(body: MessageReader, zone: TimeZone): Step {
  const partitionBy: Expression[] = []
  const withTiesBy: Expression[] = []
  let limit = 0
  while (body.next()) {
    if (body.field === 1) limit = body.uint64()
    else if (body.field === 3) partitionBy.push(decodeByItem(body.message(), zone).expression)
    else if (body.field === 4) withTiesBy.push(decodeExpression(body.message(), zone))
    else skipField(body, 'Limit')
  }
  if (partitionBy.length > 0 && withTiesBy.length > 0) {
    throw new PlanError('a limit with both partition_by and truncate_key_expr is not supported')
  }
  return { step: 'limit', limit, partitionBy, withTiesBy }
}

function decodeByItem(message: MessageReader, zone: TimeZone): OrderItem {
  let expression: Expression | undefined
  let descending = false
  while (message.next()) {
    if (message.field === 1) expression = decodeExpression(message.message(), zone)
    else if (message.field === 2) descending = message.bool()
    else skipField(message, 'ByItem')
  }
  if (expression === undefined) throw new PlanError('a sort key has no expression')
  return { expression, descending }
}
