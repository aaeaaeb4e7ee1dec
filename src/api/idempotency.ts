/** Makes a call with an `Idempotency-Key` apply once. Its record is a row that commits with the call, and expires by itself. */
import type { KarstClient } from '../client/client.js'
import { TableDroppedError } from '../client/table/errors.js'
import { openTable } from '../client/table/table.js'
import type { JsonObject } from '../client/table/values.js'
import { Transaction } from '../client/txn/transaction.js'
import type { TransactOptions } from '../client/txn/txn-options.js'
import { ApiError } from './errors.js'
import { apiLimits } from './limits.js'
import { ownTablePrefix } from './tables.js'

export interface IdempotentCall {
  readonly caller: string
  readonly key: string
  /** Of the request's body. */
  readonly digest: string
}

export interface Outcome {
  readonly status: number
  readonly body: object
}

/** This definition is a stored format: servers of all releases open it. */
const openRecords = (client: KarstClient) =>
  openTable(client, {
    name: `${ownTablePrefix}idempotency`,
    columns: { caller: 'text', key: 'text', digest: 'text', status: 'integer', body: 'json', expires: 'timestamp' },
    primaryKey: ['caller', 'key'],
    expiresAt: 'expires',
  })

export class IdempotencyRecords {
  #table: ReturnType<typeof openRecords> | undefined

  constructor(readonly client: KarstClient) {}

  /** Returns the recorded outcome of the call. If there is none, it runs `body`, and records its outcome in the same transaction. */
  async once(
    { caller, key, digest }: IdempotentCall,
    body: (txn: Transaction) => Promise<Outcome>,
    options: TransactOptions,
  ): Promise<Outcome> {
    const table = await (this.#table ??= openRecords(this.client).catch((error: unknown) => {
      this.#table = undefined
      throw error
    }))
    const run = async (txn: Transaction): Promise<Outcome> => {
      // Concurrent copies of a call all write this row, so one commits, and the others find it when they are retried.
      const record = await table.get(txn, { caller, key })
      if (record?.digest === digest) return { status: record.status, body: record.body as JsonObject }
      if (record !== undefined)
        throw new ApiError('IdempotencyKeyReused', 'this Idempotency-Key was used with another body: use a new key')
      const outcome = await body(txn)
      // The cluster's time, because this machine's clock could be so far behind that the record would expire at once.
      const access = Transaction.accessOf(txn)
      const wallTimeMs = await (await access.reads({})).timeOfDay(access.deadline({}))
      const expires = new Date(wallTimeMs + apiLimits.idempotencyMs)
      await table.upsert(txn, {
        caller,
        key,
        digest,
        status: outcome.status,
        body: outcome.body as JsonObject,
        expires,
      })
      return outcome
    }
    return await this.client.transact(run, options).catch((error: unknown) => {
      if (!(error instanceof TableDroppedError && error.table === table.name)) throw error
      this.#table = undefined
      throw new ApiError('Unavailable', 'the idempotency records were dropped or restored: send the request again')
    })
  }
}
