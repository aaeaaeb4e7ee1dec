/** The client beside a store that is paused together with its clock (docs/design/pauses.md). */
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import type { TxnOptions } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { StoreHost } from '../../src/sim/cluster/store-host.js'
import { SimCluster } from './sim-cluster.js'

const increment = (client: KarstClient, options: TxnOptions): Promise<unknown> =>
  client.transact(async txn => {
    const value = await txn.get('counter')
    txn.put('counter', String(Number(value === undefined ? 0 : fromUtf8(value)) + 1))
  }, options)

const leaseReadsOf = ({ store }: StoreHost): number => store!.metrics().store_lease_reads_total!

/** Two clients, of which the second has a route to the counter's leader. */
async function setUp(cluster: SimCluster): Promise<{ first: KarstClient; second: KarstClient; leader: StoreHost }> {
  const first = cluster.connection().client
  const second = cluster.connection().client
  await cluster.pause(5_000)
  const before = cluster.world.storeHosts.map(leaseReadsOf)
  await second.snapshot().get('counter')
  return { first, second, leader: cluster.world.storeHosts.find((host, at) => leaseReadsOf(host) > before[at]!)! }
}

for (const options of [{}, { onePc: false, asyncCommit: false }]) {
  t.test(`a paused store loses no update: ${JSON.stringify(options)}`, async t => {
    const cluster = await SimCluster.start()
    await cluster.run(async () => {
      const { first, second, leader } = await setUp(cluster)
      const resume = cluster.freeze([leader], 'lost')
      await cluster.pause(3_000)
      await increment(first, options)
      resume()
      await increment(second, options)
      t.equal(fromUtf8((await first.snapshot().get('counter'))!), '2')
    })
  })
}

t.test('nor does one that is paused with PD, whose time then shows no gap', async t => {
  const cluster = await SimCluster.start()
  await cluster.run(async () => {
    const { first, second, leader } = await setUp(cluster)
    const resumeStore = cluster.freeze([leader], 'lost')
    const resumePd = cluster.freeze(cluster.world.pdHosts)
    await cluster.pause(3_000)
    // The store resumes a little later, so that nothing of its lease is used up.
    resumePd()
    await increment(first, {})
    resumeStore()
    await increment(second, {})
    t.equal(fromUtf8((await first.snapshot().get('counter'))!), '2')
  })
})
