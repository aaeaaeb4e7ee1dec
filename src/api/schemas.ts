/** The requests and responses. These schemas validate the requests, and generate the OpenAPI document and the reference page. */
import * as v from 'valibot'
import { isJsonObject } from '../client/table/text-forms.js'
import { statuses } from './errors.js'
import { apiLimits } from './limits.js'

const about = <S extends v.GenericSchema>(schema: S, text: string) => v.pipe(schema, v.description(text))
const maybe = <S extends v.GenericSchema>(schema: S, text: string) => v.optional(about(schema, text))
const list = <S extends v.GenericSchema>(item: S, min: number, max: number) =>
  v.pipe(v.array(item), v.minLength(min), v.maxLength(max))
const tagged = <const Type extends string, Entries extends v.ObjectEntries>(
  type: Type,
  entries: Entries,
  text: string,
) => about(v.strictObject({ type: v.literal(type), ...entries }), text)

const name = v.pipe(v.string(), v.minLength(1), v.maxLength(255))
const table = about(name, "The table's name.")
const columnsMax = 1_024

const Hex = about(
  v.strictObject({ hex: v.pipe(v.string(), v.regex(/^[0-9a-fA-F]*$/), v.description('Two digits for each byte.')) }),
  'Bytes that need not be UTF-8.',
)
const Bytes = about(v.union([v.string(), Hex]), 'A key or a value. A response has a string if the bytes are UTF-8.')
// valibot's own `record` drops names such as `constructor`, which a column may have.
const Row = about(
  v.custom<Readonly<Record<string, unknown>>>(isJsonObject, 'Expected an object of columns'),
  'Values by column name. A `bigint`, `bytes` or `timestamp` is a string with its text form.',
)

export type Condition =
  | { op: 'eq' | 'ne' | 'lt' | 'lte' | 'gt' | 'gte' | 'startsWith' | 'like'; column: string; value: unknown }
  | { op: 'in'; column: string; values: unknown[] }
  | { op: 'isNull' | 'isNotNull'; column: string }
  | { op: 'and' | 'or' | 'not'; conditions: Condition[] }

const Comparison = about(
  v.strictObject({
    op: v.picklist(['eq', 'ne', 'lt', 'lte', 'gt', 'gte', 'startsWith', 'like']),
    column: name,
    value: about(v.unknown(), "A value of the column's type, and not null."),
  }),
  'Compares a column with a value. As in SQL, a comparison with a null column is not true.',
)
const Membership = about(
  v.strictObject({ op: v.literal('in'), column: name, values: list(v.unknown(), 0, 1_000) }),
  'True if the column has one of the values.',
)
const NullTest = about(v.strictObject({ op: v.picklist(['isNull', 'isNotNull']), column: name }), 'Tests for null.')
const Combination = about(
  v.strictObject({
    op: v.picklist(['and', 'or', 'not']),
    conditions: list(
      v.lazy((): v.GenericSchema<Condition> => Condition),
      1,
      100,
    ),
  }),
  'Combines conditions. `not` negates their `and`.',
)
const Condition: v.GenericSchema<Condition> = v.variant('op', [Comparison, Membership, NullTest, Combination])

const Order = about(
  v.strictObject({ column: name, direction: maybe(v.picklist(['asc', 'desc']), 'Default `asc`.') }),
  'One sort key. Null is smallest.',
)
const Aggregate = about(
  v.strictObject({
    name: about(name, 'The column of the result.'),
    op: v.picklist(['count', 'sum', 'avg', 'min', 'max']),
    column: maybe(name, 'Without it, `count` counts rows.'),
  }),
  'A function of all rows of a group.',
)

const paging = {
  limit: maybe(
    v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(apiLimits.pageRowsMax)),
    `The size of the page. Default ${apiLimits.pageRowsDefault}.`,
  ),
  cursor: maybe(v.string(), 'Continues after the page that returned it.'),
}
const keyFields = { key: Bytes }
const rangeFields = {
  prefix: v.optional(Bytes),
  start: v.optional(Bytes),
  end: v.optional(Bytes),
  reverse: maybe(v.boolean(), 'Descending order.'),
  ...paging,
}
const rowFields = { table, key: Row }
const queryFields = {
  table,
  where: maybe(list(Condition, 0, 100), 'All must be true.'),
  select: maybe(list(name, 1, columnsMax), 'Default: all columns.'),
  orderBy: v.optional(list(Order, 0, 16)),
  groupBy: maybe(list(name, 1, 16), 'Needs `aggregates`.'),
  aggregates: maybe(list(Aggregate, 1, 100), 'Returns one row for each group. All groups must fit into one page.'),
  ...paging,
}

const KeyRead = tagged('key', keyFields, 'Reads a key.')
const RangeRead = tagged(
  'range',
  rangeFields,
  'Reads a page of the keys with `prefix`, or from `start` to before `end`.',
)
const RowRead = tagged('row', rowFields, 'Reads the row whose primary key has the columns of `key`.')
const QueryRead = tagged('query', queryFields, 'Reads a page of the rows that match.')
const Read = v.variant('type', [KeyRead, RangeRead, RowRead, QueryRead])

