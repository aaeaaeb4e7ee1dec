import assert from 'node:assert/strict'
import { ObservedClient } from '../observed-client.js'
import type { SimCluster } from '../sim-cluster.js'
import type { Coverage } from './session.js'

/** A keyspace of its own, because the model does not hold the records of locks. */
const keyspace = 9

/** Passes one lock through each way to acquire it. `karst sim scenario locks` is the model of locks under faults. */
export async function runLocks(cluster: SimCluster, coverage: Coverage): Promise<void> {
  const owner = coverage.of(new ObservedClient(cluster, { timeoutMs: 60_000 }).client)
  const client = coverage.of(await owner.keyspace(keyspace))
  const first = await client.lock('model', { ttlMs: 60_000 })
  assert.equal(await client.tryLock('model'), undefined)
  assert.equal((await client.election('model').leader())?.token, first.token)
  await first.release()
  assert.ok((await client.withLock('model', lock => lock.token)) > first.token)
  await assert.rejects(
    client.transact(() => {}, { fence: first }),
    { code: 'LockLost' },
  )
  owner.close()
}
