import { Compiler } from '../expr/compile.js'
import { batchRowsMax, PickedColumns } from '../expr/vector.js'
import { signatures } from '../functions/registry.js'
import type { Expression } from '../plan/expression.js'
import type { Plan, Step } from '../plan/plan.js'
import type { Task, TaskEnvironment } from '../plan/task.js'
import type { Context } from '../types/context.js'
import { PlanError } from '../types/errors.js'
import type { FieldType } from '../types/field-type.js'
import { compileAggregate } from './aggregates.js'
import { HashAggregationExecutor, StreamAggregationExecutor } from './aggregation.js'
import type { Executor, Rows } from './executor.js'
import { FilterExecutor } from './filter.js'
import { LimitExecutor, PartitionLimitExecutor, TiesLimitExecutor } from './limit.js'
import { TaskMemory, newContext } from './memory.js'
import { sizeOf } from './plan-size.js'
import { ProjectionExecutor } from './projection.js'
import { Runs } from './runs.js'
import { ScanExecutor } from './scan.js'
import { TopNExecutor } from './top-n.js'
import { compileTupleList, tupleListOf } from './tuple-list.js'

export const stepsMax = 64

/** Counts the work of an executor. Its time includes that of the executors below it. */
export class MeasuredExecutor implements Executor {
  readonly schema: readonly FieldType[]
  elapsedMs = 0
  rowCount = 0
  iterations = 0

  constructor(
    readonly executor: Executor,
    readonly nowMs: () => number,
  ) {
    this.schema = executor.schema
  }

  next(rowsWanted: number): Rows | undefined {
    const startMs = this.nowMs()
    const rows = this.executor.next(rowsWanted)
    this.elapsedMs += this.nowMs() - startMs
    this.rowCount += rows?.selection.count ?? 0
    this.iterations++
    return rows
  }
}

/** Encodes output rows, whose columns are the plan's `outputOffsets`. @returns the bytes that it added to the response */
export type RowSink = (rows: Rows) => number

/** A checked and compiled plan, which runs once. */
export class Pipeline {
  readonly context: Context
  readonly outputTypes: readonly FieldType[]
  /** The scan's executor, followed by one for each step of the plan. */
  readonly executors: MeasuredExecutor[]
  readonly #memory: TaskMemory
  readonly #compiler: Compiler
  readonly #scan: ScanExecutor

  /** Reads no rows. @throws PlanError, MemoryLimitError */
  constructor(
    readonly plan: Plan,
    readonly environment: TaskEnvironment,
  ) {
    if (plan.steps.length > stepsMax)
      throw new PlanError(`a plan has ${plan.steps.length} steps, more than the limit of ${stepsMax}`)
    this.#memory = new TaskMemory(environment.memoryBytesMax, sizeOf(plan, environment))
    this.context = newContext(plan.session, environment, this.#memory)
    this.#compiler = new Compiler(this.context, signatures)
    this.#scan = new ScanExecutor(
      plan.scan.columns.map(({ type }) => type),
      this.#memory.batchRows,
    )
    this.executors = [new MeasuredExecutor(this.#scan, environment.nowMs)]
    for (const step of plan.steps)
      this.executors.push(new MeasuredExecutor(this.#build(step, this.executors.at(-1)!), environment.nowMs))
    const { schema } = this.executors.at(-1)!
    this.outputTypes = plan.outputOffsets.map(offset => {
      if (offset >= 0 && offset < schema.length) return schema[offset]!
      throw new PlanError(`output offset ${offset} is out of range: the plan produces ${schema.length} columns`)
    })
  }

  get isVolatile(): boolean {
    return this.#compiler.isVolatile
  }

  rangeCounts(): readonly number[] {
    return this.#scan.source?.rangeCounts() ?? []
  }

  /** @returns whether the result is complete. If not, it covers the rows that the source delivered. @throws SqlError */
  *run(sink: RowSink): Task<boolean> {
    const {
      plan: { scan, steps, outputOffsets },
      environment: { openSource, pagingSize },
    } = this
    const last = this.executors.at(-1)!
    // Whether the plan can be paged. Not if a step lies above an aggregation or a top-n, because it would treat partial results as final.
    const canPage = pagingSize > 0 && !steps.slice(0, -1).some(({ step }) => step === 'aggregation' || step === 'topN')
    this.#scan.source = openSource(scan, this.context)
    for (;;) {
      this.context.host.checkpoint()
      const rows = last.next(canPage ? Math.max(1, Math.min(batchRowsMax, pagingSize - last.rowCount)) : batchRowsMax)
      if (rows === undefined) return !this.#scan.wasInterrupted
      const { batch, selection } = rows
      const output = new PickedColumns(batch, outputOffsets)
      const responseBytes = selection.count === 0 ? 0 : sink({ batch: output, selection })
      this.#memory.startBatch()
      this.#memory.retain(responseBytes)
      if (canPage && (last.rowCount >= pagingSize || this.#memory.isLow)) this.#scan.endPage()
      yield
    }
  }

  #build(step: Step, input: Executor): Executor {
    const compiler = this.#compiler
    const { schema } = input
    const outputs = (expressions: readonly Expression[]) =>
      expressions.map(expression => compiler.compileOutput(expression, schema))
    switch (step.step) {
      case 'filter':
        return new FilterExecutor(
          input,
          step.conditions.map(condition => {
            const list = tupleListOf(condition, this.environment.limits.tuplesMin)
            return list === undefined
              ? compiler.compileCondition(condition, schema)
              : compileTupleList(list, schema, compiler)
          }),
        )
      case 'projection':
        return new ProjectionExecutor(input, outputs(step.expressions))
      case 'limit':
        if (step.partitionBy.length > 0)
          return new PartitionLimitExecutor(input, step.limit, new Runs(outputs(step.partitionBy)))
        return step.withTiesBy === undefined || step.withTiesBy.length === 0
          ? new LimitExecutor(input, step.limit)
          : new TiesLimitExecutor(input, step.limit, new Runs(outputs(step.withTiesBy)))
      case 'topN': {
        const sortKeys = outputs(step.orderBy.map(({ expression }) => expression)).map((operand, at) => ({
          operand,
          sign: step.orderBy[at]!.descending ? -1 : 1,
        }))
        const partitions = step.partitionBy.length === 0 ? undefined : new Runs(outputs(step.partitionBy))
        return new TopNExecutor(input, sortKeys, step.limit, partitions, this.#memory)
      }
      case 'aggregation': {
        const aggregates = step.aggregates.map(it => compileAggregate(it, schema, compiler))
        const aggregation = { aggregates, keys: outputs(step.groupBy), memory: this.#memory }
        return step.isInputGrouped && step.groupBy.length > 0
          ? new StreamAggregationExecutor(input, aggregation)
          : new HashAggregationExecutor(input, aggregation)
      }
    }
  }
}
