import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import t from 'tap'
import { InvalidArgumentError, PermissionDeniedError } from '../../src/client/errors.js'
import { openTable } from '../../src/client/table/index.js'
import { emptyBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { storeId } from '../../src/common/ids.js'
import type * as pdpb from '../../src/kvproto/generated/pdpb.js'
import type { BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { engineKeyOf, wireKey } from '../../src/rawkv/codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { clientTls, connect, openConnection } from '../../src/client/connect/connection.js'
import { createClusterSecretFile, readClusterSecret } from '../../src/security/cluster-secret.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { noLog } from '../../src/runtime/process/logging.js'
import type { RpcChannel } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { Hello } from '../../src/wire/messages.js'
import { folder } from '../cli/kit.js'
import { FeedClient, multiplexed, text } from '../gateway/cdc/feed-client.js'
import { RawGrpc } from '../gateway/raw-grpc.js'
import { useSteadyClock } from '../steady-clock.js'
import { hello } from '../transport/real.js'
import { grpc, http, pemOf, recordedLog, roleKeys, type As } from './kit.js'

useSteadyClock()

const home = folder(t)
const ca = await new TestAuthority(join(home, 'ca')).create()
const otherCa = await new TestAuthority(join(home, 'other')).create()
const node = await ca.issue('node', { hosts: ['127.0.0.1'] })
const admin = await ca.issue('admin')
const writer = await ca.issue('writer')
const reader = await ca.issue('reader')
const unlisted = await ca.issue('unlisted')
const expired = await ca.issue('expired', { commonName: 'admin', days: -1 })
const foreign = { ...(await otherCa.issue('admin')), caPath: node.caPath }
const secretFile = join(home, 'secret')
createClusterSecretFile(secretFile)
const keys = { ...roleKeys, 'security.cluster-secret-file': secretFile }
const { log, of } = recordedLog()
const cluster = await startCluster({
  pd: 3,
  tls: node,
  log,
  pdConfig: { ...keys, 'grpc-addr': '127.0.0.1:0' },
  storeConfig: { ...keys, 'server.grpc-addr': '127.0.0.1:0' },
})
t.teardown(() => cluster.close())
const pd = cluster.pdAddresses[0]!
const store = cluster.stores[0]!
const members = await cluster.client().pd.getMembers()
/** PD's leader can change while the tests run. */
const leaderUrl = async (): Promise<string> =>
  (await cluster.client().pd.getMembers()).find(member => member.isLeader)!.clientUrls[0]!
const pdDenied = { error: { kind: 'PermissionDenied' } }

/** What `connect` waits for, without its retries. */
async function dial(address: string, as: As): Promise<{ readonly reason: string; readonly refusal?: string }> {
  const connection = openConnection({ name: 'test', log: noLog, pdAddresses: [pd], tls: clientTls(as) })
  const answer = await connection.channel(address).call('Ping', { sentAtMs: 0 }, { timeoutMs: patienceMs })
  connection.close()
  return answer.answered ? { reason: 'answered' } : answer.failure
}
const failureAt = async (address: string, as: As): Promise<string> => (await dial(address, as)).reason

t.test('every port refuses a client without a valid certificate, and names the cause', async t => {
  const earlier = of('security.refused').length
  const grpcPorts = [pd, cluster.pdGrpcAddresses[0]!, store.grpcAddress, store.standardGrpcAddress]
  const peerPort = members[0]!.peerUrls[0]!.replace('https://', '')
  const ports = [...grpcPorts, peerPort, cluster.pdStatusAddresses[0]!, store.address, store.statusAddress]
  const cases: readonly [As, number, RegExp][] = [
    [undefined, 400, /plaintext connection to a TLS port/],
    [{ caPath: node.caPath }, 401, /sent no TLS certificate/],
    [expired, 401, /has expired/],
    [foreign, 401, /wrong CA/],
    [unlisted, 401, /unlisted.* is not allowed/],
  ]
  for (const [as, status, cause] of cases) {
    for (const port of ports) t.match(await http(as, port, '/status'), { status, body: cause })
    for (const port of grpcPorts) await t.rejects(grpc(as, port, 'grpc.health.v1.Health/Check', {}), cause)
  }
  for (const port of grpcPorts)
    t.match(await grpc(reader, port, 'grpc.health.v1.Health/Check', {}), { code: Status.OK })
  for (const port of [pd, peerPort, store.address]) {
    t.match(await failureAt(port, undefined), /plaintext connection to a TLS port/)
    t.match(await failureAt(port, foreign), /client's TLS certificate .*wrong CA/)
  }
  t.match(of('security.refused')[earlier], { remote: /^127\.0\.0\.1:/, reason: /plaintext/ })
})

t.test('a refused connection has a code', async t => {
  const cases: readonly [As, code: string][] = [
    [undefined, 'Tls'],
    [foreign, 'CertificateRefused'],
    [{ ...admin, caPath: otherCa.filesOf('admin').caPath }, 'Tls'],
    [unlisted, 'NameRefused'],
  ]
  for (const [as, code] of cases) t.equal((await dial(store.address, as)).refusal, code)
})

t.test('the client names what is wrong with a certificate', async t => {
  t.match(
    await failureAt(pd, { ...admin, caPath: otherCa.filesOf('admin').caPath }),
    /server's TLS certificate .*wrong CA/,
  )
  t.match(
    await failureAt(pd.replace('127.0.0.1', 'localhost'), admin),
    /not valid for localhost \(wrong host name\).*127\.0\.0\.1/,
  )
  await t.rejects(connect({ pd, timeoutMs: 500 }), {
    code: 'PdUnavailable',
    message: /plaintext connection to a TLS port/,
  })
  const invalid: readonly [object, RegExp][] = [
    [expired, /expired on/],
    [{ ...admin, keyPath: reader.keyPath }, /does not belong to/],
    [{ caPath: admin.caPath }, /tls.certPath/],
    [{ ...admin, caPath: join(home, 'absent') }, /CA .*absent cannot be read/],
    [{ ...admin, certPath: admin.keyPath }, /no PEM certificate/],
    [{ ...admin, keyPath: admin.certPath }, /not an unencrypted PEM key/],
    [{ ...admin, caPath: home }, /must be a file/],
  ]
  for (const [tls, message] of invalid)
    await t.rejects(connect({ pd, tls }), { name: InvalidArgumentError.name, message })
})

t.test('binary protocol: each role gets what it needs, and loopback adds nothing', async t => {
  const earlier = of('security.denied').length
  const writing = cluster.client({ tls: writer })
  const admins = cluster.client({ tls: admin })
  const reading = await connect({ pd: `https://${pd}`, tls: pemOf(reader) })
  t.teardown(() => {
    reading.close()
  })
  const large = new Uint8Array(1 << 20).fill(7)
  await writing.raw.put('large', large)
  t.equal(Buffer.compare((await reading.raw.get('large'))!, large), 0)
  const from = await reading.pd.tso(1)
  await writing.transact(txn => {
    txn.put('k', 'v')
  })
  for await (const change of reading.watch({ key: 'k', from })) {
    t.equal(fromUtf8(change.key), 'k')
    break
  }
  const holder = writing.begin({ pessimistic: true })
  await holder.getForUpdate('k')
  t.equal(fromUtf8((await reading.snapshot().get('k'))!), 'v')
  await holder.rollback()
  await t.rejects(reading.raw.put('k', 'v'), PermissionDeniedError)
  await t.rejects(
    reading.transact(txn => {
      txn.put('k', 'w')
    }),
    PermissionDeniedError,
  )
  t.match(of('security.denied')[earlier], {
    commonName: 'reader',
    role: 'read-only',
    route: 'RawPut',
    needs: 'read-write',
    remote: /127/,
  })
  const range = { start: utf8('x\0\0\x08'), end: utf8('x\0\0\x09') }
  await t.rejects(writing.destroyRange(range), PermissionDeniedError)
  await t.rejects(writing.pd.raiseSafePoint(from), { name: 'PdRefusedError', ...pdDenied })
  await admins.destroyRange(range)
  const leader = (await leaderUrl()).replace('https://', '')
  const label = (as: typeof admin) =>
    cluster
      .connection({ tls: as })
      .channel(leader)
      .call('SetPlacement', { rules: 'not JSON' }, { timeoutMs: patienceMs })
  t.match(await label(writer), { result: pdDenied })
  t.match(await label(admin), { result: { error: { kind: 'InvalidArgument' } } })
})

t.test('the cluster secret does not raise a role', async t => {
  const connection = openConnection({
    name: 'test',
    log: noLog,
    pdAddresses: [pd],
    timeoutMs: 500,
    secret: readClusterSecret(secretFile),
    tls: clientTls(writer),
  })
  t.teardown(connection.close)
  await t.rejects(connection.pd.getStores(), /cluster secret needs the role admin/)
})

t.test('below admin, GC barriers expire and cannot touch those of others', async t => {
  const [{ pd: reading }, { pd: admins }] = [cluster.client({ tls: reader }), cluster.client({ tls: admin })]
  const barrier = { owner: 'backup', ts: await admins.tso(1), reason: 'test', ttlMs: Number.MAX_SAFE_INTEGER }
  const owners = async (): Promise<string[]> =>
    (await admins.getGcStatus()).barriers
      .map(one => one.owner)
      .filter(owner => owner.endsWith('backup'))
      .sort()
  await t.rejects(reading.setGcBarrier(barrier), { name: 'PdRefusedError', ...pdDenied })
  await admins.setGcBarrier(barrier)
  await reading.setGcBarrier({ ...barrier, ttlMs: 600_000 })
  t.same(await owners(), ['backup', 'reader/backup'])
  await reading.dropGcBarrier('backup')
  t.same(await owners(), ['backup'])
  const service = (TTL: bigint) =>
    grpc(reader, pd, 'pdpb.PD/UpdateServiceGCSafePoint', { serviceId: utf8('backup'), safePoint: barrier.ts, TTL })
  const set = (ttlSeconds: bigint) =>
    grpc(reader, pd, 'pdpb.PD/SetGCBarrier', { barrierId: 'backup', barrierTs: barrier.ts, ttlSeconds })
  for (const [hold, drop] of [
    [service, () => service(0n)],
    [set, () => grpc(reader, pd, 'pdpb.PD/DeleteGCBarrier', { barrierId: 'backup' })],
  ] as const) {
    t.match(await hold(2n ** 63n - 1n), { code: Status.PERMISSION_DENIED })
    await hold(600n)
    t.same(await owners(), ['backup', 'reader/backup'])
    await drop()
    t.same(await owners(), ['backup'])
  }
})

t.test('gRPC: PD returns https URLs, and checks the role before it calls the leader', async t => {
  for (const port of [pd, cluster.pdGrpcAddresses[0]!]) {
    const { response } = await grpc<pdpb.GetMembersResponse>(reader, port, 'pdpb.PD/GetMembers', {})
    t.same(
      [...new Set(response.members.flatMap(one => [...one.clientUrls, ...one.peerUrls]).map(url => url.split(':')[0]))],
      ['https'],
    )
  }
  t.notMatch((await http(reader, pd, '/pd/api/v1/members')).body, /http:/)
  const denied = { code: Status.PERMISSION_DENIED, details: /needs the role/ }
  const key = utf8('/tidb/store/gcworker/saved_safe_point')
  t.match(await grpc(reader, pd, 'etcdserverpb.KV/Range', { key }), { code: Status.OK })
  t.match(await grpc(writer, pd, 'etcdserverpb.KV/Put', { key, value: utf8('1') }), denied)
  t.match(await grpc(writer, pd, 'pdpb.PD/UpdateGCSafePoint', { safePoint: 1n }), denied)
  t.match(await grpc(admin, pd, 'pdpb.PD/UpdateGCSafePoint', { safePoint: 1n }), { code: Status.OK })
  t.match(await grpc(reader, pd, 'pdpb.PD/SplitRegions', {}), denied)
  t.match(await grpc(writer, store.standardGrpcAddress, 'tikvpb.Tikv/UnsafeDestroyRange', {}), denied)
  t.match(await grpc(reader, pd, 'pdpb.PD/NewerMethod', {}), { code: Status.UNIMPLEMENTED })
})

t.test('gRPC: each command of a batch is checked, also when another store forwards it', async t => {
  const key = utf8('batch')
  const { context, target } = await waitFor('a leader', patienceMs, async () => {
    const { region, leader: peer } = (
      await grpc<pdpb.GetRegionResponse>(reader, pd, 'pdpb.PD/GetRegion', { regionKey: key })
    ).response
    const found = cluster.stores.find(one => BigInt(one.storeId) === peer?.storeId)
    return (
      found && {
        context: { regionId: region!.id, regionEpoch: region!.regionEpoch, peer },
        target: found.standardGrpcAddress,
      }
    )
  })
  const proxy = cluster.stores.find(one => one.standardGrpcAddress !== target)!.standardGrpcAddress
  const forward = { 'tikv-forwarded-host': target }
  const claim = { 'karst-forwarded-caller': 'admin YWRtaW4=' }
  const put = { RawPut: { context, key, value: key } }
  for (const [address, headers] of [
    [target, {}],
    [target, claim],
    [proxy, forward],
    [proxy, { ...forward, ...claim }],
  ] as const) {
    const run = async (as: As, request: object) =>
      (
        await grpc<BatchCommandsResponse>(
          as,
          address,
          'tikvpb.Tikv/BatchCommands',
          { requests: [request], requestIds: [1n] },
          headers,
        )
      ).response.responses[0]!
    t.equal((await run(writer, put)).RawPut!.regionError, undefined)
    t.match((await run(reader, put)).RawPut!.regionError, { message: /RawPut needs the role read-write.*"reader"/ })
    t.equal(fromUtf8((await run(reader, { RawGet: { context, key } })).RawGet!.value), 'batch')
    const deleted = await run(writer, { DeleteRange: { context, startKey: key, endKey: emptyBytes } })
    t.match(deleted.DeleteRange!.regionError, { message: /KvDeleteRange needs the role admin/ })
    t.match(await grpc(reader, address, 'tikvpb.Tikv/RawPut', put.RawPut, headers), { code: Status.PERMISSION_DENIED })
  }
})

t.test('gRPC: a change feed needs the role read-only', async t => {
  const writing = cluster.client({ tls: writer })
  const checkpointTs = await writing.pd.tso(1)
  await writing.transact(txn => {
    txn.put('followed', 'v')
    return Promise.resolve()
  })
  const writtenTs = await writing.pd.tso(1)
  const follow = async (as: CertificateFiles): Promise<FeedClient> => {
    const { region, leader } = (await writing.pd.getRegion(encodeBytes(utf8('x\0\0\0followed'))))!
    const { grpcAddress } = cluster.stores.find(one => one.storeId === leader?.storeId) ?? store
    const client = new FeedClient(new RawGrpc(t, grpcAddress, pemOf(as)), multiplexed)
    const regionEpoch = { version: BigInt(region.epoch.version) }
    client.send({ regionId: BigInt(region.regionId), regionEpoch, checkpointTs, requestId: 1n })
    return client
  }
  const refused = await follow(unlisted)
  await new Promise(resolve => refused.stream.on('close', resolve))
  t.same(refused.responses, [])
  // PD may move the region's leader.
  const client = await waitFor('the feed', patienceMs, async () => {
    const one = await follow(reader)
    await one.untilResolved(writtenTs)
    return one
  })
  t.same(
    client.rows.map(({ key, value }) => [text(key), text(value)]),
    [['x\0\0\0followed', 'v']],
  )
  client.stream.end()
})

t.test('HTTP: roles hold on the leader and through a follower', async t => {
  const denied = { status: 403, body: /"code": ?"PermissionDenied"/ }
  const change = { method: 'POST', body: { 'leader-schedule-limit': 5 } }
  for (const address of [...cluster.pdAddresses, ...cluster.pdStatusAddresses]) {
    t.match(await http(reader, address, '/pd/api/v1/stores'), { status: 200 })
    t.match(await http(reader, address, '/dashboard/api/overview'), { status: 200 })
    t.match(await http(writer, address, '/pd/api/v1/config', change), denied)
    t.match(await http(admin, address, '/pd/api/v1/config', change), { status: 200 })
  }
  const split = { method: 'POST', body: { split_keys: ['7a'] } }
  t.match(await http(reader, pd, '/pd/api/v1/regions/split', split), denied)
  t.match(await http(writer, pd, '/pd/api/v1/regions/split', split), { status: 200 })
  t.match(await http(writer, pd, '/pd/api/v1/regions/split/../../config', change), denied)
})

t.test('a web page cannot use the certificate of its visitor', async t => {
  const headers = { origin: 'https://other.invalid' }
  t.match(await http(admin, pd, '/pd/api/v1/config', { method: 'POST', body: {}, headers }), {
    status: 403,
    body: /cross-site/,
  })
  const upgrade = { ...headers, connection: 'Upgrade', upgrade: 'websocket' }
  for (const port of [pd, store.address]) t.match(await http(admin, port, '/', { headers: upgrade }), { status: 403 })
})

t.test('admitted and refused connections free their slots, of which a status port has 64', async t => {
  const statuses = new Set<number | undefined>()
  for (let round = 0; round < 66; round++)
    for (const as of [reader, undefined]) statuses.add((await http(as, store.statusAddress, '/live')).status)
  t.same([...statuses], [200, 400])
})

t.test('metrics show the expiry and count refusals', async t => {
  for (const address of [pd, store.statusAddress]) {
    await http(undefined, address, '/metrics')
    const { body } = await http(reader, address, '/metrics')
    const days = (which: string): number =>
      Math.round(
        Number(
          new RegExp(`^karst_tls_certificate_expiry_seconds.*certificate="${which}".* (\\S+)$`, 'm').exec(body)?.[1],
        ) / 86_400,
      )
    t.same([days('node'), days('ca')], [365, 3_650])
    t.match(body, /^karst_tls_refused_connections_total\S* [1-9]/m)
    t.match(body, /^# HELP karst_tls_denied_requests_total Requests denied/m)
  }
  t.match((await http(reader, store.statusAddress, '/status')).body, /"library": ?"ws"/)
})

const client = cluster.client()
const patient = { timeoutMs: patienceMs }

function open(as: CertificateFiles, address: string, more: Partial<Hello>): RpcChannel {
  const machine = openClientEnv({ name: 'test', log: noLog, tls: clientTls(as) })
  t.teardown(machine.close)
  const secret = readClusterSecret(secretFile)
  return openChannel({
    env: machine.env,
    address,
    secret,
    hello: () => ({ ...hello('client'), clusterId: 0n, ...more }),
  })
}

t.test('a relayed connection has the rights of its client, and carries large values', async t => {
  await cluster.settled()
  const key = wireKey(0, utf8('key'))
  const {
    region: { regionId, epoch },
    leader,
  } = await waitFor('a leader', patienceMs, async () => {
    const route = await client.pd.getRegion(engineKeyOf(key))
    return route?.leader && route
  })
  const context = { regionId, epoch, peerId: leader!.peerId, ...patient }
  const forwardTo = cluster.stores.find(one => one.storeId === leader!.storeId)!.address
  const via = cluster.stores.find(one => one.address !== forwardTo)!
  const put = { context, key, value: randomBytes(2 << 20), ttlSeconds: 0 }
  const denied = (name: string): object => ({
    result: { error: { kind: 'PermissionDenied', reason: new RegExp(`"${name}"`) } },
  })

  const writing = open(writer, via.address, { forwardTo })
  t.match(await writing.call('RawPut', put, patient), { result: { ok: true } })
  t.match(
    await writing.call('RawPut', { ...put, key: wireKey(0xffffff, utf8('karst-x')), value: key }, patient),
    denied('writer'),
  )
  const reading = open(reader, via.address, { forwardTo, forwardedFor: 'admin node' })
  t.match(await reading.call('RawDelete', { context, key }, patient), denied('reader'))
  t.match(
    await open(reader, forwardTo, { forwardedFor: 'admin node' }).call('RawDelete', { context, key }, patient),
    denied('reader'),
  )
  for (const answer of await Promise.all([1, 2, 3, 4].map(() => reading.call('RawGet', { context, key }, patient)))) {
    t.ok(answer.answered && answer.result.ok && put.value.equals(answer.result.value.value!))
  }

  for (const other of [via.address, via.statusAddress]) {
    t.match(await open(writer, via.address, { forwardTo: other }).call('Ping', { sentAtMs: 0 }, patient), {
      failure: { sent: false, reason: /cannot forward to/ },
    })
  }
  const tunnels = async (): Promise<string | undefined> =>
    /^karst_transport_tunnels\b\S* (\d+)/m.exec((await http(node, via.statusAddress, '/metrics')).body)?.[1]
  t.equal(await tunnels(), '2')
  for (const channel of [writing, reading]) channel.close()
  await waitFor('the tunnels are closed', patienceMs, async () => (await tunnels()) === '0' || undefined)
})

t.test('a node proves the secret through a tunnel, and still needs an admin certificate', async t => {
  const [via, forwardTo] = cluster.pdAddresses as [string, string]
  const ping = (as: CertificateFiles) =>
    open(as, via, { forwardTo, role: 'store', nodeId: 0 }).call('Ping', { sentAtMs: 0 }, patient)
  t.match(await ping(node), { result: { ok: true } })
  t.match(await ping(writer), { failure: { sent: false } })
})

t.test('gRPC: every member serves timestamps that are addressed to the leader', async t => {
  const headers = { 'pd-forwarded-host': await leaderUrl() }
  for (const address of cluster.pdAddresses) {
    await grpc(reader, address, 'pdpb.PD/GetMembers', {}, headers)
    t.match(await grpc(reader, address, 'pdpb.PD/Tso', { count: 3 }, headers), {
      code: Status.OK,
      response: { count: 3 },
    })
  }
})

t.test('a zone that is alone serves stale table queries to a client that has no route and no time yet', async t => {
  const cluster = await startCluster({ tls: node, pdConfig: keys, storeConfig: keys })
  t.teardown(() => cluster.close())
  const client = cluster.client()
  const table = await openTable(client, { name: 'seats', columns: { id: 'integer' }, primaryKey: ['id'] })
  await client.transact(txn => table.insert(txn, [{ id: 1 }, { id: 2 }]))
  const writtenTs = await client.pd.tso(1)
  const writtenAtMs = performance.now()
  await client.pd.setStoreLabels(storeId(cluster.stores[2]!.storeId), { zone: 'c' })
  const { client: local, channel } = cluster.connection({ labels: { zone: 'c' } })
  await local.warmUp()
  const everything = { start: new Uint8Array(), end: new Uint8Array() }
  await waitFor('a safe timestamp', patienceMs, async () => {
    const answer = await channel(cluster.stores[2]!.address).call('GetSafeTs', everything, patient)
    return (
      (answer.answered && answer.result.ok && answer.result.value.safeTs > writtenTs + (1_000n << 18n)) || undefined
    )
  })
  await Promise.all([cluster.killStore(0), cluster.killStore(1)])
  await cluster.stopPd(0)
  const rows = await waitFor('the rows', patienceMs, async () => {
    // The read lands shortly after the write, however slow the machine is.
    const agoMs = Math.floor(performance.now() - writtenAtMs - 800)
    return agoMs < 2_000
      ? undefined
      : await table.query(local.snapshot(undefined, { agoMs, readFrom: 'nearest' })).toArray()
  })
  t.same(rows, [{ id: 1 }, { id: 2 }])
  t.match(local.metrics(), { 'client_stale_snapshots_total{clock="store"}': 1, client_local_routes_total: 1 })
})
