/** What clients notice when a store ends, with default settings and in virtual time. Real processes: test/e2e/failover and stop. */
import { peerOnStore } from '../../src/common/cluster/region.js'
import { storeId, type PeerId } from '../../src/common/ids.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { noExtras } from '../../src/wire/context.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import { median } from '../e2e/kit.js'
import { isLong, rounds } from '../long.js'
import { TestClient } from '../txn/test-client.js'
import { SimCluster } from './sim-cluster.js'

const firstWriteMsMax = 1_500
const cluster = await SimCluster.start({ pd: { leaderScheduleLimit: 0 } })
const { test, pause } = cluster
const { client } = cluster.connection()
const wire = new TestClient(cluster)

async function bringBack(index: number): Promise<void> {
  await cluster.startStore(index)
  // Others dial it again, and a store that was just started gives no vote for a while.
  await pause(3_000)
}

// pd/group/members restarts PD as well.
if (isLong)
  test('a rolling restart under load: no write fails', async t => {
    const failures: unknown[] = []
    let isOver = false
    const writers = Array.from({ length: 4 }, async (_, at) => {
      for (; !isOver; await pause(20))
        await client.raw.put(`stop/${at}`, 'x').catch((error: unknown) => failures.push(error))
    })
    for (const [index, store] of cluster.stores.entries()) {
      await wire.lead('', storeId(store.storeId))
      await cluster.stopStore(index)
      await bringBack(index)
    }
    isOver = true
    await Promise.all(writers)
    t.same(failures, [])
  })

for (const regions of [1, rounds(30, 100)]) {
  test(`the leader of ${regions} regions is killed: the first write within ${firstWriteMsMax} ms, all within twice that`, async t => {
    const names = Array.from({ length: regions }, (_, at) => `failover/${String(at).padStart(3, '0')}`)
    for (const name of names.slice(1)) await wire.split(name)
    const writeAll = (startMs: number): Promise<number[]> =>
      Promise.all(
        names.map(async name => {
          await client.transact(txn => {
            txn.put(name, 'x')
          })
          return Math.round(cluster.nowMs - startMs)
        }),
      )
    const runs: number[][] = []
    for (const index of [0, 1, 2, 0, 1].slice(0, rounds(regions > 1 ? 1 : 3, 5))) {
      await Promise.all(names.map(name => wire.lead(name, storeId(cluster.stores[index]!.storeId))))
      await writeAll(cluster.nowMs)
      cluster.killStore(index)
      runs.push(await writeAll(cluster.nowMs))
      await bringBack(index)
    }
    const first = runs.map(run => Math.min(...run))
    const all = runs.map(run => Math.max(...run))
    t.ok(median(first) <= firstWriteMsMax, `first write after ${first.join(', ')} ms`)
    t.ok(median(all) <= 2 * firstWriteMsMax, `all regions after ${all.join(', ')} ms`)
  })
}

test('all stores and PD are killed at once: serving within 5 s', async t => {
  await cluster.stopPd(0)
  for (const index of [0, 1, 2]) cluster.killStore(index)
  const startMs = cluster.nowMs
  cluster.startPd(0)
  await Promise.all([0, 1, 2].map(index => cluster.startStore(index)))
  await client.raw.put('after', 'x', { retryUndetermined: true })
  t.ok(cluster.nowMs - startMs <= 5_000, `after ${Math.round(cluster.nowMs - startMs)} ms`)
})

// A store serves only once PD has accepted it.
test('while PD is down, a restarted store sends its clients to the other replicas', async t => {
  await pause(3_000)
  await client.raw.put('starting', 'x')
  const { storeId: id, address } = cluster.stores[0]!
  const { region } = (await client.pd.getRegion(engineKeyOf(wireKeyOfText(0, 'starting'))))!
  const { regionId, epoch } = region
  const context = { regionId, epoch, peerId: peerOnStore(region, storeId(id))!.peerId, timeoutMs: 1_000 }
  const send = async <N extends RpcName>(name: N, request: Requests[N]): Promise<unknown> => {
    const response = await cluster.connection().channel(address).call(name, request, { timeoutMs: 1_000 })
    return response.answered && !response.result.ok && response.result.error.kind
  }
  for (const one of cluster.stores)
    await cluster
      .connection()
      .channel(one.address)
      .call(
        'TransferLeader',
        { context: { ...context, peerId: 0 as PeerId }, toStoreId: storeId(id) },
        { timeoutMs: 1_000 },
      )
  await pause(1_000)
  await client.raw.get('starting')
  await cluster.stopPd(0)
  cluster.killStore(0)
  cluster.world.storeHosts[0]!.boot()
  await pause(5_000)
  t.ok(await client.raw.get('starting'))
  await client.raw.put('starting', 'y')
  const key = wireKeyOfText(0, 'starting')
  t.equal(await send('RawGet', { context, key }), 'NotLeader')
  const ofReplica = { ...context, extras: { ...noExtras, readMode: 'replica' } } as const
  t.equal(await send('RawGet', { context: ofReplica, key }), 'RegionNotInitialized', 'which says nothing of the leader')
  t.equal(await send('ListPeers', { regionId }), 'ServerIsBusy', "an operator's request waits")
  cluster.startPd(0)
  await pause(5_000)
})
