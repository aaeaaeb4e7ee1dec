/** Reads one page of a query: the rows that follow a cursor's position, in an order without ties. */
import { checkOptions, checkSignal } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import { optionNames } from '../warnings.js'
import { choosePath } from './access-path.js'
import { execute, queryFields, type QueryOptions } from './execution.js'
import { Cursors, spelled } from './page-cursor.js'
import { tableLimits, type Column } from './schema.js'
import type { SortKey, Statement } from './statement.js'
import {
  both,
  columnsIn,
  columnTerm,
  constantTerm,
  either,
  isNotNullTerm,
  isNullTerm,
  typedCall,
  type Term,
} from './term.js'
import { describe, toCell, whole, type Cell, type Value } from './values.js'

export interface PageOptions extends QueryOptions {
  /** The `next` of the previous page. Without it, or with null, you get the first page. */
  readonly after?: string | null | undefined
}

export interface Page<Row> {
  readonly rows: Row[]
  /** The cursor of the following page, which can go into a URL as it is. Undefined on the last page. */
  readonly next: string | undefined
}

type NamedRow = Record<string, Value>

const pageNames = optionNames<PageOptions>('page', { ...queryFields, after: true })

interface PageRules {
  /** Gets each row of the page, and returns true to end the page with it. */
  readonly fills?: (row: NamedRow) => boolean
  /** The cursor's recipient may read every column anyway. */
  readonly mayDiscloseKey?: boolean
}

export async function readPage(
  given: Statement,
  access: ReadAccess,
  size: number,
  pageOptions: PageOptions = {},
  { fills, mayDiscloseKey = false }: PageRules = {},
): Promise<Page<NamedRow>> {
  whole('the size of a page', size, tableLimits.pageRowsMax)
  checkOptions(pageOptions)
  const { after = null, ...options } = access.warnings.knownOptions(pageNames, pageOptions)
  checkSignal(options.signal)
  if (after !== null && typeof after !== 'string')
    throw new InvalidArgumentError(`after must be the next of an earlier page, not ${describe(after)}`)
  const orderBy = orderWithoutTies({ ...given, layout: await given.versions.forReads(access, options) })
  if (!mayDiscloseKey) checkDisclosure(given, orderBy)
  const cursors = new Cursors({ ...given, orderBy }, access.keyspace)
  const names = [...given.fields.keys()]
  const keyNames = orderBy.map((_, at) => unusedName(`sort key ${at + 1}`, given))
  const statement: Statement = {
    ...given,
    fields: new Map([...given.fields, ...orderBy.map(({ term }, at) => [keyNames[at]!, term] as const)]),
    implicit: after === null ? given.implicit : [...given.implicit, following(orderBy, cursors.decode(after))],
    orderBy,
    // One more row shows whether a page follows.
    limit: size + 1,
    hidesResults: true,
  }
  const keysOf = (row: NamedRow): Cell[] =>
    keyNames.map((name, at) => (row[name] === null ? null : toCell(orderBy[at]!.term.type, row[name], name)))
  const rows: NamedRow[] = []
  let last: NamedRow | undefined
  for await (const batch of execute(statement, () => access, options)) {
    for (const found of batch) {
      if (last !== undefined) return { rows, next: cursors.encode(keysOf(last)) }
      const row = Object.fromEntries(names.map(name => [name, found[name] as Value]))
      rows.push(row)
      if (fills?.(row) === true || rows.length === size) last = found
    }
  }
  return { rows, next: undefined }
}

const unusedName = (name: string, statement: Statement): string =>
  statement.fields.has(name) ? unusedName(`${name}'`, statement) : name

const has = (terms: readonly Term[], column: Column): boolean =>
  terms.some(term => term.kind === 'column' && term.column === column)

/** A cursor is not encrypted, and a sort key can be a secret, such as a session's token. @throws InvalidArgumentError */
function checkDisclosure({ fields }: Statement, orderBy: readonly SortKey[]): void {
  const textOf = (term: Term): string => JSON.stringify(spelled(term))
  const selected = new Set(fields.values().map(textOf))
  const hiddenIn = (term: Term): Column[] => {
    if (selected.has(textOf(term))) return []
    return term.kind === 'call' ? term.args.flatMap(hiddenIn) : columnsIn(term)
  }
  const [hidden] = orderBy.flatMap(({ term }) => hiddenIn(term))
  if (hidden === undefined) return
  throw new InvalidArgumentError(
    `the cursor of a page would disclose ${hidden.name}, which orders the rows but is not selected: ` +
      'select it, if the recipient of the cursor may see it',
  )
}

/**
 * Appends the remaining columns of the index that delivers the order, so that it still does. The primary key breaks the ties instead
 * if there is no such index, or if the cursor would then disclose a column that the query does not return.
 */
function orderWithoutTies(statement: Statement): SortKey[] {
  const { layout, fields, orderBy } = statement
  const { direction, sequence, fixed } = choosePath({ ...statement, limit: 1 }, false)
  const sortTerms = orderBy.map(({ term }) => term)
  const missing = (columns: readonly Column[]): Column[] =>
    columns.filter(column => !fixed.has(column) && !has(sortTerms, column))
  const mayShow = (column: Column): boolean => layout.primaryKey.includes(column) || has([...fields.values()], column)
  const followsKey = (direction !== undefined || orderBy.length === 0) && missing(sequence).every(mayShow)
  const descending = followsKey ? direction === 'desc' : orderBy.at(-1)?.descending === true
  const ties = missing(followsKey ? sequence : layout.primaryKey)
  return [...orderBy, ...ties.map(column => ({ term: columnTerm(column), descending }))]
}

const never = constantTerm('boolean', 0)

/** The condition for the rows after a position: `a > x or (a = x and (b > y or …))`, where null is smallest. */
function following(orderBy: readonly SortKey[], cells: readonly Cell[]): Term {
  return orderBy.reduceRight((rest, { term, descending }, at) => {
    const cell = cells[at]!
    if (cell === null) return either(descending ? never : isNotNullTerm(term), both(isNullTerm(term), rest))
    const compared = (operator: string): Term => typedCall(operator, 'boolean', [term, constantTerm(term.type, cell)])
    const beyond = descending ? either(compared('LT'), isNullTerm(term)) : compared('GT')
    return either(beyond, both(compared('EQ'), rest))
  }, never)
}
