/** `table get`, `scan`, `set` and `delete`. */
import type { Command } from 'commander'
import { valuesText } from '../../client/table/errors.js'
import type { ExpiredOption } from '../../client/table/expiry.js'
import type { Condition, Expr } from '../../client/table/expressions.js'
import type { Query } from '../../client/table/query.js'
import type { Column } from '../../client/table/schema.js'
import { TextFormError, textOf } from '../../client/table/text-forms.js'
import { describe, type Value } from '../../client/table/values.js'
import { exitCodes, usageError } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { printJson, printJsonList, printLine, printNote, printTable, printTablePages } from '../output.js'
import { namesOf, rowJson, type AnyTable, type Row, type Shape } from './shape.js'
import { Spellings, type SpellingOptions } from './spellings.js'
import {
  listOption,
  onTable,
  repeated,
  rowsText,
  withExpiredFlag,
  withSpellings,
  type TableOptions,
} from './table-options.js'

type RowOptions = TableOptions & SpellingOptions & ExpiredOption
interface ScanOptions extends RowOptions {
  readonly where?: readonly string[]
  readonly columns?: readonly string[]
  readonly orderBy?: readonly string[]
  readonly reverse?: true
  readonly limit: number
}

export function addRowCommands(table: Command): void {
  const commands = [
    table.command('get <table> <key...>').description('print the row with a primary key, such as id=7').action(get),
    table
      .command('scan <table>')
      .description('list rows, by default in the order of the primary key')
      .option('--where <condition>', "such as 'price>=10', 'name=ada' or 'note is null'; may be repeated", repeated)
      .option('--columns <names>', 'print only these columns, separated by commas', listOption)
      .option('--order-by <names>', 'sort by these columns, separated by commas', listOption)
      .option('--reverse', 'sort in descending order')
      .option('--limit <rows>', 'maximum number of rows', integerOption(1, 1e9), 100)
      .action(scan),
    table
      .command('set <table> <values...>')
      .description('change columns of a row, or insert it: id=7 price=12.5')
      .option('--null <column>', 'set this column to null; may be repeated', repeated)
      .action(set),
    table
      .command('delete <table> <key...>')
      .alias('del')
      .description('delete the row with a primary key')
      .action(remove),
  ]
  for (const command of commands) withSpellings(command)
  for (const command of commands.slice(0, 2)) withExpiredFlag(command)
}

