/** Relayed connections over real sockets, and stale table queries without a quorum. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import t from 'tap'
import { openTable } from '../../../src/client/table/index.js'
import { utf8 } from '../../../src/common/bytes.js'
import { engineKeyOf, wireKey } from '../../../src/rawkv/codec.js'
import { startCluster } from '../../../src/server/cluster.js'
import { clientTls } from '../../../src/server/connection.js'
import { TestAuthority } from '../../../src/server/network/test-authority.js'
import type { CertificateFiles } from '../../../src/server/network/test-authority.js'
import { openClientEnv } from '../../../src/server/process/client-env.js'
import { noLog } from '../../../src/server/process/logging.js'
import type { RpcChannel } from '../../../src/transport/api.js'
import { openChannel } from '../../../src/transport/rpc-channel.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { storeId } from '../../../src/common/ids.js'
import type { Hello } from '../../../src/wire/messages.js'
import { folder } from '../../cli/kit.js'
import { useSteadyClock } from '../../steady-clock.js'
import { hello } from '../../transport/real.js'
import { http, roleKeys } from './kit.js'

useSteadyClock()

const ca = new TestAuthority(join(folder(t), 'ca')).create()
const [node, writer, reader] = [ca.issue('node', { hosts: 'IP:127.0.0.1' }), ca.issue('writer'), ca.issue('reader')]
const cluster = await startCluster({ tls: node, pdConfig: roleKeys, storeConfig: roleKeys })
t.teardown(() => cluster.close())
await cluster.settled()
const client = cluster.client()
const patient = { timeoutMs: patienceMs }

function open(as: CertificateFiles, address: string, more: Partial<Hello>): RpcChannel {
  const machine = openClientEnv({ name: 'test', log: noLog, tls: clientTls(as) })
  t.teardown(machine.close)
  return openChannel({ env: machine.env, address, hello: () => ({ ...hello('client'), clusterId: 0n, ...more }) })
}

t.test('a relayed connection has the rights of its client, and carries large values', async t => {
  const key = wireKey(0, utf8('key'))
  const { region: { regionId, epoch }, leader } = await waitFor('a leader', patienceMs, async () => {
    const route = await client.pd.getRegion(engineKeyOf(key))
    return route?.leader && route
  })
  const context = { regionId, epoch, peerId: leader!.peerId, ...patient }
  const forwardTo = cluster.stores.find(one => one.storeId === leader!.storeId)!.address
  const via = cluster.stores.find(one => one.address !== forwardTo)!
  const put = { context, key, value: randomBytes(2 << 20), ttlSeconds: 0 }
  const denied = (name: string): object => ({ result: { error: { kind: 'PermissionDenied', reason: new RegExp(`"${name}"`) } } })

  const writing = open(writer, via.address, { forwardTo })
  t.match(await writing.call('RawPut', put, patient), { result: { ok: true } })
  t.match(await writing.call('RawPut', { ...put, key: wireKey(0xffffff, utf8('karst-x')), value: key }, patient), denied('writer'))
  const reading = open(reader, via.address, { forwardTo, forwardedFor: 'admin node' })
  t.match(await reading.call('RawDelete', { context, key }, patient), denied('reader'))
  t.match(await open(reader, forwardTo, { forwardedFor: 'admin node' }).call('RawDelete', { context, key }, patient), denied('reader'))
  for (const answer of await Promise.all([1, 2, 3, 4].map(() => reading.call('RawGet', { context, key }, patient)))) {
    t.ok(answer.answered && answer.result.ok && put.value.equals(answer.result.value.value!))
  }

  for (const other of [via.address, via.statusAddress]) {
    t.match(await open(writer, via.address, { forwardTo: other }).call('Ping', { sentAtMs: 0 }, patient),
      { failure: { sent: false, reason: /cannot forward to/ } })
  }
  const tunnels = async (): Promise<string | undefined> =>
    /^karst_transport_tunnels\b\S* (\d+)/m.exec((await http(node, via.statusAddress, '/metrics')).body)?.[1]
  t.equal(await tunnels(), '2')
  for (const channel of [writing, reading]) channel.close()
  await waitFor('the tunnels are closed', patienceMs, async () => await tunnels() === '0' || undefined)
})

t.test('a zone that is alone serves stale table queries to a client that has no route and no time yet', async t => {
  const table = await openTable(client, { name: 'seats', columns: { id: 'integer' }, primaryKey: ['id'] })
  await client.transact(txn => table.insert(txn, [{ id: 1 }, { id: 2 }]))
  const [writtenTs, writtenAtMs] = [await client.pd.tso(1), performance.now()]
  await client.pd.setStoreLabels(storeId(cluster.stores[2]!.storeId), { zone: 'c' })
  const { client: local, channel } = cluster.connection({ labels: { zone: 'c' } })
  await local.warmUp()
  const everything = { start: new Uint8Array(), end: new Uint8Array() }
  await waitFor('a safe timestamp', patienceMs, async () => {
    const answer = await channel(cluster.stores[2]!.address).call('GetSafeTs', everything, patient)
    return (answer.answered && answer.result.ok && answer.result.value.safeTs > writtenTs + (1_000n << 18n)) || undefined
  })
  await Promise.all([cluster.killStore(0), cluster.killStore(1)])
  await cluster.stopPd(0)
  const rows = await waitFor('the rows', patienceMs, async () => {
    // The read lands shortly after the write, however slow the machine is.
    const agoMs = Math.floor(performance.now() - writtenAtMs - 800)
    return agoMs < 2_000 ? undefined : await table.query(local.snapshot(undefined, { agoMs, readFrom: 'nearest' })).toArray()
  })
  t.same(rows, [{ id: 1 }, { id: 2 }])
  t.match(local.metrics(), { 'client_stale_snapshots_total{clock="store"}': 1, client_local_routes_total: 1 })
})
