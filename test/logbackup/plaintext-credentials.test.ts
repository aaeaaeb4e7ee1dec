/** Without TLS, only a client that may write a log backup task reads its credentials. A proxy's header makes a client on loopback foreign. */
import { once } from 'node:events'
import { connect } from 'node:http2'
import type { OutgoingHttpHeaders } from 'node:http'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { TaskView } from '../../src/gateway/etcd/task-view.js'
import { Status, type CallContext } from '../../src/gateway/grpc/call.js'
import type { StreamBackupTaskInfo } from '../../src/kvproto/generated/backup.js'
import type { RangeResponse } from '../../src/kvproto/generated/etcdserverpb.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { CompareTarget, SortTarget } from '../../src/pd/api.js'
import { startCluster } from '../../src/server/cluster.js'
import { framed } from '../gateway/raw-grpc.js'
import { grpc } from '../security/kit.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const pd = cluster.pdAddresses[0]!
const secret = 'the-secret-of-the-task'
const path = '/tidb/br-stream/info/'
const key = utf8(`${path}pitr`)
const all = { key: utf8('/'), rangeEnd: utf8('0') }
const codec = codecOf<StreamBackupTaskInfo>('backup.StreamBackupTaskInfo')
const value = codec.encode({ storage: { local: { path: `/${secret}` } }, startTs: 1n, name: 'pitr' })
const foreign = { 'x-forwarded-for': '192.0.2.1' }

// The task is paused, so that no store runs it.
await grpc(undefined, pd, 'etcdserverpb.KV/Put', { key: utf8('/tidb/br-stream/pause/pitr') })
const put = async (): Promise<bigint> =>
  (await grpc<RangeResponse>(undefined, pd, 'etcdserverpb.KV/Put', { key, value })).response.header!.revision

/** The bytes that a call returns, up to those that have the task's name. */
async function received(route: string, request: object, headers: OutgoingHttpHeaders): Promise<string> {
  const method = methodsOf(route.split('/')[0]!).find(one => one.path === `/${route}`)!
  const session = connect(`http://${pd}`)
  const stream = session.request({
    ':method': 'POST',
    ':path': `/${route}`,
    'content-type': 'application/grpc',
    ...headers,
  })
  stream.end(framed(method.request.encode(request as Sent<unknown>)))
  let text = ''
  while (!text.includes('pitr')) text += String((await once(stream, 'data'))[0])
  session.destroy()
  return text
}

t.test('no call returns the secret', async t => {
  const startRevision = await put()
  const remove = { key, prevKv: true }
  const calls: [string, object][] = [
    ['etcdserverpb.KV/Range', { key }],
    ['etcdserverpb.KV/Range', { ...all, revision: startRevision }],
    ['etcdserverpb.KV/Txn', { success: [{ requestRange: { key } }] }],
    ['etcdserverpb.KV/Txn', { success: [{ requestTxn: { success: [{ requestDeleteRange: remove }] } }] }],
    ['etcdserverpb.KV/DeleteRange', remove],
    ['etcdserverpb.Watch/Watch', { createRequest: { ...all, startRevision, prevKv: true } }],
    ['meta_storagepb.MetaStorage/Get', all],
    ['meta_storagepb.MetaStorage/Delete', remove],
    ['meta_storagepb.MetaStorage/Watch', { ...all, startRevision, prevKv: true }],
    ['pdpb.PD/LoadGlobalConfig', { configPath: path }],
    ['pdpb.PD/LoadGlobalConfig', { configPath: path, names: ['pitr'] }],
    ['pdpb.PD/WatchGlobalConfig', { configPath: path, revision: startRevision }],
  ]
  for (const [route, request] of calls) {
    const seen: boolean[] = []
    for (const headers of [{}, foreign]) {
      await put()
      seen.push((await received(route, request, headers)).includes(secret))
    }
    t.same(seen, [true, false], route)
  }
  const { response } = await grpc<RangeResponse>(undefined, pd, 'etcdserverpb.KV/Range', { key }, foreign)
  t.has(codec.decode(response.kvs[0]!.value), { name: 'pitr', startTs: 1n }, 'TiDB can still follow the task')
})

t.test('no call lets a client guess it', async t => {
  await put()
  const byValue = { target: CompareTarget.value, value }
  const other = { key: utf8('/other') }
  const sorted = { ...all, sortTarget: SortTarget.value }
  for (const [route, request, code] of [
    ['Txn', { compare: [{ key, ...byValue }] }, Status.PERMISSION_DENIED],
    ['Txn', { failure: [{ requestTxn: { compare: [{ ...all, ...byValue }] } }] }, Status.PERMISSION_DENIED],
    ['Txn', { success: [{ requestRange: sorted }] }, Status.PERMISSION_DENIED],
    ['Range', sorted, Status.PERMISSION_DENIED],
    ['Put', { key, value, prevKv: true }, Status.PERMISSION_DENIED],
    ['Txn', { compare: [{ ...other, ...byValue }, { key }] }, Status.OK],
    ['Range', { ...sorted, rangeEnd: utf8(path) }, Status.OK],
  ] as const) {
    t.equal((await grpc(undefined, pd, `etcdserverpb.KV/${route}`, request, foreign)).code, code)
    t.equal((await grpc(undefined, pd, `etcdserverpb.KV/${route}`, request)).code, Status.OK)
  }
})

t.test('of other hosts, only those in security.tidb-hosts see it', async t => {
  const rules = { savesCopies: false, isTidbHost: (host: string) => host === '192.0.2.1' }
  const kv = { key, value, createRevision: 1n, modRevision: 1n, version: 1n, lease: 0n }
  const sees = (remote: string): boolean => {
    const call = { remote, identity: undefined, metadata: () => undefined } as unknown as CallContext
    return new TaskView(rules, call).pair(kv).value === value
  }
  t.same(['[::1]:9', '192.0.2.1:9', '192.0.2.2:9'].map(sees), [true, true, false])
})
