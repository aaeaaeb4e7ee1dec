import { setTimeout as sleep } from 'node:timers/promises'
import type { KarstClient } from '../../client/client.js'
import { toTxnKey } from '../../client/txn/keys.js'
import { ignore } from '../../common/assert.js'
import { engineKeyOf, wireKeyOfText } from '../../rawkv/codec.js'
import type { Connection } from '../../client/connect/connection.js'
import { regionFrom } from '../ctl/ctl-scatter.js'

/** Rows per table. The demo overwrites them, so it can run indefinitely. */
const tables = { item: 1_200, order: 1_200, user: 1_200 }
const regionRows = 100
const accounts = 50
const value = 'v'.repeat(200)
/** Limit on requests in flight, so that they do not pile up while the cluster has a fault. */
const openMax = 256
const orderRowsPerSecond = 8
const lockHeldMs = 1_500

const keyOf = (table: string, row: number): string => `demo/${table}/${String(Math.floor(row)).padStart(4, '0')}`
const rowsOf = (step: number): string[] =>
  Object.entries(tables).flatMap(([table, rows]) =>
    Array.from({ length: rows / step }, (_, at) => keyOf(table, at * step)),
  )

/** Extra load on top of the steady load. */
export type Stress = 'hot reads' | 'hot lock' | 'none'
export const hotItem = keyOf('item', 7 * regionRows)

/** Splits `demo/…` into regions, fills them and scatters them. Safe to run again. */
export async function prepareDemo(connection: Connection): Promise<void> {
  const borders = [...rowsOf(regionRows).map(key => wireKeyOfText(0, key)), toTxnKey(0, keyOf('account', 0))]
  const regions = []
  for (const border of borders.reverse()) regions.push(await regionFrom(connection, engineKeyOf(border)))
  await connection.client.raw.batchPut(rowsOf(1).map(key => ({ key, value })))
  await connection.pd.scatterRegions(regions, 'demo')
}

/** Simulates a small shop: items and users are read, orders are written in key order, and payments are transactions. */
export class DemoLoad {
  readonly #client: KarstClient
  #open = 0
  #queued = 0

  constructor(client: KarstClient) {
    this.#client = client
  }

  /** Starts the requests of one 100 ms tick. @param seconds  time since the demo began */
  tick(seconds: number, stress: Stress): void {
    const { raw } = this.#client
    const bell = (): number => Math.random() + Math.random() + Math.random() - 1.5
    const user = (): string => keyOf('user', tables.user * (0.5 + 0.25 * Math.sin(seconds / 20) + bell() / 6))
    const order = (): string =>
      keyOf('order', (seconds * orderRowsPerSecond + Math.random() * regionRows) % tables.order)
    this.#begin(8, () => raw.get(keyOf('item', tables.item * Math.random() ** 2)))
    this.#begin(10, () => raw.get(user()))
    this.#begin(3, () => raw.get(order()))
    this.#begin(3, () => raw.put(order(), value))
    this.#begin(1, () => raw.put(user(), value))
    this.#begin(1, () => this.#pay(1 + Math.random() * accounts, 0))
    if (stress === 'hot reads') this.#begin(30, () => raw.get(keyOf('item', regionRows * (7.5 + bell()))))
    if (stress === 'hot lock' && this.#queued < 3) {
      this.#begin(1, () => {
        this.#queued++
        return this.#pay(0, lockHeldMs).finally(() => {
          this.#queued--
        })
      })
    }
  }

  async #pay(account: number, holdMs: number): Promise<void> {
    await this.#client.transact(
      async txn => {
        await txn.getForUpdate(keyOf('account', account))
        await sleep(holdMs)
        txn.put(keyOf('account', account), String(Date.now()))
      },
      { pessimistic: true },
    )
  }

  #begin(count: number, request: () => Promise<unknown>): void {
    for (let left = count; left > 0 && this.#open < openMax; left--) {
      this.#open++
      void request()
        .catch((error: unknown) => {
          ignore(error, 'people may break the cluster as they like')
        })
        .then(() => {
          this.#open--
        })
    }
  }
}
