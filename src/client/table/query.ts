/** The query builder. Each method returns a new query, so a query can be extended and run many times. */
import { checkOptions } from '../arguments.js'
import { inCaller } from '../caller-stack.js'
import { InvalidArgumentError } from '../errors.js'
import { hasSurplus, limitArguments } from '../surplus-arguments.js'
import type { ReadAccess } from '../txn/snapshot-reads.js'
import type { Transaction } from '../txn/transaction.js'
import { optionNames } from '../warnings.js'
import { choosePath, usableOrders } from './access-path.js'
import { branchesOf } from './branches.js'
import type { BuiltConditions } from './built-conditions.js'
import { execute, executeRows, type QueryOptions } from './execution.js'
import { Aggregate, count, Expr, termOf, type Condition, type Fields } from './expressions.js'
import { extremesOf } from './extremes.js'
import { withoutDueRows } from './live-rows.js'
import { checkLocking, type ForUpdateOptions } from './locked-rows.js'
import { readPage, type Page, type PageOptions } from './page.js'
import type { Flat } from './schema.js'
import type { Statement } from './statement.js'
import { checkType, columnTerm, comparable, conjunctsOf, type Term } from './term.js'
import { describe, isRecord } from './values.js'
import type { TableVersions } from './versions.js'

export type Direction = 'asc' | 'desc'
type Computed<Shape> = {
  -readonly [Name in keyof Shape]: Shape[Name] extends Expr<infer T> | Aggregate<infer T> ? T : never
} & unknown
type Picked<Row, Name extends keyof Row> = { [Each in Name]: Row[Each] } & unknown
type Aggregates = Readonly<Record<string, Aggregate<unknown>>>

const forUpdateNames = optionNames<ForUpdateOptions>('forUpdate', { skipLocked: true, waitMs: true })

/** How a query finds its rows. */
export interface QueryExplanation {
  /** The index that is scanned, or `primary`. If alternatives use several, their names joined by ` or `. */
  readonly index: string
  /** The index does not hold all columns that the query needs, so each entry's row is read too. */
  readonly looksUpRows: boolean
  /** The number of key ranges. */
  readonly ranges: number
  /** The condition does not narrow the scan. */
  readonly isFullScan: boolean
  /** The scan delivers the requested order, so rows stream without a sort. */
  readonly isOrdered: boolean
}

/** The rows of a query. Nothing is read until you iterate, and leaving the loop cancels the rest. */
export class QueryRows<Row> implements AsyncIterable<Row> {
  constructor(
    protected readonly statement: Statement,
    protected readonly access: () => ReadAccess,
  ) {}

  /** Yields the rows in arrays, which is the fastest way to read many. No page is empty. */
  pages(options?: QueryOptions): AsyncGenerator<Row[], void, undefined> {
    return execute(this.statement, this.access, options) as AsyncGenerator<Row[], void, undefined>
  }

  /** Iterates over the rows with `for await`, with options. */
  rows(options?: QueryOptions): AsyncGenerator<Row, void, undefined> {
    return executeRows(this.statement, this.access, options) as AsyncGenerator<Row, void, undefined>
  }

  [Symbol.asyncIterator](): AsyncGenerator<Row, void, undefined> {
    return this.rows()
  }

  /** Returns all rows in one array. Set a limit unless you know that they are few. */
  async toArray(options?: QueryOptions): Promise<Row[]> {
    const rows: Row[] = []
    for await (const page of this.pages(options)) for (const row of page) rows.push(row)
    return rows
  }

  /** @returns undefined if there is no row */
  async first(options?: QueryOptions): Promise<Row | undefined> {
    return (await this.limit(1).toArray(options))[0]
  }

  /** Keeps the first rows. */
  limit(rows: number): QueryRows<Row> {
    if (!Number.isSafeInteger(rows) || rows < 0)
      throw new InvalidArgumentError(`limit must be a whole number, not ${describe(rows)}`)
    return new QueryRows({ ...this.statement, limit: Math.min(rows, this.statement.limit) }, this.access)
  }

