import type mysql from 'mysql2/promise'
import type { Warning } from '../../../src/coprocessor/types/context.js'
import { decodeUtf8 } from '../../../src/coprocessor/types/values.js'
import { rows, type Row, type Sql } from './kit.js'

export interface Answer {
  readonly rows: readonly Row[]
  readonly error?: Warning
  readonly fields?: readonly mysql.FieldPacket[]
}

/** An SQL error is an answer. A lost connection is not. */
export async function answerTo(sql: Sql, query: string): Promise<Answer> {
  try {
    const [result, fields] = await sql.query(query)
    return { rows: Array.isArray(result) ? (result as unknown as Row[]) : [], fields }
  } catch (error) {
    const { errno, sqlMessage } = error as { errno: number; sqlMessage?: string }
    if (sqlMessage === undefined) throw error
    return { rows: [], error: { code: errno, message: sqlMessage } }
  }
}

/** The warnings of the last statement. */
export const warningsOf = async (sql: Sql): Promise<Warning[]> =>
  (await rows(sql, 'show warnings'))
    .filter(([level]) => level !== 'Error')
    .map(([, code, message]) => ({ code: Number(code), message: decodeUtf8(message!) }))

/** Whether the query runs an operator other than a scan in the store, by the execution summaries that the store returns. */
export async function isPushedDown(sql: Sql, query: string): Promise<boolean> {
  const { rows: plan } = await answerTo(sql, `explain analyze ${query}`)
  return plan.some(
    ([id, , , task, , info]) =>
      task === 'cop[tikv]' && /Selection|Agg|TopN|Projection/.test(id!) && info!.includes('tikv_task'),
  )
}

/** Collects differences, and prints a few for each cause. */
export class Differences {
  readonly #byCause = new Map<string, string[]>()
  count = 0

  /** @param isLive  each difference is also printed when it is found, for a long run */
  constructor(readonly isLive = false) {}

  add(cause: string, detail: string): void {
    this.count++
    if (this.isLive) console.log(`  found: ${cause}: ${detail}`)
    if (!this.#byCause.has(cause)) this.#byCause.set(cause, [])
    this.#byCause.get(cause)!.push(detail)
  }

  print(examplesMax: number): void {
    for (const [cause, details] of [...this.#byCause].sort(([, a], [, b]) => b.length - a.length)) {
      console.log(`  ${details.length} x ${cause}`)
      for (const detail of details.sort((a, b) => a.length - b.length).slice(0, examplesMax))
        console.log(`      ${detail}`)
    }
  }
}
