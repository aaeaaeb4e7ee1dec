// @ts-check
// A put and a transaction against a cluster on disk in this process.
import assert from 'node:assert/strict'
import { startCluster } from 'karst'

const cluster = await startCluster({ stores: 1, dataDir: 'library-data' })
try {
  const client = cluster.client({ timeoutMs: 60_000 })
  await client.raw.put('raw', 'one')
  await client.transact(txn => { txn.put('txn', 'two') })
  const values = [await client.raw.get('raw'), await client.snapshot().get('txn')]
  assert.deepEqual(values.map(value => new TextDecoder().decode(value)), ['one', 'two'])
} finally {
  await cluster.close()
}
