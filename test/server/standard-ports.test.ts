/** PD's client port and the stores' standard gRPC ports. */
import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import t from 'tap'
import type { RawGetRequest, RawGetResponse } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { StatusServer, type StatusPages } from '../../src/http/status-http.js'
import { portOf } from '../../src/runtime/network/advertise.js'
import { ConnectionSlots, listenGrpc } from '../../src/server/network/grpc-listener.js'
import { hostList } from '../../src/runtime/network/host-list.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { framed, RawGrpc } from '../gateway/raw-grpc.js'
import { play } from '../pd/cluster-kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { http } from '../http/pd-api/kit.js'

useSteadyClock()

/** A reserved port, and the free one 1000 below it. */
async function portPair(): Promise<readonly [store: number, grpc: number]> {
  for (;;) {
    const [grpc = 0] = await loopbackPorts([0])
    if ((await loopbackPorts([grpc - 1_000]))[0] === grpc - 1_000) return [grpc - 1_000, grpc]
  }
}

t.test('the standard ports of two stores', async t => {
  const [[first, firstGrpc], [second, taken]] = [await portPair(), await portPair()]
  const other = createServer().listen(taken, '127.0.0.1')
  await once(other, 'listening')
  const warnings: unknown[] = []
  const cluster = await startCluster({
    stores: 2,
    ports: { stores: [first, second] },
    storeConfig: { 'server.standard-grpc-addr': '' },
    log: (_node, level, event, fields) => {
      if (event === 'store.grpc-port-unavailable') warnings.push({ level, ...fields })
    },
  })
  const pd = new GrpcClient<PDService>(cluster.pdAddresses[0]!, 'pdpb.PD')
  t.teardown(async () => {
    pd.close()
    other.close()
    await cluster.close()
  })
  const addresses = cluster.stores.map(store => store.standardGrpcAddress)
  t.equal(portOf(addresses[0]!), firstGrpc, 'the default is the port plus 1000')
  t.match(
    warnings,
    { length: 1, 0: { level: 'warn', port: taken, address: addresses[1] } },
    'else a free port, with a warning',
  )
  t.same((await pd.call('GetAllStores', {})).stores.map(({ address }) => address).sort(), addresses.toSorted())

  const page = async (address: string, path: string): Promise<unknown> =>
    await (await fetch(`http://${address}${path}`)).json()
  t.match(
    await page(cluster.stores[0]!.statusAddress, '/config'),
    {
      coprocessor: { 'region-split-size': '256MiB', 'region-split-keys': 2_560_000 },
      'coprocessor.region-split-size': '256MiB',
      import: { 'num-threads': 2 },
    },
    'TiDB finds the split size, and BR the number of import threads, where TiKV has them',
  )
  t.match(
    await page(cluster.pdAddresses[0]!, '/status'),
    { sockets: { library: /^ws$/, fallback: false } },
    'a lone PD uses only ws',
  )

  const key = Buffer.from('key')
  const { context, leaderAt } = await waitFor('a write', patienceMs, async () => {
    const { region, leader: peer } = await pd.call('GetRegion', { regionKey: key })
    const at = cluster.stores.findIndex(({ storeId }) => BigInt(storeId) === peer?.storeId)
    if (at < 0) return undefined
    const tikv = new GrpcClient<TikvService>(addresses[at]!, 'tikvpb.Tikv')
    const known = { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
    const { regionError } = await tikv.call('RawPut', { context: known, key, value: key }).finally(() => {
      tikv.close()
    })
    return regionError === undefined ? { context: known, leaderAt: at } : undefined
  })
  const follower = new RawGrpc(t, addresses[1 - leaderAt]!)
  const get = (host: string) =>
    follower.call(
      '/tikvpb.Tikv/RawGet',
      framed(codecOf<RawGetRequest>('kvrpcpb.RawGetRequest').encode({ context, key })),
      { 'tikv-forwarded-host': host },
    )
  const responseTo = async (host: string) =>
    codecOf<RawGetResponse>('kvrpcpb.RawGetResponse').decode((await get(host)).messages[0]!)
  t.ok((await responseTo('')).regionError?.storeNotMatch)
  t.same((await responseTo(addresses[leaderAt]!)).value, key, 'a store forwards to the other')
  t.equal((await get(cluster.stores[leaderAt]!.address)).code, Status.PERMISSION_DENIED, 'but not to its native port')
})

t.test('on a shared port, gRPC connections cannot use up those of HTTP and of the own protocol', async t => {
  const serve =
    (name: string) =>
    (socket: Socket): void => {
      socket.resume().write(name)
    }
  const listener = await listenGrpc('127.0.0.1:0', {
    slots: new ConnectionSlots(2),
    grpc: serve('grpc'),
    http: serve('http'),
    webSocket: { serve: serve('ws'), slots: new ConnectionSlots(1), headMsMax: patienceMs },
  })
  t.teardown(() => {
    listener.close()
  })
  const sockets: Socket[] = []
  const open = (head: string): Promise<string> =>
    new Promise(resolve => {
      const socket = connect(portOf(listener.address), '127.0.0.1')
        .on('error', () => {})
        .on('close', () => {
          resolve('refused')
        })
      socket
        .on('data', data => {
          resolve(String(data).includes('too many gRPC connections') ? 'refused' : String(data))
        })
        .write(head)
      sockets.push(socket)
    })
  const grpc = 'PRI * HTTP/2.0'
  const plain = 'GET / HTTP/1.1\r\n\r\n'
  const upgrade = 'GET / HTTP/1.1\r\nUpgrade: websocket\r\n\r\n'
  t.same([await open(grpc), await open(grpc), await open(grpc)], ['grpc', 'grpc', 'refused'])
  const silent = Array.from({ length: 40 }, () => open(''))
  t.equal(await silent[0], 'refused', 'silent connections give way to newer ones')
  t.equal(await open(plain), 'http', 'a probe still gets through')
  const accepted = (head: string): Promise<string> =>
    waitFor('a free slot', patienceMs, async () => (await open(head)).replace('refused', '') || undefined)
  sockets[0]!.destroy()
  t.equal(await accepted(grpc), 'grpc', 'a closed connection frees its slot')
  t.same([await accepted(upgrade), await open(upgrade)], ['ws', 'refused'])
})

t.test('security.tidb-hosts decides by the address of the connection', async t => {
  const pages = { page: ({ trust }) => Promise.resolve({ kind: 'json', body: trust }) } satisfies Partial<StatusPages>
  const post = async (hosts: readonly string[], headers = {}): Promise<string> => {
    const status = await StatusServer.listen('127.0.0.1:0', pages as unknown as StatusPages, undefined, hosts)
    const listener = await listenGrpc('127.0.0.1:0', {
      slots: new ConnectionSlots(1),
      grpc: () => {},
      http: socket => {
        status.accept(socket, 'pd.test:2379', 'standard')
      },
    })
    const sent = request(`http://${listener.address}/pd/api/v1/config/rule`, {
      method: 'POST',
      headers: { host: 'pd.test:2379', ...headers },
    })
    const [response] = (await once(sent.end(), 'response')) as [IncomingMessage]
    const body = (await response.toArray()).join('')
    listener.close()
    status.close()
    return `${response.statusCode} ${body}`
  }
  t.match(await post(['10.0.0.7', '127.0.0.0/24']), /^200 "tidb"/)
  t.match(await post(['10.0.0.0/8']), /^403 .*security.tidb-hosts/s)
  t.match(await post(['127.0.0.1'], { 'x-forwarded-for': '10.0.0.7' }), /^403/, 'a proxy on that host is not TiDB')
  t.ok(hostList(['10.0.0.0/8'])('::ffff:10.0.0.7'), 'an IPv4 client of an IPv6 listener')
  await t.rejects(
    startCluster({ stores: 0, pdConfig: { 'security.tidb-hosts': ['tidb.test'] } }),
    /tidb-hosts.*tidb.test/s,
  )
})

t.test('a TiDB host changes rules, and neither stores nor members', t =>
  play(t, { members: 2, stores: 1 }, async cluster => {
    await cluster.sleep(6_000)
    const codes = async (...lines: string[]): Promise<number[]> =>
      (await Promise.all(lines.map(line => http(cluster, line, { trust: 'tidb' })))).map(({ code }) => code)
    t.same(
      await codes('POST config/rule_group {"id":"tiflash","index":120}', 'PATCH config/region-label/rules {}'),
      [200, 200],
    )
    t.same(await codes('DELETE store/1', 'DELETE members/name/pd-1', 'POST config {"max-replicas":1}'), [403, 403, 403])
  }),
)
