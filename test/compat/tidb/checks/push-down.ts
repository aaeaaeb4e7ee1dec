/** Runs generated calls with push-down on and off, and compares values, errors and warnings. */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import type { Warning } from '../../../../src/coprocessor/types/context.js'
import { knownDifference } from '../../../coprocessor/known-differences.js'
import { selectMode } from '../../../coprocessor/recordings.js'
import { answerTo, Differences, isPushedDown, warningsOf } from '../answers.js'
import {
  generators,
  sampleIds,
  Tables,
  titleOf,
  type GeneratedCall,
  type Table,
} from '../generated-queries/generator.js'
import { Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { inSessions } from '../sessions.js'

const options = {
  only: { type: 'string', default: '' },
  rows: { type: 'string', default: '64' },
  every: { type: 'string', default: '1' },
  examples: { type: 'string', default: '2' },
} as const
const inserts = [
  ['strict INSERT', 'default'],
  ['INSERT without strict mode', '"ERROR_FOR_DIVISION_BY_ZERO"'],
] as const
/** Few enough that the store lists all their warnings. */
const batchRows = 16

type Counts = Record<'rows' | 'inserts' | 'known' | 'calls' | 'pushed', number>

/** TiDB passes on only these codes from a store. It shows any other as 1105, with the store's message. */
const passedCodes = [1292, 1365, 1690]

function labelOf({ code, message }: Warning): string {
  // For a malformed decimal, TiDB reports 1265 from a batch and 1292 from a row.
  return message.startsWith('Data truncated for') ? '1292' : passedCodes.includes(code) ? String(code) : message
}

interface Outcome {
  readonly text: string
  readonly isError: boolean
  readonly kinds: readonly string[]
}

async function outcomeOf(sql: Sql, query: string): Promise<Outcome> {
  const { rows, error } = await answerTo(sql, query)
  const labels = (error === undefined ? await warningsOf(sql) : [error]).map(labelOf).sort()
  const text = [
    ...rows.map(row => JSON.stringify(row)).sort(),
    ...labels.map(label => `${error ? 'error' : 'warning'} ${label}`),
  ].join(' ')
  return { text, isError: error !== undefined, kinds: labels.map(label => label.slice(0, 12)) }
}

/** TiDB pushes the argument of an aggregate, but not past a LIMIT. Each row is a group. */
function queries(fields: string, table: Table, first: number, last: number): [on: string, off: string] {
  // Ids are even, so the range has a spare key. TiDB would turn a range of one key into a point get.
  const source = `${table.name} where id between ${2 * first} and ${2 * last + 1}`
  return [
    `select /*+ agg_to_cop() */ ${fields} from ${source} group by position`,
    `select ${fields} from (select * from ${source} limit 999) t group by position`,
  ]
}

class Comparison {
  constructor(
    readonly sql: Sql,
    readonly differences: Differences,
    readonly counts: Counts,
  ) {}

  async compare(call: GeneratedCall, table: Table, rowsMax: number): Promise<void> {
    await this.sql.query('set sql_mode = ?', [selectMode])
    this.counts.calls++
    if (call.sql.startsWith('select')) return await this.#query(call, table)
    const last = table.rows.length - 1
    if (await isPushedDown(this.sql, queries(`max(${call.sql})`, table, last, last)[0])) this.counts.pushed++
    const reported = new Map<string, number>()
    for (const batch of sampleIds(
      Math.ceil(table.rows.length / batchRows),
      Math.ceil(rowsMax / batchRows),
      call.sql.length,
    )) {
      await this.#select(call, table, batch * batchRows, Math.min(batch * batchRows + batchRows - 1, last), reported)
    }
    // The kind of statement matters only where something is reported.
    for (const [name, mode] of reported.size > 0 ? inserts : []) {
      await this.sql.query(`set sql_mode = ${mode}`)
      for (const row of reported.values()) {
        const [pushed, local] = queries(`count(${call.sql})`, table, row, row)
        const [on, off] = await this.#both(`insert into sink ${pushed}`, `insert into sink ${local}`)
        this.counts.inserts++
        if (on.text !== off.text) this.#differs(name, call, table, row, on, off)
      }
    }
  }

  /** The number of warnings depends on the plan, so only rows and errors count. */
  async #query(call: GeneratedCall, table: Table): Promise<void> {
    const [pushed, local] = [table.name, `(select * from ${table.name} limit 999)`].map(source =>
      call.sql.replaceAll(' T ', ` ${source} `),
    )
    if (await isPushedDown(this.sql, pushed!)) this.counts.pushed++
    const on = await outcomeOf(this.sql, pushed!)
    const off = await outcomeOf(this.sql, local!)
    this.counts.rows += table.rows.length
    if (on.text.split(/ ?warning/)[0] !== off.text.split(/ ?warning/)[0])
      this.#differs('SELECT', call, table, 0, on, off)
  }

  /**
   * Compares a batch, and halves it to find the rows that differ or fail.
   * @param reported  receives one row for each kind of error or warning
   */
  async #select(
    call: GeneratedCall,
    table: Table,
    first: number,
    last: number,
    reported: Map<string, number>,
  ): Promise<void> {
    const [on, off] = await this.#both(...queries(`position, max(${call.sql})`, table, first, last))
    if (first < last && (on.text !== off.text || off.isError || off.kinds.some(kind => !reported.has(kind)))) {
      const middle = Math.floor((first + last) / 2)
      await this.#select(call, table, first, middle, reported)
      return await this.#select(call, table, middle + 1, last, reported)
    }
    this.counts.rows += last - first + 1
    if (on.text !== off.text) this.#differs('SELECT', call, table, first, on, off)
    else if (first === last) for (const kind of off.kinds) reported.set(kind, first)
  }

  /** TiDB's evaluation of batches and of rows differ in places. Either is right. */
  async #both(pushed: string, local: string): Promise<[on: Outcome, off: Outcome]> {
    const on = await outcomeOf(this.sql, pushed)
    const off = await outcomeOf(this.sql, local)
    if (on.text === off.text) return [on, off]
    await this.sql.query('set tidb_enable_vectorized_expression = off')
    const byRows = await outcomeOf(this.sql, local)
    await this.sql.query('set tidb_enable_vectorized_expression = on')
    return [on, byRows.text === on.text ? on : off]
  }

  #differs(statement: string, call: GeneratedCall, table: Table, row: number, on: Outcome, off: Outcome): void {
    if (knownDifference(titleOf(call), table.rows[row]!) !== undefined) {
      this.counts.known++
      return
    }
    this.differences.add(
      `${statement}: ${titleOf(call)}`,
      `${JSON.stringify(table.rows[row])}: pushed ${on.text}, in TiDB ${off.text}`,
    )
  }
}

