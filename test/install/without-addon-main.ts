/** Uses each feature of a cluster in memory, and prints the results as JSON. without-addon.test.ts runs it without the addon. */
import { Client, credentials } from '@grpc/grpc-js'
import { count, openTable, startCluster, type KarstClient } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

const textOf = (bytes: Uint8Array | undefined): string | null => (bytes ? new TextDecoder().decode(bytes) : null)

async function keys(client: KarstClient): Promise<object> {
  await client.raw.put('kept', 'raw')
  await client.raw.put('session', 'ada', { ttlSeconds: 1 })
  const watch = client.watch({ prefix: 'job/' })
  const secondLock = await client.withLock('report', async fence => {
    await client.transact(txn => txn.put('job/1', 'queued'), { fence, pessimistic: true })
    return await client.tryLock('report')
  })
  let watched
  for await (const { value } of watch) {
    watched = textOf(value)
    break
  }
  await waitFor(
    'the key to expire',
    patienceMs,
    async () => (await client.raw.get('session')) === undefined || undefined,
  )
  return { watched, isLockExclusive: secondLock === undefined }
}

async function queries(client: KarstClient): Promise<object> {
  const orders = await openTable(client, {
    name: 'orders',
    columns: { id: 'integer', customer: 'text', price: 'double', note: 'text?' },
    primaryKey: ['id'],
    indexes: { byCustomer: { columns: ['customer', 'price'] } },
  })
  const rows = [
    { id: 1, customer: 'ada', price: 12.5, note: null },
    // It does not fit the heap of a batch.
    { id: 2, customer: 'ada', price: -2, note: 'x'.repeat(1_200_000) },
    { id: 3, customer: 'bob', price: 7, note: 'gift' },
  ]
  await client.transact(txn => orders.insert(txn, rows))
  const ofAda = orders.query().where(row => row.customer.eq('ada'))
  return {
    notes: (await orders.query().select('note').toArray()).map(({ note }) => note?.length ?? null),
    byIndex: await ofAda.select('id', 'price').orderBy('price').toArray(),
    groups: await orders
      .query()
      .groupBy('customer')
      .aggregate(row => ({ orders: count(), spent: row.price.sum() }))
      .orderBy('customer')
      .toArray(),
    withOwnWrites: await client.transact(async txn => {
      await orders.insert(txn, { id: 4, customer: 'bob', price: 1 })
      return await orders
        .query(txn)
        .where(row => row.price.gt(0))
        .count()
    }),
  }
}

function grpcFailure(address: string): Promise<object> {
  const client = new Client(address, credentials.createInsecure())
  const same = (bytes: Buffer): Buffer => bytes
  return new Promise(resolve => {
    client.makeUnaryRequest('/pdpb.PD/GetMembers', same, same, Buffer.alloc(0), error => {
      client.close()
      resolve({ code: error?.code, details: error?.details })
    })
  })
}

async function pageStatuses(address: string, paths: readonly string[]): Promise<number[]> {
  return await Promise.all(paths.map(async path => (await fetch(`http://${address}${path}`)).status))
}

const warnings: unknown[] = []
process.on('warning', warning => warnings.push({ ...warning, message: warning.message }))
const onDisk = await startCluster({ dataDir: process.argv[2]! }).catch((error: Error) => error.message)
await (await startCluster({ stores: 0 })).close()

const errors: string[] = []
const cluster = await startCluster({
  log: (_node, level, event) => void (level === 'error' && errors.push(event)),
})
const client = cluster.client({ timeoutMs: patienceMs })
const pd = cluster.pdAddresses[0]!
const store = cluster.stores[1]!
const results = {
  onDisk,
  grpc: [await grpcFailure(pd), await grpcFailure(store.standardGrpcAddress)],
  keys: await keys(client),
  queries: await queries(client),
  pages: [
    ...(await pageStatuses(cluster.pdStatusAddresses[0]!, ['/dashboard/', '/dashboard/api/overview', '/metrics'])),
    ...(await pageStatuses(pd, ['/pd/api/v1/stores'])),
    ...(await pageStatuses(store.statusAddress, ['/status', '/metrics'])),
  ],
}
await cluster.killStore(0)
// A write that is sent before the client sees its connection close is undetermined. A read is retried.
await client.raw.get('later')
await client.raw.put('later', 'without a store')
await cluster.startStore(0)
await cluster.stopStore(1)
const afterFailures = [textOf(await client.raw.get('kept')), textOf(await client.raw.get('later'))]
await cluster.close()
console.log(JSON.stringify({ ...results, afterFailures, warnings, errors }))