  /**
   * Protects each row as `getForUpdate` does. A pessimistic transaction gets the rows' latest values, and only rows that still satisfy
   * the conditions. With `skipLocked`, concurrent transactions get different rows, as the workers of a queue need.
   * It locks no gaps, so other transactions can still insert matching rows.
   */
  forUpdate(options: ForUpdateOptions = {}): QueryRows<Row> {
    const { txn, aggregation } = this.statement
    if (txn === undefined) throw new InvalidArgumentError('forUpdate needs a transaction: start with table.query(txn)')
    if (aggregation !== undefined) throw new InvalidArgumentError('forUpdate locks rows, so it cannot follow aggregate')
    checkOptions(options)
    const access = this.access()
    access.warnings.checkOptions(forUpdateNames, options)
    checkLocking(options, access)
    const { skipLocked, waitMs } = options
    return new QueryRows({ ...this.statement, locking: { txn, skipLocked, waitMs } }, this.access)
  }

  /** It reads nothing. For an alterable table it assumes the indexes that the `Table` has last seen. */
  explain(): QueryExplanation {
    const statement = withoutDueRows(
      { ...this.statement, layout: this.statement.versions.latest },
      Number.MIN_SAFE_INTEGER,
    )
    const whole = { statement, path: choosePath(statement, false) }
    const planned = extremesOf(whole, false)?.[0] ?? whole
    const paths = (branchesOf(planned, false) ?? [planned]).map(({ path }) => path)
    return {
      index: paths.map(({ order }) => order.name).join(' or '),
      looksUpRows: paths.some(({ looksUpRows }) => looksUpRows),
      ranges: paths.reduce((sum, { ranges }) => sum + ranges.length, 0),
      isFullScan: paths.some(({ narrowing }) => narrowing < 1),
      isOrdered:
        paths.every(({ direction }) => direction !== undefined) &&
        (paths.length === 1 || planned.statement.limit < Infinity),
    }
  }
}

/** One row per group. */
export class AggregateQuery<Row> extends QueryRows<Row> {
  /** Sorts by a group key or an aggregate. A further call breaks ties. Null is smallest. */
  orderBy(name: keyof Row & string, direction: Direction = 'asc'): AggregateQuery<Row> {
    const { statement } = this
    const aggregation = statement.aggregation!
    const names = [...statement.fields.keys(), ...aggregation.aggregates.keys()]
    if (!names.includes(name)) throw unknownField(name, names)
    const orderBy = [...aggregation.orderBy, { offset: names.indexOf(name), descending: isDescending(direction) }]
    return new AggregateQuery({ ...statement, aggregation: { ...aggregation, orderBy } }, this.access)
  }
}

export interface Groups<Row, Keys> {
  /** Returns the group keys and these aggregates of each group. */
  aggregate<Shape extends Aggregates>(build: (row: Fields<Row>) => Shape): AggregateQuery<Flat<Keys & Computed<Shape>>>
}

export class Query<Row> extends QueryRows<Row> {
  static of<Row>(
    versions: TableVersions,
    built: BuiltConditions,
    txn: Transaction | undefined,
    access: () => ReadAccess,
  ): Query<Row> {
    const layout = versions.opened
    const fields = new Map(layout.columns.map(column => [column.name, columnTerm(column)]))
    return new Query(
      { layout, versions, txn, built, fields, conditions: [], implicit: [], orderBy: [], limit: Infinity },
      access,
    )
  }

