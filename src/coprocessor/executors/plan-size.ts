/** Each call and constant of a plan owns a vector with a slot for every row of a batch. A large plan therefore gets smaller batches. */
import { expressionDepthMax } from '../expr/compile.js'
import type { Expression } from '../plan/expression.js'
import type { Plan, Step } from '../plan/plan.js'
import type { TaskEnvironment } from '../plan/task.js'
import type { PlanSize } from './memory.js'
import { tupleListOf } from './tuple-list.js'

/** The bytes per row of a vector: a value, a null flag and a row number. */
const slotBytes = 11
/** The objects of one expression node, decoded and compiled, and those of its vector. */
const nodeBytes = 250
const vectorBytes = 500
/** The smallest batch. With fewer rows, the cost of a call would outweigh that of its rows many times. */
const batchRowsMin = 16

/** The expressions whose values a step keeps or returns. */
function outputsOf(step: Step): readonly Expression[] {
  switch (step.step) {
    case 'filter':
      return []
    case 'projection':
      return step.expressions
    case 'aggregation':
      return [...step.aggregates.map(({ argument }) => argument), ...step.groupBy]
    case 'topN':
      return [...step.orderBy.map(({ expression }) => expression), ...step.partitionBy]
    case 'limit':
      return [...step.partitionBy, ...(step.withTiesBy ?? [])]
  }
}

/** The vectors get a quarter of `memoryBytesMax`, if that suffices for the smallest batches. */
export function sizeOf({ steps, outputOffsets }: Plan, { memoryBytesMax, limits }: TaskEnvironment): PlanSize {
  let nodes = outputOffsets.length
  let vectors = 0
  const count = (expression: Expression, depth: number, isListed = false): void => {
    nodes++
    if (expression.node === 'column' || (isListed && expression.node === 'constant')) return
    vectors++
    // Stop at the depth limit, because the compiler refuses a deeper expression anyway.
    if (expression.node === 'constant' || depth > expressionDepthMax) return
    const isList = /^In(Int|Real|Decimal|String|Time|Duration)$/.test(expression.signature)
    for (const arg of expression.args) count(arg, depth + 1, isList)
  }
  for (const step of steps) {
    for (const output of outputsOf(step)) {
      vectors++
      count(output, 1)
    }
    for (const condition of step.step === 'filter' ? step.conditions : []) {
      const list = tupleListOf(condition, limits.tuplesMin)
      if (list === undefined) count(condition, 1)
      else nodes += 3 * list.tuples.length * list.columns.length
    }
  }
  const batchRows = Math.min(
    limits.batchRows,
    Math.max(batchRowsMin, Math.floor(memoryBytesMax / 4 / (vectors * slotBytes))),
  )
  return { batchRows, bytes: nodes * nodeBytes + vectors * (vectorBytes + batchRows * slotBytes) }
}
