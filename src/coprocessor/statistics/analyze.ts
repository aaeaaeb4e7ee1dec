import { MessageReader } from '../tipb/message-reader.js'
import { skipField } from '../tipb/unread-fields.js'
import { PlanError } from '../types/errors.js'
import { decodeColumnsRequest, decodeIndexRequest, type ColumnsRequest, type IndexRequest } from './analyze-request.js'
import type { Collector, Resources } from './collector.js'
import { columnsCollector, mixedCollector } from './column-samples.js'
import { indexCollector } from './index-statistics.js'
import { RowSampleCollector } from './row-samples.js'

export const AnalyzeType = { index: 0, column: 1, commonHandle: 2, mixed: 4, fullSampling: 5 } as const

/** Creates the collector for a `tipb.AnalyzeReq`. @throws PlanError */
export function analyzeCollector(data: Uint8Array, resources: Resources): Collector {
  let type = 0
  let index: IndexRequest | undefined
  let columns: ColumnsRequest | undefined
  for (const message = MessageReader.of(data); message.next();) {
    if (message.field === 1) type = message.int32()
    else if (message.field === 5) index = decodeIndexRequest(message.message())
    else if (message.field === 6) columns = decodeColumnsRequest(message.message())
    else skipField(message, 'AnalyzeReq')
  }
  const required = <T>(part: T | undefined): T => {
    if (part === undefined) throw new PlanError(`the ANALYZE request of type ${type} lacks its columns or its index`)
    return part
  }
  switch (type) {
    case AnalyzeType.index:
      return indexCollector(required(index), 'index', resources.held)
    case AnalyzeType.commonHandle:
      return indexCollector(required(index), 'record', resources.held)
    case AnalyzeType.column:
      return columnsCollector(required(columns), resources)
    case AnalyzeType.mixed:
      return mixedCollector(required(columns), required(index), resources)
    case AnalyzeType.fullSampling:
      return new RowSampleCollector(required(columns), resources)
    default:
      throw new PlanError(`ANALYZE of type ${type} is not supported`)
  }
}
