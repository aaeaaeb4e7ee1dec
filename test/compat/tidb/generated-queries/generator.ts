/** Describes calls over edge values. Every other file of this folder that exports `calls` is a generator. */
import { readdirSync } from 'node:fs'
import { MysqlType, fieldType, type FieldType } from '../../../../src/coprocessor/types/field-type.js'
import { rows, type Row, type Sql } from '../kit.js'

/** A column type and its edge values. NULL is added to them. */
export interface Domain {
  readonly column: string
  readonly type: FieldType
  readonly values: readonly string[]
}

export interface GeneratedCall {
  /** An expression of the columns a to f, or a whole SELECT from the table T. */
  readonly sql: string
  readonly args: readonly Domain[]
  /** If TiDB sends `sql` as this one function of the columns in order, without a cast, the call can be recorded. */
  readonly signature?: string
  /** What the result's metadata does not show, such as the length of a cast. */
  readonly result?: Partial<FieldType>
  /** A constant that TiDB sends as the last argument, such as the unit of an interval. */
  readonly constant?: string | number
  /** The session's time zone, if it is not UTC. The rows are written in it too. */
  readonly zone?: string
}

/** @param values  separated by `|`; those of a binary string have one character per byte */
export const domain = (column: string, type: FieldType, values: string): Domain => ({
  column,
  type,
  values: values.split('|'),
})
export const call = (signature: string, sql: string, ...args: Domain[]): GeneratedCall => ({ signature, sql, args })
export const ints = (values: string): Domain => domain('bigint', fieldType(MysqlType.longLong), values)
export const reals = (values: string): Domain => domain('double', fieldType(MysqlType.double), values)
export const decimals = (length: number, scale: number, values: string): Domain =>
  domain(`decimal(${length},${scale})`, fieldType(MysqlType.decimal, { length, decimals: scale }), values)

const collationIds = {
  utf8mb4_bin: 46,
  utf8mb4_general_ci: 45,
  utf8mb4_unicode_ci: 224,
  utf8mb4_0900_ai_ci: 255,
  utf8mb4_0900_bin: 309,
  utf8_general_ci: 33,
  latin1_bin: 47,
  ascii_bin: 65,
  gbk_bin: 87,
  gbk_chinese_ci: 28,
  binary: 63,
}
export const texts = (values: string, collation: keyof typeof collationIds = 'utf8mb4_bin'): Domain =>
  domain(
    collation === 'binary' ? 'varbinary(120)' : `varchar(120) collate ${collation}`,
    fieldType(MysqlType.varchar, { charset: collation.split('_')[0]!, collation: -collationIds[collation] }),
    values,
  )

export const titleOf = ({ sql, args, zone }: GeneratedCall): string =>
  `${sql} over ${args.map(({ column }) => column).join(', ')}${zone === undefined ? '' : ` in ${zone}`}`

/** Calls by the name of their generator. */
export async function generators(): Promise<Map<string, readonly GeneratedCall[]>> {
  const found = new Map<string, readonly GeneratedCall[]>()
  for (const file of readdirSync(new URL('.', import.meta.url))
    .filter(name => name.endsWith('.js'))
    .sort()) {
    const { calls } = (await import(`./${file}`)) as { calls?: readonly GeneratedCall[] }
    if (calls !== undefined) found.set(file.slice(0, -3), calls)
  }
  return found
}

export interface Table {
  readonly name: string
  readonly rows: readonly Row[]
}
const columnNames = ['a', 'b', 'c', 'd', 'e', 'f']
const rowsMax = 1_000

const parametersOf = ({ column, values }: Domain): unknown[] => [
  ...values.map(value => (/binary|blob|bit/.test(column) ? Buffer.from(value, 'latin1') : value)),
  null,
]

/** One table for each list of domains, with a row for each combination of values, or for a sample of them. */
export class Tables {
  readonly #tables = new Map<string, Promise<Table>>()

  /** The rows are as TiDB stored them, and a row's id is twice its position. The session stays in the call's time zone. */
  async of(sql: Sql, { args, zone = '+00:00' }: GeneratedCall): Promise<Table> {
    const key = JSON.stringify([args, zone])
    await sql.query('set time_zone = ?', [zone])
    if (!this.#tables.has(key)) this.#tables.set(key, createTable(sql, `t${this.#tables.size}`, args))
    return await this.#tables.get(key)!
  }
}

async function createTable(sql: Sql, name: string, args: readonly Domain[]): Promise<Table> {
  const all = args.reduce<unknown[][]>(
    (found, each) => found.flatMap(row => parametersOf(each).map(value => [...row, value])),
    [[]],
  )
  const columns = args.map(({ column }, at) => `${columnNames[at]} ${column}`)
  await sql.query(`set sql_mode = ''; create table ${name} (id int primary key, position int, ${columns.join()})`)
  await sql.query(`insert into ${name} values ?`, [
    sampleIds(all.length, rowsMax, 0).map((at, id) => [2 * id, id, ...all[at]!]),
  ])
  await sql.query('set sql_mode = default')
  return { name, rows: await rows(sql, `select ${columnNames.slice(0, args.length).join()} from ${name} order by id`) }
}

/** At most `countMax` row ids. The step is a prime, so that it does not fall in with the period of a domain. */
export const sampleIds = (count: number, countMax: number, offset: number): number[] =>
  Array.from({ length: Math.min(count, countMax) }, (_, at) => (count <= countMax ? at : (offset + at * 7919) % count))
