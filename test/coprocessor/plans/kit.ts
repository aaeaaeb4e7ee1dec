// Builds tipb requests, runs them over rows in memory, and reads the responses.
import { randomBytes } from 'node:crypto'
import { vectorOf } from '../../../src/coprocessor/executors/held-values.js'
import type { Expression } from '../../../src/coprocessor/plan/expression.js'
import type { Step } from '../../../src/coprocessor/plan/plan.js'
import type { RowSource } from '../../../src/coprocessor/plan/scan.js'
import { knobValues } from '../../../src/common/knobs.js'
import { taskKnobs, type Task, type TaskEnvironment, type TaskResult } from '../../../src/coprocessor/plan/task.js'
import { ExecType, bodyFields } from '../../../src/coprocessor/tipb/executors.js'
import { ExprType, aggregateNames } from '../../../src/coprocessor/tipb/expressions.js'
import { MessageReader } from '../../../src/coprocessor/tipb/message-reader.js'
import { MessageWriter } from '../../../src/coprocessor/tipb/message-writer.js'
import { runRequest } from '../../../src/coprocessor/tipb/request.js'
import { signatureNames } from '../../../src/coprocessor/tipb/signature-names.js'
import { selectSession } from '../../../src/coprocessor/types/context.js'
import type { FieldType } from '../../../src/coprocessor/types/field-type.js'
import type { Value } from '../../../src/coprocessor/types/values.js'
import { testHost, types } from '../evaluate.js'

export type Row = readonly (Value | null)[]

/** Delivers at most `batchRows` rows at a time. Like the scan, it uses a `Float64Array` for a column that has only numbers. */
export class ArraySource implements RowSource {
  position = 0
  isOpened = false

  constructor(
    readonly rows: readonly Row[],
    readonly batchRows = 1024,
  ) {}

  next(rowsMax: number): ReturnType<RowSource['next']> {
    const rows = this.rows.slice(this.position, this.position + Math.min(rowsMax, this.batchRows))
    this.position += rows.length
    return rows.length === 0
      ? undefined
      : {
          count: rows.length,
          column: offset => {
            const vector = vectorOf(rows.length, row => rows[row]![offset])
            const hasOnlyNumbers = rows.every(row => typeof (row[offset] ?? 0) === 'number')
            // What lies under a null flag must not matter.
            return hasOnlyNumbers
              ? { ...vector, values: Float64Array.from(rows, (row, at) => (row[offset] as number | null) ?? at) }
              : vector
          },
        }
  }

  rangeCounts(): number[] {
    return [this.position]
  }
}

export const environmentOf = (source: ArraySource, rest: Partial<TaskEnvironment> = {}): TaskEnvironment => ({
  openSource: () => Object.assign(source, { isOpened: true }),
  host: { ...testHost, randomBytes },
  limits: knobValues(taskKnobs, undefined),
  nowMs: () => 0,
  memoryBytesMax: 256 << 20,
  pagingSize: 0,
  ...rest,
})

export function finish<T>(task: Task<T>): T {
  for (;;) {
    const step = task.next()
    if (step.done === true) return step.value
  }
}

export const run = (
  type: number,
  request: Uint8Array,
  source: ArraySource,
  rest?: Partial<TaskEnvironment>,
): TaskResult => finish(runRequest(type, request, environmentOf(source, rest)))

const twosComplement = (value: number): bigint => BigInt.asUintN(64, BigInt(value))
const keyOf = <T>(map: ReadonlyMap<number, T>, value: T): number =>
  [...map].find(([, it]) => it === value)?.[0] ?? 99_999
const comparableInt = (value: number): Buffer =>
  Buffer.from((BigInt(value) + (1n << 63n)).toString(16).padStart(16, '0'), 'hex')

function writeType(
  out: MessageWriter,
  type: FieldType,
  [flags, length, decimals, collation]: readonly number[] = [2, 3, 4, 5],
): void {
  out.int(flags!, type.flags).int(length!, twosComplement(type.length)).int(decimals!, twosComplement(type.decimals))
  out.int(collation!, twosComplement(type.collation))
  for (const member of type.members) out.bytes(7, member)
}