const expected = { version: about(v.nullable(v.string()), 'What the same read returned. Null: absent, or empty.') }
const KeyCheck = tagged('key', { ...keyFields, ...expected }, 'Requires a version of a key.')
const RangeCheck = tagged('range', { ...rangeFields, ...expected }, 'Requires a version of a page of keys.')
const RowCheck = tagged('row', { ...rowFields, ...expected }, 'Requires a version of a row.')
const QueryCheck = tagged('query', { ...queryFields, ...expected }, "Requires a version of a query's result.")
const Check = v.variant('type', [KeyCheck, RangeCheck, RowCheck, QueryCheck])

const rows = list(Row, 1, apiLimits.rowsMax)
const amount = about(
  v.union([
    v.pipe(v.number(), v.integer(), v.minValue(Number.MIN_SAFE_INTEGER), v.maxValue(Number.MAX_SAFE_INTEGER)),
    v.pipe(v.string(), v.regex(/^-?[0-9]{1,38}$/)),
  ]),
  'Write an amount of more than 15 digits as a string.',
)
const Put = tagged('put', { key: Bytes, value: Bytes }, 'Sets a key.')
const Delete = tagged('delete', keyFields, 'Deletes a key, if it exists.')
const Add = tagged('add', { key: Bytes, amount }, 'Adds to a key that holds decimal digits. An absent key counts as 0.')
const Insert = tagged('insert', { table, rows }, 'Adds rows. A duplicate fails the call with `KeyExists`.')
const Upsert = tagged('upsert', { table, rows }, 'Adds or replaces rows. An omitted nullable column becomes null.')
const Update = tagged(
  'update',
  { ...rowFields, set: Row },
  'Sets columns. An absent row fails the call with `NoSuchRow`.',
)
const DeleteRow = tagged('deleteRow', rowFields, 'Deletes a row, if it exists.')
const Write = v.variant('type', [Put, Delete, Add, Insert, Upsert, Update, DeleteRow])

export const ReadRequest = v.strictObject({
  reads: list(Read, 1, apiLimits.readsMax),
  snapshot: maybe(v.string(), 'Reads at the snapshot of an earlier response. Default: now.'),
})
export const WriteRequest = v.strictObject({
  checks: maybe(list(Check, 0, apiLimits.checksMax), 'They see the data from before the writes.'),
  writes: about(list(Write, 1, apiLimits.writesMax), 'Applied in order.'),
})

const Entry = v.object({ key: Bytes, value: Bytes })
const ReadResult = v.object({
  version: about(v.nullable(v.string()), 'For a check. Null if the key or row is absent, or the page is empty.'),
  value: v.optional(Bytes),
  row: v.optional(Row),
  entries: maybe(v.array(Entry), 'The page of a range.'),
  rows: maybe(v.array(Row), 'The page of a query.'),
  cursor: maybe(v.string(), 'Present if there may be another page.'),
})
export const ReadResponse = v.object({
  snapshot: about(v.string(), 'Pass it to a later request to read the same data.'),
  results: about(v.array(ReadResult), 'One for each read.'),
})
const WriteResult = v.object({ sum: maybe(v.string(), 'The value of the key after an `add`.') })
export const WriteResponse = v.object({ results: about(v.array(WriteResult), 'One for each write.') })

const Column = v.object({ name: v.string(), type: v.string(), isNullable: v.boolean() })
const Index = v.object({ name: v.string(), columns: v.array(v.string()), isUnique: v.boolean() })
const Table = v.object({
  name: v.string(),
  columns: v.array(Column),
  primaryKey: v.array(v.string()),
  indexes: v.array(Index),
})
export const TablesResponse = v.object({ tables: v.array(Table) })

export const WatchParameters = v.strictObject({
  key: maybe(v.string(), 'Watches one key.'),
  prefix: maybe(v.string(), 'Watches the keys with this prefix. Without `key`, `prefix` or `table`: all keys.'),
  table: maybe(name, "Watches a table's rows."),
  withState: maybe(v.picklist(['true', 'false']), 'First sends what exists. A resumed watch ignores it.'),
  from: maybe(v.string(), "Starts after an event's id. The header `Last-Event-ID` overrides it."),
})
const Change = about(
  v.object({
    key: about(v.union([Bytes, Row]), "The key, or the row's primary key."),
    value: v.optional(Bytes),
    row: v.optional(Row),
    commitTs: about(v.string(), 'The changes of one transaction share it.'),
  }),
  'The data of the events `state` and `change`. A delete has neither `value` nor `row`.',
)

export const ErrorResponse = v.object({
  error: v.object({
    code: about(v.string(), `Today one of ${Object.keys(statuses).join(', ')}.`),
    message: v.string(),
    isUndetermined: about(v.boolean(), 'True if the write may have been applied. False: this request wrote nothing.'),
    at: maybe(v.string(), 'The part of the request that has failed, such as `checks[2]`.'),
  }),
})

/** The schemas that the OpenAPI document and the reference page name, in their order there. */
export const namedSchemas = {
  ...{ ReadRequest, Read, KeyRead, RangeRead, RowRead, QueryRead },
  ...{ Condition, Comparison, Membership, NullTest, Combination, Order, Aggregate },
  ...{ ReadResponse, ReadResult, Entry },
  ...{ WriteRequest, Check, KeyCheck, RangeCheck, RowCheck, QueryCheck },
  ...{ Write, Put, Delete, Add, Insert, Upsert, Update, DeleteRow, WriteResponse, WriteResult },
  ...{ TablesResponse, Table, Column, Index, Change, ErrorResponse, Bytes, Hex, Row },
}

export type Shape<Name extends keyof typeof namedSchemas> = v.InferOutput<(typeof namedSchemas)[Name]>
