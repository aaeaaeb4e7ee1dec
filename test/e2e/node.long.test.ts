/** `karst node` in a cluster of real processes: a changing count, adoption, stops, copies and TLS. */
import { cpSync, existsSync, writeFileSync } from 'node:fs'
import t from 'tap'
import type { Connection } from '../../src/client/connect/connection.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { waitReplicated } from '../../src/verify/cluster-access.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { waitFor } from '../../src/verify/waiting.js'
import { karst, patientElections } from '../cli/kit.js'
import { http, roleKeys } from '../security/kit.js'
import { patientStops, pauseLeaderSchedulers, readyMsMax, startLoad } from './kit.js'
import { isLive, NodeCluster, untilGone, type RunningNode } from './node-kit.js'

const anyPort = ['--addr', '127.0.0.1:0']
const allRegions = ({ pd }: Connection) => pd.scanRegions(new Uint8Array(), new Uint8Array(), 1_000)
const valueOf = async ({ client }: Connection, key: string): Promise<string> =>
  Buffer.from((await client.raw.get(key)) ?? []).toString()

async function stop(node: Pick<RunningNode, 'signal' | 'ended' | 'text'>): Promise<void> {
  node.signal('SIGTERM')
  const { code } = await node.ended
  if (code !== 0) throw new Error(`exit code ${code}: ${node.text.out}${node.text.err.slice(-3_000)}`)
}

t.test('the count is raised and lowered, and a drain waits, resumes and can be cancelled', async t => {
  const cluster = await NodeCluster.start(t)
  const {
    connection,
    connection: { pd },
  } = cluster
  const setCount = (count: number): void => {
    writeFileSync(cluster.path('node.toml'), `[node]\nstores = ${count}\n`)
  }
  const flags = ['--data-dir', 'node', '--config', 'node.toml']
  setCount(1)
  let node = await cluster.node([...flags, ...anyPort])
  const reload = (count: number): void => {
    setCount(count)
    node.signal('SIGHUP')
  }
  await connection.client.raw.put('key', 'value')
  reload(3)
  const stores = await node.until(
    'three stores',
    all => all.length === 3 && all.every(store => store.state === 'serving'),
  )
  t.equal(stores[0]!.pid, node.stores[0]!.pid, 'the first store kept running')
  await waitReplicated(connection, 3, readyMsMax)

  reload(2)
  await waitFor(
    'the warning',
    readyMsMax,
    () => /node.drain-blocked.*cannot be drained now: .*raise --stores/.test(node.text.err) || undefined,
  )
  t.same(
    (await pd.getStores()).map(store => store.state),
    ['up', 'up', 'up'],
    'three replicas need three stores',
  )
  t.equal((await node.get('/ready')).status, 200)
  reload(3)
  await node.until('the cancelled drain', all => all.every(store => store.state === 'serving'))
  reload(2)
  await node.until('the drain', all => all[2]?.state === 'draining')
  node.signal('SIGKILL')
  await untilGone(stores)

  await cluster.node(['--data-dir', 'other', '--stores', '1', ...anyPort])
  const crashing = cluster.serve([
    'node',
    '--pd',
    cluster.pdAddress,
    '--data-dir',
    'node',
    '--failpoint',
    'node.before-delete=kill',
  ])
  t.equal((await crashing.ended).signal, 'SIGKILL', 'the drain resumed without --stores')
  t.ok(existsSync(stores[2]!.dataDir))
  node = await cluster.node(['--data-dir', 'node'])
  t.has(
    node.stores,
    stores.slice(0, 2).map(({ storeId, address }) => ({ storeId, address })),
  )
  t.same([node.stores.length, existsSync(stores[2]!.dataDir)], [2, false])
  t.equal((await pd.getStores()).find(store => store.storeId === stores[2]!.storeId)?.state, 'tombstone')
  t.equal(await valueOf(connection, 'key'), 'value')
})

t.test('SIGTERM moves leaders to other nodes, and a removed store is not replaced', async t => {
  const cluster = await NodeCluster.start(t)
  const {
    connection,
    connection: { pd },
  } = cluster
  const flags = [...anyPort, ...patientElections, ...patientStops]
  const [node] = await Promise.all(
    [2, 1, 1].map((count, at) => cluster.node(['--data-dir', `node-${at}`, '--stores', `${count}`, ...flags])),
  )
  const own = node!.stores.map(store => store.storeId)
  const isOwn = (peer?: { readonly storeId: number }): boolean => own.includes(peer?.storeId ?? 0)
  await waitFor(
    'one replica on each node',
    readyMsMax,
    async () => {
      const [route] = await allRegions(connection)
      return (route?.region.peers.length === 3 && route.region.peers.filter(isOwn).length === 1) || undefined
    },
    100,
  )
  await pauseLeaderSchedulers(connection)
  await waitFor(
    'a leader on the node',
    readyMsMax,
    async () => {
      const [{ region, leader }] = (await allRegions(connection)) as [Awaited<ReturnType<typeof allRegions>>[0]]
      if (isOwn(leader)) return true
      await karst([
        'ctl',
        'region',
        'transfer-leader',
        '--region',
        `${region.regionId}`,
        '--to-store',
        `${region.peers.find(isOwn)?.storeId}`,
        '--pd',
        cluster.pdAddress,
      ])
      return undefined
    },
    200,
  )
  const load = startLoad(t, cluster, 'load/', 4)
  await load.goesOn()
  await stop(node!)
  t.notOk(node!.stores.some(({ pid }) => isLive(pid)))
  t.match(node!.text.err, /store.stopping leaders=1/)
  await load.goesOn()
  await load.stop()
  t.same(load.survival.failures, [])

  const again = await cluster.node(['--data-dir', 'node-0'])
  const removed = again.stores[1]!
  t.equal((await karst(['ctl', 'store', 'remove', `${removed.storeId}`, '--wait', '--pd', cluster.pdAddress])).code, 0)
  await again.until('one store', stores => stores.length === 1)
  t.same([existsSync(`${removed.dataDir}/STORE.json`), (await pd.getStores()).length], [true, 4], 'its folder is kept')

  const spare = await cluster.node(['--data-dir', 'spare', '--stores', '1', ...anyPort])
  await karst(['ctl', 'store', 'remove', `${spare.stores[0]!.storeId}`, '--wait', '--pd', cluster.pdAddress])
  t.equal((await spare.ended).code, 1)
  t.match(await cluster.refused(['--data-dir', 'spare', '--stores', '1']), {
    code: 1,
    err: 'all stores of this node were removed',
  })
})

