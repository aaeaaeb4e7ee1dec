import { Pipeline } from '../executors/pipeline.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import type { Warning } from '../types/context.js'
import { SqlError } from '../types/errors.js'
import { zoneOf } from '../types/time-zone.js'
import { decodeDagRequest, type DagRequest } from './dag-request.js'
import type { PlanCache } from './plan-cache.js'
import { ResponseWriter } from './response-writer.js'
import { chunkEncoder, datumEncoder } from './row-encodings.js'

/** Fields of `tipb.SelectResponse`. */
const Field = {
  error: 1,
  chunks: 3,
  warnings: 4,
  outputCounts: 5,
  warningCount: 6,
  summaries: 8,
  encodeType: 9,
  intermediateOutputs: 11,
} as const
/** Fields of `tipb.IntermediateOutput`, and the field of `tipb.Chunk` that holds the rows. */
const OutputField = { encodeType: 1, chunks: 2 } as const
const rowsDataField = 3

/** Runs a `tipb.DAGRequest`. */
// Hot path: measure changes with bench sql.
export function* runDag(data: Uint8Array, environment: TaskEnvironment, plans?: PlanCache): Task {
  const { shortPlanBytesMax, responsePartBytes } = environment.limits
  try {
    if (data.length > shortPlanBytesMax) environment.expectLongScan?.()
    const request = plans?.decode(data) ?? decodeDagRequest(data)
    const { plan, usesChunks, isIndexSide } = request
    const pipeline = new Pipeline(plan, environment)
    const encode = usesChunks
      ? chunkEncoder(pipeline.outputTypes)
      : datumEncoder(pipeline.outputTypes, zoneOf(plan.session))
    const response = new ResponseWriter(pipeline.context.host.allocate, environment.responseMemory, responsePartBytes)
    const output = isIndexSide ? response.open(Field.intermediateOutputs) : undefined
    if (isIndexSide) response.int(OutputField.encodeType, +usesChunks)
    const isComplete = yield* pipeline.run(rows => {
      const chunk = response.open(isIndexSide ? OutputField.chunks : Field.chunks)
      const rowsData = response.open(rowsDataField)
      encode(response.out, rows)
      response.close(rowsData)
      response.close(chunk)
      return response.endChunk()
    })
    if (output !== undefined) response.close(output)
    writeTrailer(response, request, pipeline)
    return { data: response.finish(), isComplete, isCacheable: !pipeline.isVolatile }
  } catch (error) {
    if (!(error instanceof SqlError)) throw error
    const response = new ResponseWriter(() => undefined, undefined, responsePartBytes)
    writeProblem(response, Field.error, error)
    return { data: response.finish(), isComplete: true, isCacheable: false }
  }
}

/** Writes the fields that follow the rows. */
function writeTrailer(response: ResponseWriter, request: DagRequest, pipeline: Pipeline): void {
  for (const warning of pipeline.context.warnings) writeProblem(response, Field.warnings, warning)
  if (request.wantsRangeCounts) for (const count of pipeline.rangeCounts()) response.int(Field.outputCounts, count)
  response.int(Field.warningCount, pipeline.context.warningCount)
  for (let at = 0; request.wantsSummaries && at < request.executorCount; at++) {
    const { elapsedMs = 0, rowCount = 0, iterations = 0 } = pipeline.executors[at] ?? {}
    const summary = response.open(Field.summaries)
    response.int(1, Math.round(elapsedMs * 1e6))
    response.int(2, rowCount)
    response.int(3, iterations)
    response.close(summary)
  }
  response.int(Field.encodeType, +request.usesChunks)
}

function writeProblem(response: ResponseWriter, field: number, { code, message }: Warning): void {
  const problem = response.open(field)
  response.int(1, code)
  const text = response.open(2)
  response.out.array(Buffer.from(message))
  response.close(text)
  response.close(problem)
}
