import { randomUUID } from 'node:crypto'
import t from 'tap'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { readTsOf } from '../../src/gateway/keys/txn-keys.js'
import { startCluster } from '../../src/server/cluster.js'
import { GrpcClient } from './grpc-client.js'

await t.test('BR may hold GC, and FLASHBACK CLUSTER is refused at its first step', async t => {
  const cluster = await startCluster({ stores: 1 })
  const address = cluster.pdAddresses[0]!
  const pd = new GrpcClient<PDService>(address, 'pdpb.PD')
  t.teardown(async () => {
    pd.close()
    await cluster.close()
  })
  const safePoint = await cluster.client().pd.tso(1)
  const hold = (id: string): Promise<unknown> =>
    pd.call('UpdateServiceGCSafePoint', { serviceId: Buffer.from(id), TTL: 60n, safePoint })
  const owner = `br-${randomUUID()}`
  await hold(owner)
  t.match((await cluster.client().pd.getGcStatus()).barriers, [{ owner, ts: safePoint }])
  const read = async (caller: string): Promise<string> =>
    await (await fetch(`http://${address}/pd/api/v1/config/schedule`, { headers: { 'X-Caller-ID': caller } })).text()
  t.match(await read('tidb-info-syncer'), /does not support FLASHBACK CLUSTER/)
  t.match(await read('pd-ctl'), /merge-schedule-limit/)
})

await t.test('only the largest signed timestamp means the latest version', async t => {
  t.same([2n ** 63n - 2n, 2n ** 63n - 1n].map(readTsOf), [2n ** 63n - 2n, 2n ** 64n - 1n])
})
