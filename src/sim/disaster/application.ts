/** One tenant's application. It keeps its fencing tokens and its copy of the orders outside the cluster, so no disaster takes them back. */
import type { KarstClient } from '../../client/client.js'
import { MissedIngestError } from '../../client/errors.js'
import { LockLostError } from '../../client/fencing/errors.js'
import { openTable } from '../../client/table/table.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { OracleFailure } from '../failure.js'

const file = 'sim/disaster/application.ts'
const rules = {
  rows: 'each name gets its own rows',
  consumer: 'a consumer equals the cluster or has an error',
  falseAlarm: 'only a new history refuses a position',
  fence: 'a superseded fencing token never commits',
  tokens: 'fencing tokens increase',
} as const
const prefix = 'order/'
const definition = { name: 'orders', columns: { id: 'text' }, primaryKey: ['id'] } as const

/** The orders that a keyspace has now, sorted. */
export const ordersIn = async (client: KarstClient): Promise<string[]> =>
  (await client.snapshot().scan({ prefix }).toArray()).map(({ value }) => fromUtf8(value)).sort()

export class Application {
  /** Whether the keyspace has begun a new history since the consumer saved its position. */
  mayBeRefused = false
  readonly #tokens: bigint[] = []
  #saved: { readonly position: string; readonly orders: readonly string[] } | undefined

  constructor(readonly name: string) {}

  /** Writes an order as a key and as a table's row. It may be repeated. */
  async write(client: KarstClient, order: string): Promise<void> {
    const table = await openTable(client, definition)
    await client.transact(async txn => {
      txn.put(prefix + order, order)
      if ((await table.get(txn, { id: order })) === undefined) await table.insert(txn, { id: order })
    })
  }

  /** Takes over the lock, and dies with it. */
  async lock(client: KarstClient): Promise<void> {
    const { token } = await client.lock('job', { ttlMs: 1_000 })
    if (this.#tokens.some(earlier => earlier >= token))
      this.#fail(rules.tokens, `${token} follows ${this.#tokens.join()}`)
    this.#tokens.push(token)
  }

  /** Resumes from the saved position, or starts again if that is refused. */
  async consume(client: KarstClient, expected: readonly string[]): Promise<void> {
    const nowTs = await client.pd.tso(1)
    // This change tells the consumer that it has reached the present.
    await client.transact(txn => txn.delete(prefix))
    const orders = [...(this.#saved?.orders ?? [])]
    const watch = client.watch({ prefix, ...(this.#saved ? { from: this.#saved.position } : { withState: true }) })
    try {
      for await (const { type, changes, commitTs } of watch.transactions()) {
        orders.push(...changes.flatMap(({ value }) => (value ? fromUtf8(value) : [])))
        if (type !== 'state' && commitTs > nowTs) break
      }
    } catch (error) {
      if (!(error instanceof MissedIngestError)) throw error
      if (!this.mayBeRefused || this.#saved === undefined) this.#fail(rules.falseAlarm, error.message)
      this.#saved = undefined
      return await this.consume(client, expected)
    }
    this.#compare(rules.consumer, orders, expected)
    this.#saved = { position: watch.position!, orders }
    this.mayBeRefused = false
  }

  /** @param all  every order that any application has written */
  async check(client: KarstClient, expected: readonly string[], all: readonly string[]): Promise<void> {
    const table = await openTable(client, definition)
    const snapshot = client.snapshot()
    const values = await Promise.all(all.map(order => snapshot.get(prefix + order)))
    this.#compare(
      rules.rows,
      values.flatMap(value => (value ? fromUtf8(value) : [])),
      expected,
    )
    const rows = await Promise.all(all.map(id => table.get(snapshot, { id })))
    this.#compare(
      rules.rows,
      rows.flatMap(row => row?.id ?? []),
      expected,
    )
    for (const token of this.#tokens.slice(0, -1)) {
      try {
        await client.transact(txn => txn.put('fenced', 'late'), { fence: { name: 'job', token } })
        this.#fail(rules.fence, `${token} has committed after ${this.#tokens.at(-1)!}`)
      } catch (error) {
        if (!(error instanceof LockLostError)) throw error
      }
    }
    await this.consume(client, expected)
  }

  #compare(rule: string, found: readonly string[], expected: readonly string[]): void {
    const text = (orders: readonly string[]): string => [...new Set(orders)].sort().join(', ') || 'nothing'
    if (text(found) !== text(expected)) this.#fail(rule, `it has ${text(found)}, and not ${text(expected)}`)
  }

  #fail(rule: string, facts: string): never {
    throw new OracleFailure(rule, file, `${this.name}: ${facts}`)
  }
}
