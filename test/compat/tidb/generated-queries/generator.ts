/** Describes calls over edge values. Every other file of this folder that exports `calls` is a generator. */
import { readdirSync } from 'node:fs'
import type { FieldType } from '../../../../src/coprocessor/types/field-type.js'
import { rows } from '../kit.js'
import type { Row, Sql } from '../kit.js'

/** A column type and its edge values. NULL is added to them. */
export interface Domain { readonly column: string; readonly type: FieldType; readonly values: readonly string[] }

export interface GeneratedCall {
  /** An expression of the columns a, b and c. */
  readonly sql: string
  readonly args: readonly Domain[]
  /** If TiDB sends `sql` as this one function of the columns in order, without a cast, the call can be recorded. */
  readonly signature?: string
  /** What the result's metadata does not show, such as the length of a cast. */
  readonly result?: Partial<FieldType>
}

/** Calls by the name of their generator. */
export async function generators(): Promise<Map<string, readonly GeneratedCall[]>> {
  const found = new Map<string, readonly GeneratedCall[]>()
  for (const file of readdirSync(new URL('.', import.meta.url)).filter(name => name.endsWith('.js')).sort()) {
    const { calls } = await import(`./${file}`) as { calls?: readonly GeneratedCall[] }
    if (calls !== undefined) found.set(file.slice(0, -3), calls)
  }
  return found
}

export interface Table { readonly name: string; readonly rows: readonly Row[] }
const columnNames = ['a', 'b', 'c']

/** One table for each list of domains, with a row for each combination of values. */
export class Tables {
  readonly #tables = new Map<string, Table>()

  constructor(readonly sql: Sql) {}

  /** The rows are as TiDB stored them, and a row's id is twice its position. */
  async of(args: readonly Domain[]): Promise<Table> {
    const key = JSON.stringify(args)
    if (!this.#tables.has(key)) {
      const name = `t${this.#tables.size}`
      const combinations = args.reduce<Row[]>((found, { values }) => found.flatMap(row => [...values, null].map(value => [...row, value])), [[]])
      await this.sql.query(`set sql_mode = ''; create table ${name} (id int primary key, ${
        args.map(({ column }, at) => `${columnNames[at]} ${column}`).join()})`)
      await this.sql.query(`insert into ${name} values ?`, [combinations.map((row, id) => [2 * id, ...row])])
      await this.sql.query('set sql_mode = default')
      const stored = await rows(this.sql, `select ${columnNames.slice(0, args.length).join()} from ${name} order by id`)
      this.#tables.set(key, { name, rows: stored })
    }
    return this.#tables.get(key)!
  }
}

/** At most `countMax` row ids. The step is a prime, so that it does not fall in with the period of a domain. */
export const sampleIds = (count: number, countMax: number, offset: number): number[] =>
  Array.from({ length: Math.min(count, countMax) }, (_, at) => count <= countMax ? at : (offset + at * 7919) % count)
