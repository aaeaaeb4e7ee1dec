/**
 * Divides a query whose alternatives need different indexes, such as `sender = x or recipient = x`, into one query for each index.
 * A branch leaves out the rows that an earlier one returns, so their results need no search for duplicates.
 */
import { choosePath, type AccessPath, type PlannedStatement } from './access-path.js'
import { tableLimits } from './schema.js'
import type { Statement } from './statement.js'
import { callTerm, conjunctsOf, disjunctsOf, either, type Term } from './term.js'

/** It is true also where the condition is null. */
const isNotTrue = (term: Term): Term => callTerm('UnaryNotInt', 'boolean', [callTerm('IntIsTrue', 'boolean', [term])])

/** @returns undefined unless each alternative of a condition has a narrower path than the whole statement */
export function branchesOf({ statement, path }: PlannedStatement, hasOwnRows: boolean): PlannedStatement[] | undefined {
  if (statement.indexName !== undefined || path.isUnique) return undefined
  const { alternativesMax, expressionDepthMax } = tableLimits
  let alternativesLeft: number = alternativesMax
  for (const condition of statement.conditions) {
    const alternatives = disjunctsOf(condition)
    if (alternatives.length === 1 || alternatives.length > alternativesLeft) continue
    // The branches nest the alternatives anew.
    if (condition.depth + alternativesMax > expressionDepthMax) continue
    alternativesLeft -= alternatives.length
    const withOnly = (alternative: Term): Statement => ({
      ...statement,
      conditions: statement.conditions.flatMap(other => (other === condition ? conjunctsOf(alternative) : other)),
    })
    const byIndex = groupedByIndex(alternatives, path, alternative => choosePath(withOnly(alternative), hasOwnRows))
    if (byIndex === undefined) continue
    const groups = [...byIndex.values()]
    return Array.from(byIndex, ([indexName, group], at) => {
      const implicit = [...statement.implicit, ...groups.slice(0, at).map(isNotTrue)]
      const branch = { ...withOnly(group), implicit, indexName }
      return { statement: branch, path: choosePath(branch, hasOwnRows) }
    })
  }
  return undefined
}

function groupedByIndex(
  alternatives: readonly Term[],
  whole: AccessPath,
  pathOf: (alternative: Term) => AccessPath,
): Map<string, Term> | undefined {
  const groups = new Map<string, Term>()
  for (const alternative of alternatives) {
    const { order, narrowing } = pathOf(alternative)
    if (Math.floor(narrowing) <= whole.narrowing) return undefined
    const known = groups.get(order.name)
    groups.set(order.name, known === undefined ? alternative : either(known, alternative))
  }
  return groups.size > 1 ? groups : undefined
}
