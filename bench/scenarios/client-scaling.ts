/**
 * Runs each client operation at a usual size and at ten times that size, against a one-store cluster in this process, and prints the
 * processor time of the process. A ratio near 10 is linear. Usage: node dist/bench/scenarios/client-scaling.js [WORD]
 */
import { startCluster } from '../../src/index.js'
import type { KarstClient, Transaction } from '../../src/index.js'

interface Case {
  readonly size: number
  readonly prepare?: (client: KarstClient, keys: readonly string[]) => Promise<unknown>
  readonly run: (client: KarstClient, keys: readonly string[], prefix: string) => Promise<unknown>
}

const long = { timeoutMs: 120_000, withinMs: 120_000 }
const value = new Uint8Array(100)
const putAll = (txn: Transaction, keys: readonly string[], bytes = value): void => {
  for (const key of keys) txn.put(key, bytes)
}
const commitAll = (client: KarstClient, keys: readonly string[]): Promise<void> =>
  client.transact(txn => {
    putAll(txn, keys)
  }, long)
const rawPutAll = (client: KarstClient, keys: readonly string[]): Promise<void> =>
  client.raw.batchPut(
    keys.map(key => [key, value]),
    long,
  )
const pessimistic = (client: KarstClient, body: (txn: Transaction) => Promise<unknown>): Promise<unknown> =>
  client.transact(body, { ...long, pessimistic: true })

const cases: Record<string, Case> = {
  'raw batchPut': { size: 5_000, run: rawPutAll },
  'raw batchGet': { size: 5_000, prepare: rawPutAll, run: (client, keys) => client.raw.batchGet(keys, long) },
  'raw batchDelete': { size: 5_000, prepare: rawPutAll, run: (client, keys) => client.raw.batchDelete(keys, long) },
  'raw scan': {
    size: 5_000,
    prepare: rawPutAll,
    run: (client, _, prefix) => client.raw.reverseScan({ prefix }, long).toArray(),
  },
  'concurrent raw gets': {
    size: 3_000,
    run: (client, keys) => Promise.all(keys.map(key => client.raw.get(key, long))),
  },
  'concurrent raw gets of a new client': {
    size: 10_000,
    run: (_, keys) => {
      const fresh = cluster.client()
      return Promise.all(keys.map(key => fresh.raw.get(key, long)))
    },
  },
  commit: { size: 3_000, run: commitAll },
  'snapshot batchGet': {
    size: 3_000,
    prepare: commitAll,
    run: (client, keys) => client.snapshot().batchGet(keys, long),
  },
  'snapshot scan': {
    size: 3_000,
    prepare: commitAll,
    run: (client, _, prefix) => client.snapshot().scan({ prefix }, long).toArray(),
  },
  lock: { size: 2_000, run: (client, keys) => pessimistic(client, txn => txn.lock(keys)) },
  'getForUpdate one by one': {
    size: 200,
    run: (client, keys) =>
      pessimistic(client, async txn => {
        for (const key of keys) await txn.getForUpdate(key)
      }),
  },
  'put, then scan one row': {
    size: 500,
    run: async (client, keys, prefix) => {
      const txn = client.begin(long)
      for (const key of keys) {
        txn.put(key, value)
        await txn.scan({ prefix }, { limit: 1 }).toArray()
      }
      await txn.rollback()
    },
  },
  'scan one row, then delete it': {
    size: 100,
    prepare: commitAll,
    run: (client, keys, prefix) =>
      client.transact(async txn => {
        for (let left = keys.length; left > 0; left--)
          for await (const row of txn.scan({ prefix }, { limit: 1 })) txn.delete(row.key)
      }, long),
  },
  'large transaction': {
    size: 3_000,
    run: async (client, keys) => {
      const txn = client.beginLarge({ flushBytes: 100_000 })
      for (const key of keys) await txn.put(key, value)
      await txn.commit(long)
    },
  },
  'concurrent transactions': {
    size: 500,
    run: (client, keys) => Promise.all(keys.map(key => commitAll(client, [key]))),
  },
  'lock and delete values of 100 kB': {
    size: 200,
    prepare: (client, keys) =>
      client.transact(txn => {
        putAll(txn, keys, new Uint8Array(100_000))
      }, long),
    run: (client, keys) =>
      pessimistic(client, async txn => {
        await txn.lock(keys)
        for (const key of keys) txn.delete(key)
      }),
  },
}

const cluster = await startCluster({ stores: 1 })
const client = cluster.client()
let runs = 0

async function cpuMs({ prepare, run }: Case, size: number): Promise<number> {
  const prefix = `${runs++}/`
  const keys = Array.from({ length: size }, (_, at) => `${prefix}${(at * 7_919) % size}`)
  // A scan waits for the locks of the commit before it, so that their resolution is counted where it belongs.
  const settle = (): Promise<unknown> =>
    client
      .snapshot()
      .scan({ prefix }, { ...long, keysOnly: true })
      .toArray()
  await prepare?.(client, keys)
  await settle()
  const before = process.cpuUsage()
  await run(client, keys, prefix)
  const { user, system } = process.cpuUsage(before)
  await settle()
  return (user + system) / 1_000
}

try {
  for (const [name, one] of Object.entries(cases).filter(([name]) => name.includes(process.argv[2] ?? ''))) {
    await cpuMs(one, one.size)
    const [usual, tenfold] = [await cpuMs(one, one.size), await cpuMs(one, 10 * one.size)]
    console.log(
      `${name}: ${one.size} keys ${usual.toFixed(0)} ms, ten times ${tenfold.toFixed(0)} ms, ratio ${(tenfold / usual).toFixed(1)}`,
    )
  }
} finally {
  await cluster.close()
}
