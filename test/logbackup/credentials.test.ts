import { once } from 'node:events'
import { connect } from 'node:http2'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { gcPauseBarrier, gcPauseOwners } from '../../src/meta/files/gc-pause.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import type { GetResponse, RawBatchPutResponse } from '../../src/kvproto/generated/kvrpcpb.js'
import type { GetRegionResponse } from '../../src/kvproto/generated/pdpb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { versionKey } from '../../src/mvcc/keys.js'
import { startCluster } from '../../src/server/cluster.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { grpc, pemOf, roleKeys, type As } from '../security/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const ca = await new TestAuthority(folder(t)).create()
const node = await ca.issue('node')
const writer = await ca.issue('writer')
const cluster = await startCluster({ stores: 1, tls: node, pdConfig: roleKeys, storeConfig: roleKeys })
t.teardown(() => cluster.close())
const pd = cluster.pdAddresses[0]!
const secret = 'the-secret-of-the-task'
const path = '/tidb/br-stream/info/'
const key = utf8(`${path}pitr`)
const all = { key: utf8('/'), rangeEnd: utf8('0') }

/** The bytes that a call returns, up to those that have the task's key. */
async function received(as: As, route: string, request: object): Promise<string> {
  const message = methodsOf(route.split('/')[0]!)
    .find(one => one.path === `/${route}`)!
    .request.encode(request as Sent<unknown>)
  const header = Buffer.alloc(5)
  header.writeUInt32BE(message.length, 1)
  const session = connect(`https://${pd}`, pemOf(as!))
  const stream = session.request({ ':method': 'POST', ':path': `/${route}`, 'content-type': 'application/grpc' })
  let text = ''
  stream.end(Buffer.concat([header, message]))
  while (!text.includes('pitr')) text += String((await once(stream, 'data'))[0])
  session.destroy()
  return text
}

await t.test("only admins read a task's credentials", async t => {
  const value = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo').encode({
    storage: { local: { path: `/${secret}` } },
    startTs: 1n,
  })
  // The task is paused, so that no store runs it.
  await grpc(node, pd, 'etcdserverpb.KV/Put', { key: utf8('/tidb/br-stream/pause/pitr') })
  await grpc(node, pd, 'etcdserverpb.KV/Put', { key: utf8('/z') })
  const put = await grpc<{ header: { revision: bigint } }>(node, pd, 'etcdserverpb.KV/Put', { key, value })
  t.equal(put.code, Status.OK)
  await grpc(node, pd, 'etcdserverpb.KV/DeleteRange', { key: utf8('/z') })
  const { revision } = put.response.header
  const reads: [string, object][] = [
    ['etcdserverpb.KV/Range', { key }],
    ['etcdserverpb.KV/Range', { ...all, revision }],
    ['meta_storagepb.MetaStorage/Get', all],
    ['pdpb.PD/LoadGlobalConfig', { configPath: path }],
    ['pdpb.PD/LoadGlobalConfig', { configPath: path, names: ['pitr'] }],
  ]
  const watches = (from: bigint): [string, object][] => [
    ['etcdserverpb.Watch/Watch', { createRequest: { ...all, startRevision: from, prevKv: true } }],
    ['meta_storagepb.MetaStorage/Watch', { ...all, startRevision: from, prevKv: true }],
    ['pdpb.PD/WatchGlobalConfig', { configPath: path, revision: from }],
  ]
  const check = async (calls: readonly [string, object][]): Promise<void> => {
    for (const [route, request] of calls) {
      const asAdmin = await received(node, route, request)
      const asWriter = await received(writer, route, request)
      t.same([asAdmin.includes(secret), asWriter.includes(secret)], [true, false], route)
    }
  }
  await check([...reads, ...watches(revision)])
  t.equal(
    (await grpc(writer, pd, 'etcdserverpb.KV/Txn', { success: [{ requestRange: { key } }] })).code,
    Status.PERMISSION_DENIED,
  )
  await t.rejects(cluster.client({ tls: writer }).pd.controlLogBackup({}), /permission denied/)
  const deleted = await grpc<{ header: { revision: bigint } }>(node, pd, 'etcdserverpb.KV/DeleteRange', { key })
  await check(watches(deleted.response.header.revision))
})

await t.test("only admins restore schema keys with BR's raw puts, or replay a log", async t => {
  const admin = cluster.client({ tls: node })
  const store = cluster.stores[0]!.standardGrpcAddress
  await admin.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await admin.pd.tso(1)))
  const commitTs = await admin.pd.tso(1)
  const found = await grpc<GetRegionResponse>(node, pd, 'pdpb.PD/GetRegion', { regionKey: encodeBytes(utf8('m')) })
  const { region, leader: peer } = found.response
  const context = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
  const put = async (as: As, name: string, cf: string, value: string): Promise<string> => {
    const pairs = [{ key: versionKey(encodeBytes(utf8(name)), commitTs), value: utf8(value) }]
    const { response } = await grpc<RawBatchPutResponse>(as, store, 'tikvpb.Tikv/RawBatchPut', { context, cf, pairs })
    return response.regionError?.message ?? response.error
  }
  const isVisible = async (name: string): Promise<boolean> => {
    const request = { context, key: utf8(name), version: await admin.pd.tso(1) }
    return !(await grpc<GetResponse>(node, store, 'tikvpb.Tikv/KvGet', request)).response.notFound
  }
  const record = 'P\x07v\x01x'
  await waitFor('the feature', patienceMs, async () => (await put(node, 'mAdmin', 'write', record)) === '' || undefined)
  t.match(await put(writer, 'mWriter', 'write', record), /only a point-in-time restore.*needs an admin certificate/)
  t.same([await isVisible('mAdmin'), await isVisible('mWriter')], [true, false])
  t.equal(await put(writer, 'mWriter', 'default', 'raw'), '')
  const raw = { context, key: versionKey(encodeBytes(utf8('mWriter')), commitTs) }
  t.equal(String((await grpc<GetResponse>(writer, store, 'tikvpb.Tikv/RawGet', raw)).response.value), 'raw')
  t.equal((await grpc(writer, store, 'import_sstpb.ImportSST/Apply', { context })).code, Status.PERMISSION_DENIED)
})
