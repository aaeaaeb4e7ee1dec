/** The client beside a store that is paused together with its clock (docs/design/pauses.md). */
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import type { TxnOptions } from '../../src/client/txn/transaction.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { SimCluster } from './sim-cluster.js'

const increment = (client: KarstClient, options: TxnOptions): Promise<unknown> =>
  client.transact(async txn => {
    const value = await txn.get('counter')
    txn.put('counter', String(Number(value === undefined ? 0 : fromUtf8(value)) + 1))
  }, options)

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
      await second.snapshot().get('counter')
      await cluster.pause(2_000)
      const leader = cluster.world.storeHosts.find(({ store }) =>
        store!.leasedRegions().some(({ endKey }) => endKey.length === 0),
      )!
      await second.snapshot().get('counter')
      const resume = cluster.freeze([leader], packets)
      await cluster.pause(3_000)
      await increment(first, options)
      resume()
      await increment(second, options)
      t.equal(fromUtf8((await first.snapshot().get('counter'))!), '2')
    })
  })
}
