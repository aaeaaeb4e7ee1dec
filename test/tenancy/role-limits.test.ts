import t from 'tap'
import { PermissionDeniedError } from '../../src/client/errors.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type * as kvrpcpb from '../../src/kvproto/generated/kvrpcpb.js'
import { APIVersion } from '../../src/kvproto/generated/kvrpcpb.js'
import type * as pdpb from '../../src/kvproto/generated/pdpb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { metadataKeyspace as keyspace } from '../../src/gateway/pd/metadata-store.js'
import { engineKeyOf, wireKey } from '../../src/rawkv/codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { grpc, roleKeys } from '../security/kit.js'

useSteadyClock()

const ca = await new TestAuthority(folder(t)).create()
const node = await ca.issue('node')
const writer = await ca.issue('writer')
const cluster = await startCluster({
  stores: 1,
  tls: node,
  pdConfig: { ...roleKeys, 'grpc-addr': '127.0.0.1:0' },
  storeConfig: { ...roleKeys, 'server.grpc-addr': '127.0.0.1:0', 'server.max-connections': 32 },
})
t.teardown(() => cluster.close())
const [pd = ''] = cluster.pdGrpcAddresses
const writing = cluster.client({ tls: writer, keyspace, timeoutMs: patienceMs })
const admin = cluster.client({ keyspace, timeoutMs: patienceMs })

t.test("below admin, PD's own keys cannot be written", async t => {
  t.match(await grpc(node, pd, 'pdpb.PD/SetExternalTimestamp', { timestamp: 7n }), { code: Status.OK })
  const { raw } = writing
  for (const key of ['external-ts', 'etcd/key', 'doors/pd-1', 'karst-restore/record']) {
    const writes: (() => Promise<unknown>)[] = [
      () => raw.put(key, '9'),
      () => raw.delete(key),
      () => raw.compareAndSwap(key, '7', '9'),
      () => raw.compareAndDelete(key, '7'),
      () =>
        raw.batchPut([
          ['a', '9'],
          [key, '9'],
        ]),
      () => raw.batchDelete([key]),
      () => raw.deleteRange({ prefix: key }),
    ]
    for (const write of writes) await t.rejects(write, PermissionDeniedError)
  }
  for (const range of [
    { start: 'a', end: 'z' },
    { start: 'f', unbounded: true },
  ])
    await t.rejects(raw.deleteRange(range), PermissionDeniedError)

  const key = wireKey(keyspace, utf8('external-ts'))
  const { region, leader: peer } = (
    await grpc<pdpb.GetRegionResponse>(writer, pd, 'pdpb.PD/GetRegion', { regionKey: engineKeyOf(key) })
  ).response
  const context = {
    regionId: region!.id,
    regionEpoch: region!.regionEpoch,
    peer,
    apiVersion: APIVersion.V2,
    keyspaceId: keyspace,
  }
  const { response } = await grpc<kvrpcpb.RawPutResponse>(
    writer,
    cluster.stores[0]!.grpcAddress,
    'tikvpb.Tikv/RawPut',
    { context, key, value: utf8('9') },
  )
  t.match(response.error, /own keys in keyspace 16777215 needs the role admin/)
  t.match(await grpc(writer, pd, 'pdpb.PD/GetExternalTimestamp', {}), { response: { timestamp: 7n } })
})

t.test('other keys of that keyspace stay open, and admins write all', async t => {
  await writing.raw.put('mine', 'yes')
  t.equal(fromUtf8((await admin.raw.get('mine'))!), 'yes')
  await writing.raw.deleteRange({ start: 'm', unbounded: true })
  t.equal(await admin.raw.get('mine'), undefined)
  await admin.raw.put('karst-restore/record', 'x')
  t.equal(fromUtf8((await writing.raw.get('karst-restore/record'))!), 'x')
})

t.test('a certificate cannot take all connections', async t => {
  const reader = await ca.issue('reader')
  const ping = async (tls: typeof node): Promise<string> => {
    const answer = await cluster
      .connection({ tls })
      .channel(cluster.stores[0]!.address)
      .call('Ping', { sentAtMs: 0 }, { timeoutMs: patienceMs })
    return answer.answered ? 'answered' : answer.failure.reason
  }
  let outcome = 'answered'
  while (outcome === 'answered') outcome = await ping(reader)
  t.match(outcome, /too many connections: the certificate "reader"/)
  t.equal(await ping(node), 'answered')
})

t.test('a certificate cannot fill the table of GC barriers', { skip: !isLong }, async t => {
  const barrier = { ts: await admin.pd.tso(1), reason: 'test', ttlMs: 600_000 }
  for (let at = 0; at < 784; at++) await writing.pd.setGcBarrier({ ...barrier, owner: String(at) })
  const refused = await grpc<pdpb.GCBarrierResponse>(writer, pd, 'pdpb.PD/SetGCBarrier', {
    barrierId: 'more',
    barrierTs: barrier.ts,
    ttlSeconds: 60n,
  })
  t.match(refused.response.header?.error?.message, /too many GC barriers: the certificate "writer"/)
  await t.resolves(admin.pd.setGcBarrier({ ...barrier, owner: 'backup' }))
})
