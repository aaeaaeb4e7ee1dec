/** A `gc.life-time` that the operator has set limits every call with which an external collector moves a safe point. */
import t from 'tap'
import { physicalOf, type Ts } from '../../src/common/ids.js'
import { savedSafePointKey } from '../../src/gateway/pd/pd-safe-points.js'
import type { KVService } from '../../src/kvproto/generated/etcdserverpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()

await t.test('the collectors of one cluster', async t => {
  // The default value, which counts only because it is given.
  const cluster = await startCluster({ stores: 1, pdConfig: { 'gc.life-time': '10m' } })
  const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
  const etcd = new GrpcClient<KVService>(cluster.pdAddresses[0]!, 'etcdserverpb.KV')
  t.teardown(async () => {
    pd.close()
    etcd.close()
    await cluster.close()
  })
  const client = cluster.client()
  const now = await client.pd.tso(1)
  const ago = (minutes: number): bigint => now - (BigInt(minutes * 60_000) << 18n)
  /** Rounded to five minutes, so that a slow machine gets the same. */
  const minutesOf = (ts: bigint): number => 5 * Math.round((physicalOf(now) - physicalOf(ts as Ts)) / 300_000)
  const service = async (name: string, safePoint: bigint, TTL = 2n ** 63n - 1n): Promise<bigint> =>
    (await pd.call('UpdateServiceGCSafePoint', { serviceId: Buffer.from(name), TTL, safePoint })).minSafePoint
  const post = async (address: string, path: string, body: object): Promise<number> =>
    (await fetch(`http://${address}${path}`, { method: 'POST', body: JSON.stringify(body) })).status
  const setLifeTime = (value: string | null): Promise<number> =>
    post(cluster.pdStatusAddresses[0]!, '/pd/api/v1/config', { 'gc.life-time': value })

  await t.test('are granted what leaves the life time alone', async t => {
    t.equal(await service('gc_worker', ago(60)), ago(60))
  })

  await t.test('are granted no more, so TiDB also keeps its dropped tables', async t => {
    t.equal(minutesOf(await service('gc_worker', now)), 10)
    t.match(await pd.call('AdvanceTxnSafePoint', { target: now }), { blockerDescription: /gc\.life-time/ })
    t.equal(minutesOf((await pd.call('GetGCState', {})).gcState!.txnSafePoint), 10)
    t.match((await pd.call('AdvanceGCSafePoint', { target: now })).header, { error: { message: /Exceeds/ } })
    t.equal(await service('backup', ago(5), 600n).then(minutesOf), 10)
    t.match((await client.pd.getGcStatus()).barriers, { 1: { owner: 'backup' } }, 'a backup can start within it')
    await service('backup', 0n, 0n)
  })

  await t.test('finish a round with what they were granted', async t => {
    const granted = await service('gc_worker', now)
    t.equal((await pd.call('UpdateGCSafePoint', { safePoint: granted })).newSafePoint, granted)
  })

  await t.test('cannot pass it without a grant', async t => {
    t.equal(minutesOf((await pd.call('UpdateGCSafePoint', { safePoint: now })).newSafePoint), 10)
    t.equal(minutesOf((await client.pd.raiseSafePoint(now)).safePoint), 10)
    t.match((await client.pd.getGcStatus()).heldBy, /gc\.life-time keeps/)
  })

  await t.test('cannot make client-go refuse reads within it', async t => {
    const key = Buffer.from(savedSafePointKey)
    await etcd.call('Put', { key, value: Buffer.from(String(now)) })
    t.equal(minutesOf(BigInt(Buffer.from((await etcd.call('Range', { key })).kvs[0]!.value).toString())), 10)
    t.equal(minutesOf((await pd.call('GetGCState', {})).gcState!.txnSafePoint), 10)
  })

  await t.test('follow an online change, which also takes back what they have not used', async t => {
    t.equal(await setLifeTime('5m'), 200)
    const granted = await service('gc_worker', now)
    t.equal(minutesOf(granted), 5)
    const key = Buffer.from(savedSafePointKey)
    await etcd.call('Put', { key, value: Buffer.from(String(granted)) })
    t.equal(await setLifeTime('24h'), 200)
    const polled = BigInt(Buffer.from((await etcd.call('Range', { key })).kvs[0]!.value).toString())
    t.same(
      [polled, (await pd.call('GetGCState', {})).gcState!.txnSafePoint],
      [granted, granted],
      'TiDB may have destroyed tables up to its grant, so it must go on refusing reads below it',
    )
    t.equal(minutesOf(await service('gc_worker', now)), 10)
    t.equal(minutesOf((await pd.call('UpdateGCSafePoint', { safePoint: granted })).newSafePoint), 10)
  })

  await t.test('decide alone with a life time of 0', async t => {
    t.equal(await setLifeTime('0s'), 200)
    t.equal(await service('gc_worker', now), now)
    t.equal((await pd.call('UpdateGCSafePoint', { safePoint: now })).newSafePoint, now)
  })
})
