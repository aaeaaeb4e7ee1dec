/** A table whose rows expire, in virtual time. */
import type { KarstClient } from '../../../src/client/client.js'
import { openTable, type RowOf, type Table } from '../../../src/client/table/index.js'
import { expiryQueuePrefix } from '../../../src/meta/expiry-queue.js'
import { simulatedQueries } from '../../../src/sim/cluster/queries.js'
import type { SimClusterOptions } from '../sim-cluster.js'
import { TxnWorld } from '../txn-kit.js'
import { keysUnder, prefixOf } from './alter-kit.js'

export const hourMs = 3_600_000
const columns = { id: 'integer', user: 'text', token: 'text?', until: 'timestamp?' } as const
export type Session = RowOf<typeof columns>
export type Sessions = Table<Session, 'id'>
export const sessionsDefinition = {
  columns,
  primaryKey: ['id'],
  indexes: { byUser: { columns: ['user'] }, byToken: { columns: ['token'], unique: true } },
  expiresAt: 'until',
} as const

export class ExpiryWorld extends TxnWorld {
  readonly #clock = this.cluster.machine().clock

  static override async start(options?: SimClusterOptions): Promise<ExpiryWorld> {
    return new ExpiryWorld((await TxnWorld.start({ queries: simulatedQueries, ...options })).cluster)
  }

  readonly after = (ms: number): Date => new Date(this.#clock.wallMs() + ms)

  /** A row that expires after so many ms; null: never. */
  readonly session = (id: number, ms: number | null, token = `t${id}`): Session => ({
    id,
    user: `u${id % 2}`,
    token,
    until: ms === null ? null : this.after(ms),
  })
}

export async function createSessions(
  client: KarstClient,
  name: string,
  rows: Session[],
  alterable = true,
): Promise<Sessions> {
  const sessions = await openTable(client, { ...sessionsDefinition, name, alterable })
  await client.transact(txn => sessions.insert(txn, rows))
  return sessions
}

/** The number of the table's stored keys, with its entries in the expiry queue. */
export async function storedKeys(client: KarstClient, name: string, prefix?: string): Promise<number> {
  const own = prefix ?? (await prefixOf(client, name))
  const queued = (await keysUnder(client, expiryQueuePrefix)).filter(key => key.includes(own))
  return queued.length + (await keysUnder(client, own)).length
}

/** A row has two index entries, a claim and an entry in the queue. */
export const keysPerRow = 5
