/** Serializable transactions whose check should cost the same on a busy or old store. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openTable, startCluster, type KarstClient } from '../../../src/index.js'

/** One store on RocksDB, in this process. */
export interface Site {
  readonly client: KarstClient
  /** The sum of some of the store's counters. */
  counted(...names: string[]): Promise<number>
  close(): Promise<void>
}

export async function openSite(): Promise<Site> {
  const dataDir = mkdtempSync(join(tmpdir(), 'karst-read-checks-'))
  const cluster = await startCluster({ stores: 1, dataDir, timeoutMs: 120_000 })
  return {
    client: cluster.client({ timeoutMs: 120_000 }),
    async counted(...names) {
      const page = await (await fetch(`http://${cluster.stores[0]!.statusAddress}/metrics`)).text()
      const valueOf = (name: string): number => Number(new RegExp(`^karst_${name}\\S* (\\S+)$`, 'm').exec(page)?.[1])
      return names.reduce((sum, name) => sum + valueOf(name), 0)
    },
    async close() {
      await cluster.close()
      rmSync(dataDir, { recursive: true, force: true })
    },
  }
}

/** Runs a piece of work, and returns its cost. */
export type Measure = (work: () => Promise<unknown>) => Promise<number>

const batchKeys = 1_000
/** Only these commits leave the tombstones of locks. */
const twoPhases = { asyncCommit: false, onePc: false } as const
const keyOf = (prefix: string, at: number): string => `${prefix}${1e8 + at}`

/** Puts a value into `count` keys, or deletes them. */
export async function writeKeys(client: KarstClient, prefix: string, count: number, value?: string): Promise<void> {
  for (let first = 0; first < count; first += batchKeys)
    await client.transact(txn => {
      for (let at = first; at < Math.min(count, first + batchKeys); at++) {
        if (value === undefined) txn.delete(keyOf(prefix, at))
        else txn.put(keyOf(prefix, at), value)
      }
    }, twoPhases)
}

/** @returns a function that measures the commit after a query for `count` ids, with that many unrelated writes in between */
export async function idQueries(
  client: KarstClient,
  count: number,
): Promise<(unrelated: number, measure: Measure) => Promise<number>> {
  const table = await openTable(client, { name: 'items', columns: { id: 'integer' }, primaryKey: ['id'] })
  const rows = Array.from({ length: 2 * count }, (_, id) => ({ id }))
  await client.transact(txn => table.insert(txn, rows))
  const ids = Array.from({ length: count }, (_, at) => 2 * at)
  return async (unrelated, measure) => {
    const txn = await client.begin()
    const found = await table
      .query(txn)
      .where(({ id }) => id.in(ids))
      .toArray()
    txn.put('found', String(found.length))
    await writeKeys(client, 'unrelated/', unrelated, 'value')
    return await measure(() => txn.commit())
  }
}

/** @param passed  the items that have gone through the queue already @returns a function that measures the taking of `count` more */
export async function queue(
  client: KarstClient,
  passed: number,
): Promise<(count: number, measure: Measure) => Promise<number>> {
  await writeKeys(client, 'queue/', passed, 'item')
  await writeKeys(client, 'queue/', passed)
  let next = passed
  return async (count, measure) => {
    await client.transact(txn => {
      for (let left = count; left > 0; left--) txn.put(keyOf('queue/', next++), 'item')
    })
    return await measure(async () => {
      for (let left = count; left > 0; left--)
        await client.transact(async txn => {
          const [first] = await txn.scan({ prefix: 'queue/' }, { limit: 1 }).toArray()
          txn.delete(first!.key)
        })
    })
  }
}
