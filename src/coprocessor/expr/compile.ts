import type { CallExpression, ColumnExpression, ConstantExpression, Expression } from '../plan/expression.js'
import type { Context } from '../types/context.js'
import { PlanError } from '../types/errors.js'
import { MysqlType, fieldType, isHybrid, kindOf, type FieldType, type Kind } from '../types/field-type.js'
import { hybridText } from '../types/hybrid.js'
import { truthOf } from '../types/truth.js'
import type { Int } from '../types/values.js'
import { strict, type Operand, type Signature } from './signature.js'
import { batchRowsMax, newVector, setValue, valueAt, type Vector } from './vector.js'

/** Compiling and evaluating recurse, so depth is limited. TiKV has the same limit. */
export const expressionDepthMax = 1_000
const callsPerCheckpoint = 1_024

/** Checks the expressions of one plan and binds them to functions, before any row is read. */
export class Compiler {
  /** Whether an expression depends on the clock or on randomness. */
  isVolatile = false
  #calls = 0

  constructor(
    readonly context: Context,
    readonly signatures: ReadonlyMap<string, Signature>,
  ) {}

  /**
   * @param schema  the types of the input columns
   * @param wanted  the kind that the consumer needs; an ENUM, SET or BIT is converted to it
   * @throws PlanError
   */
  compile(expression: Expression, schema: readonly FieldType[], wanted: Kind | 'any' = 'any', depth = 1): Operand {
    if (depth > expressionDepthMax)
      throw new PlanError(`an expression is nested more than ${expressionDepthMax} levels deep`)
    const operand =
      expression.node === 'call'
        ? this.#call(expression, schema, depth)
        : expression.node === 'column'
          ? column(expression, schema)
          : constant(expression, wanted, this.context)
    if (wanted === 'any' || operand.kind === wanted) return operand
    const stored = expression.node === 'column' ? schema[expression.offset]! : expression.type
    if (wanted === 'string' && operand.kind === 'int' && isHybrid(stored)) {
      return hybridAsString(operand as Operand<Int>, stored, this.context)
    }
    throw new PlanError(`an expression of kind ${operand.kind} stands where ${wanted} is required`)
  }

  /** An expression whose values leave the executor, so its type must describe them. */
  compileOutput(expression: Expression, schema: readonly FieldType[]): Operand {
    const type = expression.node === 'column' ? (schema[expression.offset] ?? expression.type) : expression.type
    const { kind, evaluate, offset, constant } = this.compile(expression, schema, kindOf(type))
    return { type, kind, evaluate, offset, constant }
  }

  /** An integer or a real that is zero where the condition is false. */
  compileCondition(expression: Expression, schema: readonly FieldType[]): Operand {
    const operand = this.compile(expression, schema)
    if (operand.kind === 'int' || operand.kind === 'real') return operand
    const isTrue = truthOf(this.context, operand.kind)
    return this.#bind(
      strict([operand.kind], 'int', () => value => +isTrue(value)),
      [operand],
      fieldType(MysqlType.longLong),
      false,
    )
  }

  /** Converts an operand to the kind of a type, for the aggregates whose argument TiDB sends without a cast. */
  cast(operand: Operand, type: FieldType): Operand {
    const kind = kindOf(type)
    if (operand.kind === kind) return operand
    const signature = this.signatures.get(`Cast${capitalized(operand.kind)}As${capitalized(kind)}`)
    if (signature === undefined) throw new PlanError(`a value of kind ${operand.kind} cannot be converted to ${kind}`)
    return this.#bind(signature, [operand], type, false)
  }

  #bind(signature: Signature, args: readonly Operand[], type: FieldType, inUnion: boolean): Operand {
    return { type, kind: signature.result, evaluate: signature.bind({ context: this.context, type, args, inUnion }) }
  }

  #call(
    { signature: name, args, type, inUnion = false }: CallExpression,
    schema: readonly FieldType[],
    depth: number,
  ): Operand {
    const signature = this.signatures.get(name)
    if (signature === undefined) throw new PlanError(`the function ${name} is not supported`)
    if (++this.#calls % callsPerCheckpoint === 0) this.context.host.checkpoint()
    const kinds = signature.kindsFor(args.length)
    if (kinds === undefined) throw new PlanError(`the function ${name} does not take ${args.length} arguments`)
    this.isVolatile ||= signature.isVolatile === true
    const operands = args.map((arg, at) => this.compile(arg, schema, kinds[at], depth + 1))
    return this.#bind(signature, operands, type, inUnion)
  }
}

const capitalized = (word: string): string => word[0]!.toUpperCase() + word.slice(1)

function column({ offset, type }: ColumnExpression, schema: readonly FieldType[]): Operand {
  const stored = schema[offset]
  if (stored === undefined)
    throw new PlanError(`column offset ${offset} is out of range: the input has ${schema.length} columns`)
  return { type, kind: kindOf(stored), offset, evaluate: (batch, selection) => batch.column(offset, selection) }
}

const noneNull = new Uint8Array(batchRowsMax)
const allNull = new Uint8Array(batchRowsMax).fill(1)

function constant({ type, kind, value }: ConstantExpression, wanted: Kind | 'any', { batchRows }: Context): Operand {
  // The vector is made on first use, because a long IN list reads its constants without evaluating them.
  let vector: Vector<unknown> | undefined
  const fill = (): Vector<unknown> => {
    const values =
      typeof value === 'number' ? new Float64Array(batchRows).fill(value) : new Array<unknown>(batchRows).fill(value)
    return { values, nulls: value === null ? allNull : noneNull }
  }
  return {
    type,
    kind: value === null && wanted !== 'any' ? wanted : kind,
    constant: { value },
    evaluate: () => (vector ??= fill()),
  }
}

function hybridAsString(input: Operand<Int>, stored: FieldType, context: Context): Operand {
  const textOf = (value: Int | null): string | null => (value === null ? null : hybridText(value, stored))
  if (input.constant !== undefined) {
    return constant(
      { node: 'constant', type: input.type, kind: 'string', value: textOf(input.constant.value) },
      'string',
      context,
    )
  }
  context.host.allocate(9 * context.batchRows)
  const out = newVector<string>(context.batchRows)
  return {
    type: input.type,
    kind: 'string',
    evaluate: (batch, selection) => {
      const numbers = input.evaluate(batch, selection)
      for (let at = 0; at < selection.count; at++)
        setValue(out, selection.rows[at]!, textOf(valueAt(numbers, selection.rows[at]!)))
      return out
    },
  }
}