export function writeColumns(out: MessageWriter, field: number, types: readonly FieldType[]): void {
  types.forEach((type, at) =>
    out.message(field, () => writeType(out.int(1, at + 1).int(2, type.type), type, [6, 4, 5, 3])),
  )
}

/** A constant must be a signed integer, a string or NULL. */
export function writeExpression(out: MessageWriter, field: number, expression: Expression): void {
  out.message(field, () => {
    if (expression.node === 'call') {
      out.int(1, ExprType.call).int(4, keyOf(signatureNames, expression.signature))
      for (const arg of expression.args) writeExpression(out, 3, arg)
    } else if (expression.node === 'column') out.int(1, ExprType.column).bytes(2, comparableInt(expression.offset))
    else if (typeof expression.value === 'string') out.int(1, ExprType.string).bytes(2, expression.value)
    else if (expression.value !== null) out.int(1, ExprType.int64).bytes(2, comparableInt(expression.value as number))
    out.message(5, () => writeType(out.int(1, expression.type.type), expression.type))
  })
}

function writeStep(out: MessageWriter, step: Step): void {
  const type =
    step.step === 'filter'
      ? ExecType.selection
      : step.step === 'aggregation' && step.isInputGrouped
        ? ExecType.streamAgg
        : ExecType[step.step]
  const writeAll = (expressions: readonly Expression[]): void => expressions.forEach(it => writeExpression(out, 1, it))
  out.int(1, type).message(bodyFields[type]!, () => {
    if (step.step === 'filter') return writeAll(step.conditions)
    if (step.step === 'projection') return writeAll(step.expressions)
    if (step.step === 'aggregation') {
      for (const { name, argument, type: result } of step.aggregates) {
        out.message(2, () => {
          writeExpression(out.int(1, keyOf(aggregateNames, name)), 3, argument)
          out.message(5, () => writeType(out.int(1, result.type), result))
        })
      }
      return writeAll(step.groupBy)
    }
    out.int(step.step === 'topN' ? 2 : 1, step.limit)
    for (const it of step.partitionBy) out.message(step.step === 'topN' ? 4 : 3, () => writeExpression(out, 1, it))
    for (const it of step.step === 'limit' ? (step.withTiesBy ?? []) : []) writeExpression(out, 4, it)
    for (const it of step.step === 'topN' ? step.orderBy : [])
      out.message(1, () => writeExpression(out.int(2, +it.descending), 1, it.expression))
  })
}

/** The result is open, so that a test can add fields. */
export function dagRequest(
  types: readonly FieldType[],
  steps: readonly Step[],
  outputOffsets: readonly number[],
): MessageWriter {
  const out = new MessageWriter()
  out.message(2, () => out.int(1, ExecType.tableScan).message(2, () => writeColumns(out, 2, types)))
  for (const step of steps) out.message(2, () => writeStep(out, step))
  return out.int(4, selectSession.flags).ints(5, outputOffsets)
}

/** Reads fields of a response by number. */
export class Fields {
  constructor(readonly data: Uint8Array) {}

  #all<T>(field: number, read: (message: MessageReader) => T): T[] {
    const values: T[] = []
    for (const message = MessageReader.of(this.data); message.next();)
      if (message.field === field) values.push(read(message))
    return values
  }

  ints(field: number): number[] {
    return this.#all(field, message => message.uint64())
  }
  int(field: number): number | undefined {
    return this.ints(field)[0]
  }
  bytes(field: number): Buffer[] {
    return this.#all(field, message => Buffer.from(message.bytes(), 'latin1'))
  }
  messages(field: number): Fields[] {
    return this.bytes(field).map(bytes => new Fields(bytes))
  }
  message(field: number): Fields {
    return this.messages(field)[0]!
  }
}

/** Builds the bytes from the inside out, because a writer would overflow its own stack. */
export function nestedRequest(depth: number): Uint8Array {
  const wrap = (field: number, bytes: Uint8Array): Uint8Array => new MessageWriter().bytes(field, bytes).finish()
  let expression: Uint8Array = new Uint8Array(0)
  for (let level = 0; level < depth; level++) expression = wrap(3, expression)
  return dagRequest([types.int], [], [0])
    .message(2, executor => executor.int(1, 2).bytes(4, wrap(1, expression)))
    .finish()
}
