/**
 * A steady load of SQL transactions, as an application with its own account sends them. A TiDB that restarts closes its connections, so
 * a transaction may fail, and the load then turns to the next server. What was acknowledged must be there, and the rest whole or not at all.
 */
import assert from 'node:assert/strict'
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { createConnection, type Connection, type RowDataPacket } from 'mysql2/promise'
import { patienceMs, sleep, waitFor } from '../../../src/verify/waiting.js'

export const account = { user: 'shop', password: 'choose a password', database: 'shop', port: 4000 }
const pauseMs = 1_000
const timeout = 20_000

export class SqlLoad {
  readonly #acknowledged: number[]
  readonly #failures = new Map<string, number>()
  readonly #worker: Promise<void>
  #connection: Connection | undefined
  #connections = 0
  #isStopped = false

  /**
   * @param ca  returns the CAs that the application has been given by now
   * @param path  keeps the acknowledged ids, so that a run that is continued checks those of the earlier one too
   */
  constructor(
    readonly addresses: readonly string[],
    readonly ca: () => string,
    readonly path: string,
  ) {
    this.#acknowledged = existsSync(path) ? readFileSync(path, 'utf8').trim().split('\n').map(Number) : []
    this.#worker = this.#work()
  }

  async #query(sql: string): Promise<RowDataPacket[]> {
    try {
      if (this.#connection === undefined) {
        const host = this.addresses[this.#connections++ % this.addresses.length]!
        this.#connection = await createConnection({ ...account, host, ssl: { ca: this.ca() }, connectTimeout: 5_000 })
        this.#connection.on('error', () => {})
      }
      return (await this.#connection.query<RowDataPacket[]>({ sql, timeout }))[0]
    } catch (error) {
      this.#connection?.destroy()
      this.#connection = undefined
      throw error
    }
  }

  async #work(): Promise<void> {
    // A run that is continued finds the rows of the failed one.
    for (let id = Date.now(); !this.#isStopped; id++, await sleep(pauseMs)) {
      try {
        for (const sql of [
          'BEGIN',
          `INSERT INTO orders VALUES (${id})`,
          `INSERT INTO payments VALUES (${id})`,
          'COMMIT',
        ])
          await this.#query(sql)
        this.#acknowledged.push(id)
        appendFileSync(this.path, `${id}\n`)
      } catch (error) {
        const { code = 'unknown', message } = error as NodeJS.ErrnoException
        if (!this.#failures.has(code)) console.log(`    SQL load: ${code}: ${message}`)
        this.#failures.set(code, (this.#failures.get(code) ?? 0) + 1)
      }
    }
  }

  async progress(): Promise<void> {
    const { length } = this.#acknowledged
    await waitFor('the SQL load makes progress', patienceMs, () => this.#acknowledged.length > length || undefined)
  }

  /** @returns a summary */
  async finish(): Promise<string> {
    this.#isStopped = true
    await this.#worker
    const idsOf = async (table: string): Promise<number[]> =>
      (await waitFor(table, patienceMs, () => this.#query(`SELECT id FROM ${table} ORDER BY id`), 1_000)).map(row =>
        Number(row['id']),
      )
    const orders = await idsOf('orders')
    const payments = await idsOf('payments')
    this.#connection?.destroy()
    assert.deepEqual(orders, payments)
    const stored = new Set(orders)
    assert.deepEqual(
      this.#acknowledged.filter(id => !stored.has(id)),
      [],
    )
    const failures = [...this.#failures].map(([code, count]) => `${count} ${code}`)
    return `${this.#acknowledged.length} SQL transactions were acknowledged; failed attempts: ${failures.join(', ') || 'none'}`
  }
}
