/** The fields of tipb that no decoder reads. Only those that cannot change a result are skipped, so a newer field is refused. */
import { PlanError } from '../types/errors.js'
import type { MessageReader } from './message-reader.js'

type Names = Readonly<Record<number, string>>
interface Unread {
  readonly harmless?: Names
  readonly refused?: Names
}

export const unreadFields = {
  DAGRequest: {
    harmless: { 1: 'start_ts_fallback', 16: 'user' },
    refused: { 13: 'max_allowed_packet', 15: 'is_rpn_expr', 17: 'root_executor', 18: 'force_encode_type' },
  },
  ChunkMemoryLayout: {},
  IntermediateOutputChannel: {},
  Executor: {
    harmless: { 10: 'executor_id', 17: 'fine_grained_shuffle_stream_count', 18: 'fine_grained_shuffle_batch_size' },
  },
  TableScan: {
    harmless: { 1: 'table_id', 5: 'next_read_engine', 8: 'keep_order', 9: 'is_fast_scan', 12: 'max_wait_time_ms' },
    refused: {
      6: 'ranges',
      10: 'pushed_down_filter_conditions',
      11: 'runtime_filter_list',
      13: 'deprecated_ann_query',
      14: 'used_columnar_indexes',
    },
  },
  IndexScan: {
    harmless: { 1: 'table_id', 2: 'index_id' },
    refused: { 7: 'fts_query_info', 8: 'tici_vector_query_info' },
  },
  IndexLookUp: { harmless: { 1: 'index_handle_offsets', 2: 'keep_order' }, refused: { 3: 'children' } },
  Selection: { refused: { 2: 'rpn_conditions', 3: 'child' } },
  // TiDB repeats the executor below a projection in `child`.
  Projection: { harmless: { 3: 'child' }, refused: { 2: 'rpn_exprs' } },
  Aggregation: {
    harmless: { 3: 'streamed', 7: 'pre_agg_mode' },
    refused: { 4: 'rpn_group_by', 5: 'rpn_agg_func', 6: 'child' },
  },
  TopN: { refused: { 3: 'child' } },
  Limit: { refused: { 2: 'child' } },
  ByItem: { refused: { 3: 'rpn_expr' } },
  Expr: { refused: { 6: 'rpn_args_len', 8: 'order_by' } },
  FieldType: { refused: { 8: 'array' } },
  ColumnInfo: { refused: { 22: 'array' } },
  AnalyzeReq: { harmless: { 2: 'start_ts_fallback', 3: 'flags', 4: 'time_zone_offset' } },
  AnalyzeIndexReq: { harmless: { 5: 'sample_size' } },
  AnalyzeColumnsReq: { harmless: { 8: 'version' }, refused: { 12: 'ndv_rate' } },
  AnalyzeColumnGroup: { harmless: { 2: 'prefix_lengths' } },
  ChecksumRequest: { harmless: { 1: 'start_ts_fallback' } },
  ChecksumRewriteRule: {},
} as const satisfies Readonly<Record<string, Unread>>

export type MessageName = keyof typeof unreadFields

/** Passes over the current field. TiDB writes many fields that it has not set, so zero counts as absent. @throws PlanError */
export function skipField(message: MessageReader, name: MessageName): void {
  const { harmless, refused }: Unread = unreadFields[name]
  if (harmless?.[message.field] !== undefined || message.isZero) return
  const field = refused?.[message.field]
  throw new PlanError(
    field === undefined
      ? `field ${message.field} of tipb.${name} is unknown: use an older TiDB, or upgrade karst`
      : `tipb.${name}.${field} is not supported: leave it unset`,
  )
}

/** Reads the current field as an enum that counts from 0. @throws PlanError */
export function enumOf(message: MessageReader, name: string, last: number): number {
  const value = message.int32()
  if (value < 0 || value > last)
    throw new PlanError(`the value ${value} of tipb.${name} is not supported: the largest is ${last}`)
  return value
}