t.test("a store's folder is adopted, a copy is refused, and `karst store` opens the folder again", async t => {
  const cluster = await NodeCluster.start(t)
  const {
    connection,
    connection: { pd },
  } = cluster
  const [address, statusAddress] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  const args = [
    'store',
    '--pd',
    cluster.pdAddress,
    '--addr',
    address,
    '--status-addr',
    statusAddress,
    '--labels',
    'zone=z,host=h',
    '--data-dir',
    'old',
  ]
  const store = cluster.serve(args)
  const { storeId } = await store.line
  await connection.client.raw.put('key', 'value')
  t.match(await cluster.refused(['--data-dir', 'old']), { code: 1, err: `in use by process ${store.pid}` })
  await stop(store)

  const node = await cluster.node(['--data-dir', 'old'])
  t.has(node, { statusAddress, stores: [{ storeId, address }] })
  t.has(await pd.getStores(), [{ address, labels: { zone: 'z', host: 'h', 'karst-node': node.nodeId } }])
  t.match(await cluster.refused(['--data-dir', 'old']), { code: 1, err: `in use by process ${node.pid}` })
  cpSync(cluster.path('old'), cluster.path('copy'), { recursive: true })
  const [other, otherStatus] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  t.match(
    await cluster.refused(['--data-dir', 'copy', '--addr', other, '--status-addr', otherStatus, '--stores', '3']),
    { code: 1, err: 'this folder is a copy' },
  )
  t.has(await pd.getStores(), { length: 1, 0: { address } }, 'the copy changed nothing')
  await stop(node)
  t.match(await cluster.refused(['--data-dir', 'unmounted', '--addr', address, '--status-addr', statusAddress]), {
    code: 1,
    err: `belongs to store ${String(storeId)}`,
  })

  t.has(await cluster.serve(args).line, { storeId })
  t.equal(await valueOf(connection, 'key'), 'value')
})

t.test('stores that crash while they first register keep their ids', async t => {
  const cluster = await NodeCluster.start(t)
  const flags = ['--data-dir', 'node', ...anyPort]
  t.match(
    await cluster.refused([
      ...flags,
      '--stores',
      '2',
      '--failpoint',
      'join.after-identity=kill',
      '--failpoint',
      'join.after-offer=kill',
    ]),
    { code: 1, err: 'failed: killed by SIGKILL' },
  )
  const node = await cluster.node(flags)
  t.same(node.stores.map(store => store.storeId).sort(), [1, 2])
  await cluster.connection.client.raw.put('key', 'value')
})

t.test("the status address has the TLS and the roles of a store's", async t => {
  const authority = await new TestAuthority(t.testdir()).create()
  const [own, reader, unknown] = await Promise.all(['node', 'reader', 'unknown'].map(name => authority.issue(name)))
  const tls = [
    '--ca-path',
    own!.caPath,
    '--cert-path',
    own!.certPath,
    '--key-path',
    own!.keyPath,
    ...Object.entries(roleKeys).flatMap(entry => ['--set', entry.join('=')]),
  ]
  const cluster = await NodeCluster.start(t, tls)
  const { statusAddress, stores } = await cluster.node(['--data-dir', 'node', '--stores', '1', ...anyPort, ...tls])
  t.match(await http(reader, statusAddress, '/metrics'), { status: 200, body: 'karst_tls_certificate_expiry_seconds' })
  const outcome = (...args: Parameters<typeof http>): Promise<unknown> =>
    http(...args).then(
      ({ status }) => status,
      () => 'refused',
    )
  for (const [as, path, method] of [
    [undefined, '/metrics', 'GET'],
    [unknown, '/ready', 'GET'],
    [reader, '/config', 'POST'],
  ] as const) {
    const ofNode = await outcome(as, statusAddress, path, { method })
    t.same(
      [ofNode === 200, ofNode],
      [false, await outcome(as, stores[0]!.statusAddress, path, { method })],
      `${method} ${path}`,
    )
  }
})
