/** A process may end or freeze after any `await`, and wake in a changed cluster. */
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import type { LargeTransaction } from '../../src/client/txn/large-transaction.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start({ pd: { mergeScheduleLimit: 0 } })
const { cluster } = world
const other = world.client()
await cluster.run(() => world.split('m'))
const pessimistic = { pessimistic: true }
const ignored = (): undefined => undefined

/** Each leaves work to the background. The two keys are in different regions. */
const endings: Record<string, (client: KarstClient, keys: readonly [string, string]) => Promise<unknown>> = {
  'an async commit': (client, keys) => client.transact(txn => putAll(txn, keys)),
  'a two-phase commit': (client, keys) => client.transact(txn => putAll(txn, keys), { asyncCommit: false }),
  'a pessimistic commit': (client, keys) =>
    client.transact(txn => txn.lock(keys).then(() => putAll(txn, keys)), pessimistic),
  'a commit that only locked': (client, keys) => client.transact(txn => txn.lock(keys), pessimistic),
  'a body that throws': (client, keys) =>
    client.transact(txn => txn.lock(keys).then(() => Promise.reject(new Error('no'))), pessimistic).catch(ignored),
  'a commit that conflicts': async (client, keys) => {
    const txn = client.begin()
    await txn.get(keys[1])
    await other.transact(rival => rival.put(keys[1], 'first'))
    putAll(txn, keys)
    await txn.commit().catch(ignored)
  },
  'a rollback': async (client, keys) => {
    const txn = client.begin(pessimistic)
    await txn.lock(keys)
    await txn.rollback()
  },
  'close()': async (client, keys) => {
    await client.lock(keys[0])
    await client.begin(pessimistic).lock(keys)
    await client.close()
  },
  'a large commit': async (client, keys) => {
    const txn = client.beginLarge()
    await txn.put(keys[0], 'value')
    await txn.commit()
  },
  'a large commit that conflicts': async (client, keys) => {
    const txn = await doomedLarge(client, keys)
    await txn.commit().catch(ignored)
  },
  'a large write that conflicts': async (client, keys) => {
    const txn = await doomedLarge(client, keys)
    await txn.put(keys[1], 'again').catch(ignored)
  },
  "close() in a lock's listener, during close()": async (client, keys) => {
    const lock = await client.lock(keys[0])
    await closeOnAbort(client, lock.signal, () => client.close())
  },
  "close() in a lock's listener, during release()": async (client, keys) => {
    const lock = await client.lock(keys[0])
    await closeOnAbort(client, lock.signal, () => lock.release())
  },
}

/** A large transaction that has locked the first key, and whose flush of the second is about to conflict. */
async function doomedLarge(client: KarstClient, keys: readonly [string, string]): Promise<LargeTransaction> {
  const txn = client.beginLarge({ flushBytes: 1 })
  await txn.put(keys[0], 'value')
  await cluster.pause(100)
  await other.transact(rival => rival.put(keys[1], 'first'))
  await txn.put(keys[1], 'value')
  return txn
}

function closeOnAbort(client: KarstClient, signal: AbortSignal, cause: () => unknown): Promise<void> {
  return new Promise(resolve => {
    signal.addEventListener('abort', () => resolve(client.close()))
    cause()
  })
}

function putAll(txn: Transaction, keys: readonly string[]): void {
  for (const key of keys) txn.put(key, 'value')
}

// What a frozen process has written to its sockets still arrives. txn.process.test.ts has real exits.
cluster.test('nobody waits for a process that is frozen as soon as a call settles', async t => {
  for (const [name, ending] of Object.entries(endings)) {
    const keys = [`a/${name}`, `z/${name}`] as const
    const env = cluster.machine()
    await ending(cluster.connection(env).client, keys)
    cluster.freeze([env])
    await cluster.pause(100)
    const txn = other.begin(pessimistic)
    await t.resolves(txn.lock(keys, { waitMs: 0 }), name)
    await txn.rollback()
    const lock = await other.tryLock(keys[0])
    t.ok(lock, name)
    await lock?.release()
  }
})

cluster.test('an aborted wait for a lock has left the queue when it rejects', async t => {
  const held = await other.lock('awaited')
  const env = cluster.machine()
  const { client } = cluster.connection(env)
  await t.rejects(client.lock('awaited', { signal: cluster.timeout(500) }), { code: 'Aborted' })
  cluster.freeze([env])
  await held.release()
  t.ok(await other.tryLock('awaited'))
})

cluster.test('a response from before a freeze does not prove the connection', async t => {
  const env = cluster.machine()
  const { client } = cluster.connection(env)
  await client.raw.put('woken', '0')
  // The response arrives after the link's next tick is due, so the tick runs first.
  const thawStores = cluster.freeze(cluster.world.storeHosts)
  const reading = client.raw.get('woken', { timeoutMs: 60_000 })
  await new Promise<void>(resolve => env.defer(resolve))
  env.node.pause()
  await cluster.pause(1_100)
  thawStores()
  await cluster.pause(6_000)
  env.node.resume()
  await reading
  cluster.world.resetConnections(env.node)
  t.match(await client.raw.compareAndSwap('woken', '0', '1'), { swapped: true })
})

cluster.test('close() resolves while the cluster does not respond, and again for a second call', async t => {
  const client = world.client()
  await client.lock('unreleased')
  const thaw = cluster.freeze(cluster.world.storeHosts)
  const startMs = cluster.nowMs
  await Promise.all([client.close(), client.close()])
  t.equal(Math.round((cluster.nowMs - startMs) / 100), 10)
  thaw()
})

void t.test('a process that wakes after all stores have restarted writes without an unknown outcome', async t => {
  const own = await TxnWorld.start()
  const { cluster: changed } = own
  await changed.run(async () => {
    const env = changed.machine()
    const { client } = changed.connection(env)
    await client.raw.put('counter', '0')
    await client.transact(txn => txn.put('key', 'before'))
    const thaw = changed.freeze([env], 'lost')
    await own.split('k')
    for (const at of [0, 1, 2]) {
      changed.killStore(at)
      await changed.startStore(at)
    }
    await changed.pause(6_000)
    thaw()
    env.node.clock.jumpWall(6_000)
    t.match(await client.raw.compareAndSwap('counter', '0', '1'), { swapped: true })
    await client.transact(async txn => txn.put('key', `${fromUtf8((await txn.get('key'))!)} and after`))
    t.equal(fromUtf8((await own.client().snapshot().get('key'))!), 'before and after')
  })
})
