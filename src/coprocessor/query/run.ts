import { decodePlan, encodeResult } from '../../wire/query-codec.js'
import { resultBytesMax, type QueryPlan, type QueryResult } from '../../wire/query-messages.js'
import { Pipeline } from '../executors/pipeline.js'
import type { OpenSource } from '../plan/scan.js'
import type { Task, TaskEnvironment, TaskResult } from '../plan/task.js'
import { PlanError, SqlError } from '../types/errors.js'
import { planOf } from './plan-reader.js'
import { ResultWriter } from './result-writer.js'

/** The time budget of a page: well below a request's timeout, so that a slow scan still makes progress. */
const pageMs = 1_000

/** Ends a scan early. The executors then produce what they hold, and the client asks for the rest. */
class Page {
  rowsRead = 0
  wasCut = false
  isFull = false
  readonly #rowsMax: number
  readonly #endsAtMs: number

  constructor(
    { scanRowsMax, steps }: QueryPlan,
    readonly environment: TaskEnvironment,
  ) {
    // Whether the plan must run without paging: a step above an aggregation or a top-n would treat partial results as final.
    const isWhole =
      environment.pagingSize === 0 || steps.slice(0, -1).some(({ kind }) => kind === 'aggregation' || kind === 'topN')
    this.#rowsMax = isWhole ? Infinity : scanRowsMax || Number.MAX_SAFE_INTEGER
    this.#endsAtMs = environment.nowMs() + pageMs
  }

  readonly openSource: OpenSource = (scan, context) => {
    const source = this.environment.openSource(scan, context)
    return {
      rangeCounts: () => source.rangeCounts(),
      next: rowsMax => {
        if ((this.wasCut ||= this.#isOver())) return undefined
        const batch = source.next(Math.min(rowsMax, this.#rowsMax - this.rowsRead))
        this.rowsRead += batch?.count ?? 0
        return batch
      },
    }
  }

  #isOver(): boolean {
    if (this.#rowsMax === Infinity || this.rowsRead === 0) return false
    return this.isFull || this.rowsRead >= this.#rowsMax || this.environment.nowMs() >= this.#endsAtMs
  }
}

const finished = (result: QueryResult, isComplete = true): TaskResult => ({
  data: encodeResult(result).slice(),
  isComplete,
  isCacheable: false,
})

/** Runs a QueryPlan of the binary protocol. @throws PlanError, and whatever the pipeline throws */
export function* runQuery(_type: number, bytes: Uint8Array, environment: TaskEnvironment): Task {
  const decoded = decodePlan(bytes)
  if (!decoded.ok) throw new PlanError(`the plan is malformed: ${decoded.error}`)
  const plan = planOf(decoded.value)
  const page = new Page(decoded.value, environment)
  const { partsMax = 1, isPart } = decoded.value
  if (isPart === true) environment.expectLongScan?.()
  const splitKeys = partsMax > 1 ? (environment.splitKeys?.(partsMax) ?? []) : []
  if (splitKeys.length > 0) return finished({ chunks: [], splitKeys })
  const writer = new ResultWriter(plan.outputOffsets, resultBytesMax)
  let fits = true
  try {
    const run = new Pipeline(plan, { ...environment, openSource: page.openSource }).run(rows => {
      const before = writer.bytes
      fits = writer.add(rows)
      page.isFull = writer.bytes >= environment.limits.queryPageBytes
      return writer.bytes - before
    })
    for (;;) {
      const step = run.next()
      if (!fits) return finished({ chunks: [], tooLargeAt: page.rowsRead })
      if (step.done === true) return finished({ chunks: writer.chunks }, step.value && !page.wasCut)
      yield
    }
  } catch (error) {
    if (!(error instanceof SqlError)) throw error
    return finished({ chunks: [], failure: error.message })
  }
}
