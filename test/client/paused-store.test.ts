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

const cases = [
  { packets: 'lost', options: {} },
  { packets: 'lost', options: { onePc: false, asyncCommit: false } },
  { packets: 'wait', options: {} },
] as const

for (const { packets, options } of cases) {
  t.test(`no update is lost: ${JSON.stringify({ packets, ...options })}`, async t => {
    const cluster = await SimCluster.start()
    await cluster.run(async () => {
      const [first, second] = [cluster.connection().client, cluster.connection().client]
      await cluster.pause(5_000)
      const before = cluster.world.storeHosts.map(leaseReadsOf)
      await second.snapshot().get('counter')
      const leader = cluster.world.storeHosts.find((host, at) => leaseReadsOf(host) > before[at]!)!
      const resume = cluster.freeze([leader], packets)
      await cluster.pause(3_000)
      await increment(first, options)
      // A request that waits in the socket may be read before the messages of the new leader.
      if (packets === 'wait') cluster.after(50, resume)
      else resume()
      await increment(second, options)
      t.equal(fromUtf8((await first.snapshot().get('counter'))!), '2')
    })
  })
}
