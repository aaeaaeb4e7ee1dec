import t from 'tap'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { karst } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { EtcdClient } from './etcd/etcd-client.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1, pdConfig: { 'gc.life-time': '0s' } })
const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
const etcd = new EtcdClient(cluster.pdAddresses[0]!)
t.teardown(async () => {
  pd.close()
  etcd.close()
  await cluster.close()
})
const base = await cluster.client().pd.tso(100)
const errorOf = async (
  response: Promise<{ readonly header?: { readonly error?: { readonly message: string } | undefined } | undefined }>,
) => (await response).header?.error?.message ?? 'accepted'
const safePoints = async (): Promise<bigint[]> => {
  const { txnSafePoint, gcSafePoint } = (await pd.call('GetGCState', {})).gcState!
  return [txnSafePoint, gcSafePoint].map(point => (point === 0n ? 0n : point - base))
}
const barrier = (barrierId: string, at: bigint, ttlSeconds = 600n) => ({ barrierId, barrierTs: base + at, ttlSeconds })

await t.test('the safe points of one cluster advance', async t => {
  await t.test('barriers of both kinds hold the transaction safe point', async t => {
    t.same(await safePoints(), [0n, 0n])
    t.match((await pd.call('SetGCBarrier', barrier('br', 10n))).barrierInfo, { barrierId: 'br', barrierTs: base + 10n })
    await pd.call('SetGlobalGCBarrier', barrier('br', 20n, 2n ** 63n - 1n))
    t.match(await pd.call('AdvanceTxnSafePoint', { target: base + 30n }), {
      oldSafePoint: 0n,
      newSafePoint: base + 10n,
      blockerDescription: /"br"/,
    })
    t.match(await pd.call('GetAllKeyspacesGCStates', {}), {
      gcStates: [{ gcBarriers: { length: 1, 0: { barrierTs: base + 10n } } }],
      globalGcBarriers: { length: 1, 0: barrier('br', 20n, 2n ** 63n - 1n) },
    })
    t.equal((await pd.call('DeleteGCBarrier', { barrierId: 'br' })).barrierInfo?.barrierTs, base + 10n)
    t.same(await safePoints(), [10n, 0n], 'it moves only when it is advanced')
    t.equal((await pd.call('AdvanceTxnSafePoint', { target: base + 30n })).newSafePoint, base + 20n)
    await pd.call('DeleteGlobalGCBarrier', { barrierId: 'br' })
    t.match(await pd.call('AdvanceTxnSafePoint', { target: base + 30n }), {
      newSafePoint: base + 30n,
      blockerDescription: /^$/,
    })
  })

  await t.test('no safe point goes back, and GC stays behind transactions', async t => {
    t.match(await errorOf(pd.call('AdvanceTxnSafePoint', { target: base + 29n })), /ErrDecreasingTxnSafePoint/)
    t.match(await errorOf(pd.call('AdvanceTxnSafePoint', { target: base + (1n << 50n) })), /ahead of PD/)
    t.match(await errorOf(pd.call('SetGCBarrier', barrier('late', 29n))), /ErrGCBarrierTSBehindTxnSafePoint/)
    t.match(await errorOf(pd.call('SetGCBarrier', barrier('brief', 40n, 0n))), /must be positive/)
    t.match(await errorOf(pd.call('DeleteGCBarrier', { barrierId: 'gc_worker' })), /must not/)
    t.match(await errorOf(pd.call('AdvanceGCSafePoint', { target: base + 31n })), /ErrGCSafePointExceedsTxnSafePoint/)
    t.match(await pd.call('AdvanceGCSafePoint', { target: base + 25n }), { oldSafePoint: 0n, newSafePoint: base + 25n })
    t.match(await errorOf(pd.call('AdvanceGCSafePoint', { target: base + 24n })), /ErrDecreasingGCSafePoint/)
    t.same(await safePoints(), [30n, 25n])
  })

  await t.test('a target below the safe point is refused, and PD records its age for `karst ctl gc`', async t => {
    const threeHoursMs = 3 * 3_600_000
    t.match(
      await errorOf(pd.call('AdvanceTxnSafePoint', { target: base - (BigInt(threeHoursMs) << 18n) })),
      /ErrDecreasingTxnSafePoint/,
    )
    t.same(await safePoints(), [30n, 25n])
    const { out } = await karst(['ctl', 'gc', 'reset', '--json', '--pd', cluster.pdAddresses[0]!])
    t.equal(Math.floor((JSON.parse(out) as { requestedAgeMs: number }).requestedAgeMs / threeHoursMs), 1)
    t.equal((await cluster.client().pd.getGcStatus()).requestedAgeMs, undefined)
  })

  await t.test('older collectors share the state', async t => {
    const serviceId = Buffer.from('gc_worker')
    await pd.call('UpdateServiceGCSafePoint', { serviceId, TTL: 2n ** 63n - 1n, safePoint: base + 40n })
    t.same(await safePoints(), [40n, 25n])
    await pd.call('AdvanceTxnSafePoint', { target: base + 45n })
    t.match(
      await pd.call('UpdateServiceGCSafePoint', { serviceId: Buffer.from('none') }),
      { minSafePoint: base + 45n, TTL: 2n ** 63n - 1n },
      'a hold without a time limit keeps none',
    )
    await etcd.put('/tidb/store/gcworker/saved_safe_point', String(base + 50n))
    t.same(await safePoints(), [50n, 25n])
  })
})