  /** Keeps the rows for which the condition is true: `where(row => row.price.gt(5))`. Further calls add to it. */
  where(build: (row: Fields<Row>) => Condition): Query<Row> {
    const condition = checkType(termOf(this.#built(build, 'where'), 'where'), ['boolean'], 'where')
    return this.#with({ conditions: [...this.statement.conditions, ...conjunctsOf(condition)] })
  }

  /** Keeps only the named columns. */
  select<Name extends keyof Row & string>(...names: Name[]): Query<Picked<Row, Name>>
  /** Computes new columns. Later calls refer to these. */
  select<Shape extends Readonly<Record<string, Expr<unknown>>>>(
    build: (row: Fields<Row>) => Shape,
  ): Query<Computed<Shape>>
  select(...args: unknown[]): Query<never> {
    if (typeof args[0] === 'function' && hasSurplus(args, 1))
      throw new InvalidArgumentError('select takes names or one function: return all columns from that function')
    const fields =
      typeof args[0] !== 'function'
        ? this.#named(args)
        : new Map(
            entriesOf(this.#built(args[0], 'select'), 'select').map(([name, given]) => [name, termOf(given, 'select')]),
          )
    if (fields.size === 0) throw new InvalidArgumentError('select needs at least one column')
    return this.#with({ fields })
  }

  /** A further call breaks ties. Null is smallest, and text sorts by code point. Without it, rows come in no particular order. */
  orderBy(key: (keyof Row & string) | ((row: Fields<Row>) => Expr<unknown>), direction: Direction = 'asc'): Query<Row> {
    const term =
      typeof key === 'function' ? termOf(this.#built(key, 'orderBy'), 'orderBy') : this.#named([key]).get(key)!
    comparable(term, 'orderBy')
    return this.#with({ orderBy: [...this.statement.orderBy, { term, descending: isDescending(direction) }] })
  }

  /** Overrides the choice of index. @param name  an index of the table, or `primary` */
  useIndex(name: string): Query<Row> {
    const { layout } = this.statement
    if (typeof name !== 'string') throw new InvalidArgumentError(`useIndex needs a name, not ${describe(name)}`)
    // The indexes of an alterable table depend on the snapshot, so each run checks the name.
    if (!layout.isAlterable) usableOrders(layout, name)
    return this.#with({ indexName: name })
  }

  groupBy<Name extends keyof Row & string>(...names: Name[]): Groups<Row, Picked<Row, Name>> {
    const keys = this.#named(names)
    for (const term of keys.values()) comparable(term, 'groupBy')
    return {
      aggregate: (build, ...surplus: unknown[]) => {
        if (hasSurplus(surplus, 0)) throw new InvalidArgumentError(`aggregate takes one argument: ${oneFunction}`)
        return this.#aggregated(keys, build)
      },
    }
  }

  /** Aggregates all rows. The result has exactly one row, even if the table has none. */
  aggregate<Shape extends Aggregates>(build: (row: Fields<Row>) => Shape): AggregateQuery<Computed<Shape>> {
    return this.#aggregated(new Map(), build)
  }

  /**
   * Returns up to `size` rows, and the cursor with which the same query continues after them. The primary key or an index breaks ties
   * of the order. A cursor only selects a position, so one from an untrusted user cannot reach rows outside the query.
   * @throws InvalidCursorError if `after` is damaged or belongs to another query
   */
  async page(size: number, options?: PageOptions): Promise<Page<Row>> {
    return (await inCaller(readPage(this.statement, this.access(), size, options))) as Page<Row>
  }

  /** @internal For a caller that limits its memory. `onFetched` gets the size of each store's result, and throws to end the query. */
  static metered<Row>(query: Query<Row>, onFetched: (bytes: number) => void): Query<Row> {
    return query.#with({ onFetched })
  }

  /**
   * @internal Like `page`, for a caller that also limits a page's bytes, and whose users may read every column. `fills` gets each row,
   * and returns true to end the page.
   */
  static fillPage<Row>(
    query: Query<Row>,
    size: number,
    options: PageOptions,
    fills: (row: Row) => boolean,
  ): Promise<Page<unknown>> {
    return readPage(query.statement, query.access(), size, options, {
      fills: row => fills(row as Row),
      mayDiscloseKey: true,
    })
  }

  /** The number of rows. */
  async count(options?: QueryOptions): Promise<number> {
    return (await this.#with<Row>({ orderBy: [] })
      .aggregate(() => ({ rows: count() }))
      .first(options))!.rows
  }

  #aggregated<Result>(fields: ReadonlyMap<string, Term>, build: unknown): AggregateQuery<Result> {
    if (this.statement.orderBy.length > 0)
      throw new InvalidArgumentError('call orderBy after aggregate: grouping does not keep an order')
    const aggregates = new Map(
      entriesOf(this.#built(build, 'aggregate'), 'aggregate').map(([name, given]) => {
        if (fields.has(name))
          throw new InvalidArgumentError(`${name} is both a group key and an aggregate: rename the aggregate`)
        if (given instanceof Aggregate) return [name, given as Aggregate<unknown>]
        throw new InvalidArgumentError(`${name} must be an aggregate such as count() or row.price.sum()`)
      }),
    )
    if (fields.size + aggregates.size === 0)
      throw new InvalidArgumentError('aggregate needs at least one aggregate or group key')
    return new AggregateQuery({ ...this.statement, fields, aggregation: { aggregates, orderBy: [] } }, this.access)
  }

  #with<Result>(changes: Partial<Statement>): Query<Result> {
    return new Query({ ...this.statement, ...changes }, this.access)
  }

  #built(build: unknown, operation: string): unknown {
    if (typeof build !== 'function')
      throw new InvalidArgumentError(`${operation} needs a function of the row, not ${describe(build)}`)
    const { built, fields } = this.statement
    const row = [...fields].map(([name, term]) => [name, new Expr(term, built)] as const)
    return built.run(operation, build as (row: object) => unknown, row, termsIn)
  }

