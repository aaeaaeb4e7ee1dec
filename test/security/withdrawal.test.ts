/** The access list of a running cluster: every port, connections that are open, and both directions. */
import { once } from 'node:events'
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls, createServer } from 'node:tls'
import t, { type Test } from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { certificatesIn } from '../../src/deploy/certificates.js'
import { realTime } from '../../src/common/real-time.js'
import { startCluster } from '../../src/server/cluster.js'
import { connect } from '../../src/client/connect/connection.js'
import { writeFileDurably } from '../../src/runtime/files/files.js'
import { AccessFile, accessFileName, parseAccessList, tlsFilesChecksum } from '../../src/security/access-list.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { openNodeEnv } from '../../src/server/process/node-env.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { grpc, http, pemOf, recordedLog, roleKeys } from './kit.js'

useSteadyClock()

const ca = await new TestAuthority(folder(t)).create()
const node = await ca.issue('node')
const admin = await ca.issue('admin')
const writer = await ca.issue('writer')
const host = await ca.issue('node-9')
const path = join(ca.folder, accessFileName)
const publish = (list: object): void => writeFileDurably(path, JSON.stringify(list))
const past = '2001-01-01T00:00:00Z'
const future = '2999-01-01T00:00:00Z'
const until = (what: string, test: () => boolean): Promise<unknown> =>
  waitFor(what, patienceMs, async () => test() || undefined)

/** A call tries until its time limit, in case the certificate is renewed. */
async function assertRefused(t: Test, client: KarstClient, message: RegExp): Promise<void> {
  await waitFor('the refusal', patienceMs, () =>
    client.pd.tso(1).then(
      () => undefined,
      () => client.pd.path?.certificateRefusal,
    ),
  )
  const calls: Record<string, Promise<unknown>> = {
    raw: client.raw.get('key'),
    snapshot: client.snapshot().get('key'),
    transact: client.transact(txn => txn.put('key', 'value')),
    lock: client.lock('job'),
    watch: client.watch({ from: 1n })[Symbol.asyncIterator]().next(),
  }
  await Promise.all(
    Object.entries(calls).map(([name, call]) => t.rejects(call, { code: 'PermissionDenied', message }, name)),
  )
}

t.test('every call names the expiry of a certificate', async t => {
  const cluster = await startCluster({ tls: node, stores: 1 })
  t.teardown(() => cluster.close())
  const tls = await ca.issue('old', { days: -1 })
  // The client has loaded its certificate before the expiry.
  const clock = t.capture(realTime, 'wallMs', () => 0)
  const client = cluster.client({ tls, timeoutMs: 1_000 })
  clock.restore()
  await assertRefused(t, client, /expired/)
})

t.test('a client that gets a grant and then loses its role keeps its keyspace', async t => {
  publish({ roles: { 'read-write': ['moving'] } })
  const { log, of } = recordedLog()
  const cluster = await startCluster({ tls: node, log, stores: 1, pdConfig: roleKeys, storeConfig: roleKeys })
  t.teardown(() => cluster.close())
  const tls = await ca.issue('moving')
  const client = cluster.client({ tls, keyspace: 7, timeoutMs: patienceMs })
  const { pd } = cluster.client({ tls: admin, timeoutMs: patienceMs })
  const changes = [{ name: 'moving', keyspace: 7, access: 'read-write' }] as const
  await t.rejects(pd.setGrants(changes), /--despite-role/)
  await pd.setGrants(changes, { despiteRoles: true })
  await client.transact(txn => txn.put('key', 'with the role'))
  publish({})
  await until('the reload', () => of('security.access-reloaded').length === 2)
  await t.rejects(cluster.client({ tls, keyspace: 8 }).raw.get('key'), { code: 'PermissionDenied' })
  await t.resolves(client.transact(txn => txn.put('key', 'as a tenant')))
})

t.test('a withdrawn certificate is refused on every port, and its open connections are closed', async t => {
  const roles = { admin: ['node-*'] }
  publish({ roles })
  const { log, of } = recordedLog()
  const cluster = await startCluster({ tls: node, log, stores: 1, pdConfig: roleKeys, storeConfig: roleKeys })
  t.teardown(() => cluster.close())
  const pd = cluster.pdAddresses[0]!
  const store = cluster.stores[0]!
  const addresses = [pd, store.address, store.statusAddress]
  const kept = cluster.client({ tls: writer, timeoutMs: patienceMs })
  const removed = cluster.client({ tls: host, timeoutMs: patienceMs })
  await removed.raw.put('key', 'before')
  const watching = removed
    .watch({})
    [Symbol.asyncIterator]()
    .next()
    .catch((error: unknown) => error)
  const session = connectHttp2(`https://${pd}`, pemOf(host)).on('error', () => {})
  await once(session, 'remoteSettings')
  // These have finished the handshake and send nothing, so no protocol knows of them.
  const silent = addresses.map(address =>
    connectTls({ ...pemOf(host), host: '127.0.0.1', port: Number(address.split(':')[1]) })
      .on('error', () => {})
      .resume(),
  )
  await Promise.all(silent.map(socket => once(socket, 'secureConnect')))
  const checksum = async (): Promise<string> =>
    /^karst_tls_files_checksum\S* (\d+)$/m.exec((await http(admin, pd, '/metrics')).body)![1]!
  const before = await checksum()

  publish({ roles, withdrawn: { 'node-9': future, writer: past } })
  await until('the reload', () => of('security.access-reloaded').length === 2)
  await until('the end of all connections', () => session.destroyed && silent.every(socket => socket.destroyed))
  t.not(await checksum(), before)
  const refusal = /certificate .*node-9.* was withdrawn/
  for (const address of addresses) t.match(await http(host, address, '/status'), { status: 401, body: refusal })
  await t.rejects(grpc(host, pd, 'pdpb.PD/GetMembers', {}), refusal)
  await t.rejects(connect({ pd, tls: host, timeoutMs: 1_000 }))
  await t.rejects(removed.raw.put('key', 'after', { timeoutMs: 500 }))
  t.match(await watching, { code: 'PermissionDenied', message: refusal })
  await assertRefused(t, cluster.client({ tls: host, timeoutMs: 1_000 }), refusal)
  t.equal(Buffer.from((await kept.raw.get('key'))!).toString(), 'before', 'a certificate issued after its date works')

  writeFileSync(path, '{ "withdrawn": ')
  await until('the failed reload', () => of('security.reload-failed').length === 2)
  t.equal((await http(host, pd, '/status')).status, 401, 'a damaged list readmits nobody')
  t.match((await http(admin, pd, '/metrics')).body, /^karst_tls_reload_failing\S* 1$/m)
})

