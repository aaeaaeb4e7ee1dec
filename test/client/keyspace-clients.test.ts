/** `client.keyspace`. test/tenancy/tenants.test.ts counts real sockets, and test/backup/replaced-keyspace.test.ts has a restore. */
import type { KarstClient } from '../../src/client/client.js'
import { openTable } from '../../src/client/table/table.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { ObservedClient } from './observed-client.js'
import { SimCluster } from './sim-cluster.js'

const cluster = await SimCluster.start()
const { pd } = cluster.connection()
const textAt = async (client: KarstClient, key: string): Promise<string | undefined> => {
  const value = await client.snapshot().get(key)
  return value && fromUtf8(value)
}
const nameOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'resolved',
    (error: Error) => error.name,
  )

cluster.test('keyspaces share nothing but connections and options', async t => {
  await pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
  const { client } = new ObservedClient(cluster, { keyspace: 3, isolation: 'serializable' })
  const all = [client, await client.keyspace('shop'), await client.keyspace(2)]
  for (const [at, one] of all.entries()) {
    await one.transact(txn => txn.put('k', `txn ${at}`))
    await one.raw.put('k', `raw ${at}`)
    t.ok(await one.tryLock('job'))
  }
  for (const [at, keyspace] of [3, 1, 2].entries()) {
    const { client: direct } = new ObservedClient(cluster, { keyspace })
    t.same([await textAt(direct, 'k'), fromUtf8((await direct.raw.get('k'))!)], [`txn ${at}`, `raw ${at}`])
  }
  t.throws(() => all[1]!.beginLarge(), { message: /serializable/ })
  const table = await openTable(all[1]!, { name: 't', columns: { id: 'integer' }, primaryKey: ['id'] })
  await t.rejects(table.get(all[2]!.snapshot(), { id: 1 }), { message: /opened in keyspace 1/ })
  t.equal(await all[2]!.keyspace('shop'), all[1])
  await client.close()
})

cluster.test('a keyspace that cannot be used is refused', async t => {
  await pd.changeKeyspace({ action: 'create', name: 'off', id: 4 })
  const { client } = new ObservedClient(cluster)
  const earlier = await client.keyspace('off')
  await pd.changeKeyspace({ action: 'disabled', name: 'off' })
  await t.rejects(client.keyspace('off'), { name: 'InvalidArgumentError', message: /is disabled/ })
  await t.rejects(earlier.raw.get('k'), { name: 'InvalidArgumentError' })
  for (const bad of ['none', '', '7', -1, 1.5, NaN, 2 ** 24, 16_777_214, undefined, null, {}])
    t.equal(await nameOf(client.keyspace(bad as string)), 'InvalidArgumentError', JSON.stringify(bad))
  await t.resolves(client.raw.get('k'))
})

cluster.test('the last user of a keyspace closes it, and nothing else', async t => {
  const own = new ObservedClient(cluster)
  const [first, second, other] = await Promise.all([5, 5, 6].map(id => own.client.keyspace(id)))
  await first!.close()
  const lock = await second!.lock('job')
  const watching = nameOf(second!.watch({ prefix: 'w' })[Symbol.asyncIterator]().next())
  await second!.begin({ pessimistic: true }).lock(['held'])
  own.deliver = name => (name === 'RawGet' ? 'broken' : 'normal')
  const retrying = nameOf(second!.raw.get('k'))
  await cluster.pause(500)
  await second!.close()
  const closedAtMs = cluster.nowMs
  t.same([await retrying, await watching, lock.signal.aborted], ['ClosedError', 'ClosedError', true])
  t.ok(cluster.nowMs - closedAtMs < 100)
  t.equal(await nameOf(second!.keyspace(6)), 'ClosedError')
  const sent = own.sent.length
  await cluster.pause(30_000)
  t.same(own.sent.slice(sent), [], 'nothing of it keeps running')

  const again = await own.client.keyspace(5)
  await second!.close()
  t.ok(await again.tryLock('job'))
  await again.begin({ pessimistic: true }).lock(['held'], { waitMs: 0 })
  for (const one of [own.client, other!]) await t.resolves(textAt(one, 'k'))
  await own.client.close()
})

cluster.test('the first client closes the others, and waits for their commits and rollbacks', async t => {
  const own = new ObservedClient(cluster)
  const committing = await own.client.keyspace(7)
  const locking = await own.client.keyspace(8)
  await locking.begin({ pessimistic: true }).lock(['held'])
  own.deliver = name => (name === 'KvCommit' ? { delay: 500 } : 'normal')
  await committing.transact(txn => txn.put('k', 'v'), { onePc: false })
  // Its close has begun, and still needs the connections.
  void committing.close()
  const late = nameOf(own.client.keyspace('DEFAULT'))
  const closing = own.client.close()
  t.same([await late, await nameOf(locking.raw.get('k'))], ['ClosedError', 'ClosedError'])
  await closing
  const reader = new ObservedClient(cluster, { keyspace: 7 })
  t.same([await textAt(reader.client, 'k'), reader.sent], ['v', ['KvGet']], 'the reader met no lock')
  await t.resolves((await reader.client.keyspace(8)).begin({ pessimistic: true }).lock(['held'], { waitMs: 0 }))
})
