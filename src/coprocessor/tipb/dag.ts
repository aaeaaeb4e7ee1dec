import { Pipeline } from '../executors/pipeline.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import type { Warning } from '../types/context.js'
import { SqlError } from '../types/errors.js'
import { zoneOf } from '../types/time-zone.js'
import { ByteWriter } from './byte-writer.js'
import { decodeDagRequest } from './dag-request.js'
import { MessageWriter } from './message-writer.js'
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
/** The largest plan for the worker pool's short lane. Decoding a larger one would use up that lane's time budget. */
const shortPlanBytesMax = 512 << 10

/** Runs a `tipb.DAGRequest`. */
export function* runDag(data: Uint8Array, environment: TaskEnvironment): Task {
  try {
    return yield* select(data, environment)
  } catch (error) {
    if (!(error instanceof SqlError)) throw error
    return {
      data: writeProblem(new MessageWriter(), Field.error, error).finish(),
      isComplete: true,
      isCacheable: false,
    }
  }
}

function* select(data: Uint8Array, environment: TaskEnvironment): Task {
  if (data.length > shortPlanBytesMax) environment.expectLongScan?.()
  const { plan, usesChunks, wantsRangeCounts, wantsSummaries, executorCount, isIndexSide } = decodeDagRequest(data)
  const pipeline = new Pipeline(plan, environment)
  const encode = usesChunks
    ? chunkEncoder(pipeline.outputTypes)
    : datumEncoder(pipeline.outputTypes, zoneOf(plan.session))
  const chunks: Uint8Array[] = []
  const isComplete = yield* pipeline.run(rows => {
    const out = new ByteWriter(pipeline.context.host.allocate)
    encode(out, rows)
    chunks.push(out.written)
    return out.buffer.length
  })
  const response = new MessageWriter()
  const encodeType = usesChunks ? 1 : 0
  const writeChunks = (field: number): void => {
    for (const rows of chunks) response.message(field, chunk => chunk.bytes(3, rows))
  }
  if (isIndexSide)
    response.message(Field.intermediateOutputs, output => {
      output.int(1, encodeType)
      writeChunks(2)
    })
  else writeChunks(Field.chunks)
  for (const warning of pipeline.context.warnings) writeProblem(response, Field.warnings, warning)
  if (wantsRangeCounts) response.ints(Field.outputCounts, pipeline.rangeCounts())
  response.int(Field.warningCount, pipeline.context.warningCount)
  for (let at = 0; wantsSummaries && at < executorCount; at++) {
    const { elapsedMs = 0, rowCount = 0, iterations = 0 } = pipeline.executors[at] ?? {}
    response.message(Field.summaries, summary =>
      summary
        .int(1, Math.round(elapsedMs * 1e6))
        .int(2, rowCount)
        .int(3, iterations),
    )
  }
  return { data: response.int(Field.encodeType, encodeType).finish(), isComplete, isCacheable: !pipeline.isVolatile }
}

const writeProblem = (response: MessageWriter, field: number, { code, message }: Warning): MessageWriter =>
  response.message(field, problem => problem.int(1, code).bytes(2, Buffer.from(message)))