t.test('nodes give up their shared name under writes, and report the files that they use', async t => {
  const live = { ...node, certPath: join(ca.folder, 'live.pem'), keyPath: join(ca.folder, 'live-key.pem') }
  const install = (from: typeof node): void => {
    for (const part of ['certPath', 'keyPath'] as const) copyFileSync(from[part], live[part])
  }
  const roles = { admin: ['node', 'node-*'] }
  install(node)
  publish({ roles })
  const { log, of } = recordedLog()
  const cluster = await startCluster({ tls: live, log, pdConfig: roleKeys, storeConfig: roleKeys })
  t.teardown(() => cluster.close())
  const client = cluster.client({ tls: writer, timeoutMs: patienceMs })
  let writes = 0
  /** Writes until every process reports the files that are on disk. */
  const settle = (): Promise<unknown> =>
    waitFor(
      'the reload',
      patienceMs,
      async () => {
        await client.transact(txn => txn.put(`key/${writes}`, 'value'))
        writes++
        const [authorities, own, access] = [live.caPath, live.certPath, path].map(file => readFileSync(file, 'utf8'))
        const line = new RegExp(
          `^karst_tls_files_checksum\\S* ${tlsFilesChecksum(certificatesIn(authorities! + own!), access!)}$`,
          'm',
        )
        const addresses = [cluster.pdAddresses[0]!, ...cluster.stores.map(store => store.statusAddress)]
        const pages = await Promise.all(addresses.map(address => http(admin, address, '/metrics')))
        return pages.every(({ body }) => line.test(body)) || undefined
      },
      400,
    )
  await settle()
  install(host)
  await settle()
  publish({ roles, withdrawn: { node: future } })
  await settle()
  await settle()
  t.match(
    of('security.refused')[0],
    { reason: /"node" was withdrawn/ },
    'the connections between the nodes were closed',
  )
  t.equal((await http(node, cluster.pdAddresses[0]!, '/status')).status, 401)
  const last = await client.transact(txn => txn.get(`key/${writes - 1}`))
  t.equal(Buffer.from(last!).toString(), 'value')
})

t.test('a node leaves a server whose certificate is withdrawn, and does not return to it', async t => {
  publish({})
  const names = { admin: [], 'read-write': [], 'read-only': [] }
  const tls = { ...node, allowedNames: [], names, hosts: { advertised: [], statusOnly: [] } }
  const own = openNodeEnv({ name: 'node', log: () => {}, tls })
  await own.tls!.start()
  const requests: string[] = []
  const server = createServer(pemOf(host), socket => {
    socket.on('error', () => {}).on('data', data => requests.push(String(data)))
  }).listen(0, '127.0.0.1')
  t.teardown(() => {
    own.close()
    server.close()
  })
  await once(server, 'listening')
  const dial = (): Promise<string> =>
    new Promise(onClose => {
      const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
      own.env.network.dial(address, { onOpen: () => {}, onMessage: () => {}, onClose })
    })
  const first = dial()
  await until('the request', () => requests.length === 1)
  publish({ withdrawn: { 'node-9': future } })
  await first
  t.match(await dial(), /^the server's TLS certificate "node-9" was withdrawn/)
  t.equal(requests.filter(request => request.startsWith('GET')).length, 1)
})

t.test('mistakes in the list', async t => {
  for (const [text, mistake] of [
    ['[]', /JSON object/],
    ['{"revoked":{}}', /not revoked/],
    ['{"roles":{"root":["a"]}}', /roles must/],
    ['{"withdrawn":["app"]}', /withdrawn must/],
    ['{"withdrawn":{"app":"2030-01-01"}}', /withdrawn must/],
    ['{"withdrawnIssuers":"CN=a"}', /withdrawnIssuers must/],
  ] as const)
    t.throws(() => parseAccessList(text), mistake)
  writeFileSync(path, '')
  t.throws(() => new AccessFile(node.caPath), /karst-access\.json cannot be used/, 'a node does not start with it')
  publish({ withdrawn: { app: future } })
  const file = new AccessFile(node.caPath)
  rmSync(path)
  file.reload()
  t.match(file, { failure: /it is gone/, list: { withdrawn: { app: future } } })
})