  #named(names: readonly unknown[]): Map<string, Term> {
    const { fields } = this.statement
    return new Map(
      (names as string[]).map(name => {
        if (!fields.has(name)) throw unknownField(name, [...fields.keys()])
        return [name, fields.get(name)!]
      }),
    )
  }
}

const oneFunction = 'return all aggregates from one function'
const oneOrder = [2, 'call orderBy once for each key'] as const
limitArguments(QueryRows, 'throws', {
  limit: [1, 'there is no offset, so continue with the cursor of page(size)'],
  forUpdate: 1,
  explain: 0,
})
limitArguments(AggregateQuery, 'throws', { orderBy: oneOrder })
limitArguments(Query, 'throws', {
  where: [1, 'write where(a).where(b), or combine the conditions with .and()'],
  orderBy: oneOrder,
  useIndex: 1,
  aggregate: [1, oneFunction],
})
limitArguments(Query, 'rejects', { page: [2, 'write page(size, { after })'] })

/** The expressions in the result of a callback. */
const termsIn = (result: unknown): Term[] =>
  (result instanceof Expr || !isRecord(result) ? [result] : Object.values(result)).flatMap(one =>
    one instanceof Expr ? [one.term] : one instanceof Aggregate ? [one.argument] : [],
  )

const unknownField = (name: unknown, known: readonly string[]): Error =>
  new InvalidArgumentError(`the query has no column ${describe(name)}; choose from ${known.join(', ')}`)

function isDescending(direction: unknown): boolean {
  if (direction !== 'asc' && direction !== 'desc')
    throw new InvalidArgumentError(`sort asc or desc, not ${describe(direction)}`)
  return direction === 'desc'
}

function entriesOf(shape: unknown, operation: string): [string, unknown][] {
  if (isRecord(shape) && Object.getPrototypeOf(shape) === Object.prototype && !Object.hasOwn(shape, '__proto__')) {
    return Object.entries(shape)
  }
  throw new InvalidArgumentError(`the function of ${operation} must return a plain object that names each result`)
}
