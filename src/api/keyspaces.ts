/** What the server keeps for each keyspace. Only keyspaces of the access file get here, which limits their number. */
import type { KarstClient } from '../client/client.js'
import { KeyspaceReplacedError } from '../client/errors.js'
import { IdempotencyRecords } from './idempotency.js'
import { SharedSnapshots } from './shared-snapshots.js'
import { Tables } from './tables.js'

export interface Keyspace {
  readonly client: KarstClient
  readonly snapshots: SharedSnapshots
  readonly tables: Tables
  readonly records: IdempotencyRecords
}

export class Keyspaces {
  readonly #open = new Map<string, Promise<Keyspace>>()

  constructor(readonly root: KarstClient) {}

  /** After a restore has given the name to another keyspace, one request fails, and the next one looks the name up again. */
  async use<T>(name: string, run: (keyspace: Keyspace) => Promise<T>): Promise<T> {
    const opening = this.#open.getOrInsertComputed(name, async () => {
      const client = await this.root.keyspace(/^\d+$/.test(name) ? Number(name) : name)
      return {
        client,
        snapshots: new SharedSnapshots(client),
        tables: new Tables(client),
        records: new IdempotencyRecords(client),
      }
    })
    let keyspace: Keyspace | undefined
    try {
      keyspace = await opening
      return await run(keyspace)
    } catch (error) {
      if ((keyspace === undefined || error instanceof KeyspaceReplacedError) && this.#open.get(name) === opening) {
        this.#open.delete(name)
        void keyspace?.client.close()
      }
      throw error
    }
  }
}