/** A value for people. Text is in JSON's quotes if it could be mistaken for null or for the layout. */
function shown({ name, type }: Column, row: Row): string {
  const value = row[name] ?? null
  if (value === null) return 'NULL'
  const text = textOf(type, value)
  return type === 'text' && /^$|^NULL$|^["\s]|\s$| {2}|\p{Cc}/u.test(text) ? JSON.stringify(text) : text
}

function mustColumn(shape: Shape, name: string): Column {
  const column = shape.find(name)
  if (column === undefined) throw usageError(shape.noColumnText(name))
  return column
}

/** Splits an argument after its column's name, which may itself contain the operator. @param operator  matches at the start */
function split(shape: Shape, text: string, operator: RegExp, example: string): [Column, string, string] {
  for (const column of shape.columns.toSorted((left, right) => right.name.length - left.name.length)) {
    const found = text.startsWith(column.name) ? operator.exec(text.slice(column.name.length))?.[0] : undefined
    if (found !== undefined) return [column, found.trim().toLowerCase(), text.slice(column.name.length + found.length)]
  }
  const name = /^[^=<>!]+(?=[=<>!])/.exec(text)?.[0].trim()
  if (name !== undefined) mustColumn(shape, name)
  throw usageError(`${describe(text)} is not of the form ${example}`)
}

function valueOf({ name, type }: Column, text: string, options: SpellingOptions): Value {
  try {
    return new Spellings(options).ofText(type, text)
  } catch (error) {
    throw error instanceof TextFormError ? usageError(`column ${name}: ${error.message}`) : error
  }
}

/** Reads `column=value` arguments, which must include the primary key. */
function assigned(
  shape: Shape,
  words: readonly string[],
  options: SpellingOptions,
  nulls: readonly string[] = [],
): Row {
  const row: Row = {}
  const assign = ({ name }: Column, value: Value): void => {
    if (Object.hasOwn(row, name)) throw usageError(`column ${name} is given twice`)
    row[name] = value
  }
  for (const word of words) {
    const [column, , text] = split(shape, word, /^=/, `${shape.primaryKey[0]!.name}=VALUE`)
    assign(column, valueOf(column, text, options))
  }
  for (const name of nulls) assign(mustColumn(shape, name), null)
  const missing = shape.primaryKey.find(({ name }) => !Object.hasOwn(row, name))
  if (missing !== undefined) throw usageError(`the primary key is incomplete: add ${missing.name}=VALUE`)
  return row
}

function keyOf(shape: Shape, words: readonly string[], options: SpellingOptions): Row {
  const key = assigned(shape, words, options)
  const other = Object.keys(key).find(name => !namesOf(shape.primaryKey).includes(name))
  if (other !== undefined)
    throw usageError(`column ${other} is not in the primary key: find rows by it with karst table scan --where`)
  return key
}

function notFound(shape: Shape, key: Row, { json }: TableOptions): void {
  process.exitCode = exitCodes.failed
  if (json) printJson({ found: false, key: rowJson(shape.primaryKey, key) })
  else printNote(`table ${shape.name} has no row with ${valuesText(key)}`)
}

const get = (name: string, words: readonly string[], options: RowOptions): Promise<void> =>
  onTable(name, options, async (table, shape, client) => {
    const key = keyOf(shape, words, options)
    const row = await table.get(client.snapshot(), key, { withExpired: options.withExpired === true })
    if (row === undefined) return notFound(shape, key, options)
    if (options.json) return printJson({ found: true, row: rowJson(shape.columns, row) })
    const lines = shape.columns.map(column => [column.name, shown(column, row)])
    printTable([], lines)
  })

const set = (name: string, words: readonly string[], options: RowOptions & { null?: string[] }): Promise<void> =>
  onTable(name, options, async (table, shape, client) => {
    const values = assigned(shape, words, options, options.null)
    const key = shape.keyOf(values)
    const { row, inserted } = await client.transact(async txn => {
      const updated = await table.update(txn, key, values)
      if (updated !== undefined) return { row: updated, inserted: false }
      const missing = shape.columns.filter(column => !column.isNullable && !Object.hasOwn(values, column.name))
      if (missing.length > 0) {
        const needed = namesOf(missing).join(', ')
        throw usageError(`table ${name} has no row with ${valuesText(key)}, and a new one also needs ${needed}`)
      }
      await table.insert(txn, values)
      return { row: (await table.get(txn, key, { withExpired: true }))!, inserted: true }
    })
    if (options.json) printJson({ ok: true, inserted, row: rowJson(shape.columns, row) })
    else printLine(inserted ? 'inserted' : 'updated')
  })

const remove = (name: string, words: readonly string[], options: RowOptions): Promise<void> =>
  onTable(name, options, async (table, shape, client) => {
    const key = keyOf(shape, words, options)
    if (!(await client.transact(txn => table.delete(txn, key)))) notFound(shape, key, options)
    else if (options.json) printJson({ ok: true, found: true })
    else printLine('deleted')
  })

const comparisons = { '=': 'eq', '!=': 'ne', '<>': 'ne', '<': 'lt', '<=': 'lte', '>': 'gt', '>=': 'gte' } as const
/** The spaces after an operator belong to the value, unless there is one before it too. */
const conditionOperator = /^(?:[<>!]=|<>|[=<>])|^ +(?:[<>!]=|<>|[=<>]) *|^ +is (?:not )?null *$/i

function queryOf(table: AnyTable, shape: Shape, options: ScanOptions): Query<Row> {
  let query = table.query()
  for (const condition of options.where ?? []) {
    const [column, operator, text] = split(shape, condition, conditionOperator, 'COLUMN=VALUE or COLUMN is null')
    const build = (field: Expr<string>): Condition => {
      if (operator === 'is null') return field.isNull()
      if (operator === 'is not null') return field.isNotNull()
      // The column's type is only known at run time, where the query checks it.
      return field[comparisons[operator as keyof typeof comparisons]](valueOf(column, text, options) as string)
    }
    query = query.where(row => build(row[column.name] as Expr<string>))
  }
  const order = options.orderBy?.map(one => mustColumn(shape, one)) ?? shape.primaryKey
  return order.reduce((sorted, { name }) => sorted.orderBy(name, options.reverse ? 'desc' : 'asc'), query)
}

const scan = (name: string, options: ScanOptions): Promise<void> =>
  onTable(name, options, async (table, shape) => {
    const { limit, json } = options
    const columns = options.columns?.map(one => mustColumn(shape, one)) ?? shape.columns
    const query = queryOf(table, shape, options).select(...namesOf(columns))
    let found = 0
    async function* pages(): AsyncGenerator<Row[]> {
      // One row beyond the limit shows whether there are more.
      for await (const page of query.limit(limit + 1).pages({ withExpired: options.withExpired === true })) {
        yield page.slice(0, limit - found)
        found += page.length
      }
    }
    if (json) {
      const rest = (): object => ({ count: Math.min(found, limit), more: found > limit })
      return await printJsonList('rows', pages(), row => rowJson(columns, row), rest)
    }
    await printTablePages(namesOf(columns), pages(), row => columns.map(column => shown(column, row)))
    if (found > limit) printNote(`${rowsText(limit)} shown, there are more: raise --limit to see them`)
    if (found === 0) printNote(`table ${name} has no ${options.where === undefined ? '' : 'matching '}rows`)
  })
