/** A host that has lost its power refuses no connection, so each dial of it takes a second. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { rounds } from '../long.js'
import { TestClient } from '../txn/test-client.js'
import { SimCluster } from './sim-cluster.js'

t.test('a client waits for a lost host once, and uses it again when it is back', async t => {
  const cluster = await SimCluster.start({ pd: { leaderScheduleLimit: 0 } })
  await cluster.run(async () => {
    const { client } = cluster.connection()
    const wire = new TestClient(cluster)
    const keys = Array.from({ length: rounds(6, 80) }, (_, at) => `lost/${String(at).padStart(2, '0')}`)
    const leadAll = async (index: number): Promise<void> => {
      for (const key of keys) await wire.lead(key, storeId(cluster.stores[index]!.storeId))
    }
    const slowReads = async (pauseMs = 0): Promise<number[]> => {
      const times: number[] = []
      for (const key of keys) {
        const fromMs = cluster.nowMs
        await client.transact(txn => txn.get(key))
        times.push(Math.round(cluster.nowMs - fromMs))
        await cluster.pause(pauseMs)
      }
      return times.filter(ms => ms >= 100)
    }
    for (const key of keys.slice(1)) await wire.split(key)
    await leadAll(0)
    await cluster.pause(500)
    for (const key of keys) await client.transact(txn => txn.get(key))
    const host = cluster.world.storeHosts[0]!
    host.node.kill('by the test', 'off')
    host.ended()
    await cluster.pause(rounds(5_000, 60_000))
    const slow = await slowReads(600)
    t.ok(slow.length <= 1, `slow reads: ${slow.join(', ')} ms`)
    await cluster.startStore(0)
    await cluster.pause(3_000)
    await leadAll(0)
    const later = await slowReads()
    t.ok(later.length <= 1, `slow reads after its return: ${later.join(', ')} ms`)
  })
})