export const check: Check = {
  about: 'generated calls with push-down on and off [--only REGEXP] [--every NTH-CALL] [--rows N] [--examples N]',
  run: args =>
    Testbed.run(async testbed => {
      const { only, every, rows: rowsMax, examples } = parseArgs({ args, options }).values
      const calls = [...(await generators())]
        .flatMap(([name, each]) =>
          each.filter(call => new RegExp(only).test(`${name} ${call.signature ?? ''} ${titleOf(call)}`)),
        )
        .filter((_, at) => at % Number(every) === 0)
      assert.ok(calls.length > 0, `no generated call matches "${only}"`)
      const tables = new Tables()
      const differences = new Differences(true)
      const counts = { rows: 0, inserts: 0, known: 0, calls: 0, pushed: 0 }
      await testbed.startCluster({ stores: 1 })
      await inSessions(await testbed.startTidb(), calls, async sql => {
        // A temporary table stays in TiDB's memory, so writing it costs no commit.
        await sql.query('create temporary table sink (v bigint)')
        // Waiting for statistics can time out on a busy machine, which adds a warning.
        await sql.query('set tidb_stats_load_sync_wait = 0')
        const comparison = new Comparison(sql, differences, counts)
        return async (call, at) => {
          if (at % 500 === 0) console.log(`  call ${at} of ${calls.length}`)
          const table = await tables.of(sql, call)
          // One timestamp serves all queries of a transaction.
          await sql.query('begin')
          await comparison.compare(call, table, Number(rowsMax))
          await sql.query('rollback')
        }
      })
      differences.print(Number(examples))
      console.log(
        `  ${differences.count} of ${counts.rows} rows and ${counts.inserts} INSERTs differ, besides ${counts.known} known differences`,
      )
      console.log(`  ${counts.pushed} of ${counts.calls} calls ran in the store`)
      assert.ok(counts.pushed > 0, 'nothing was pushed down')
      assert.equal(differences.count, 0)
    }),
}
