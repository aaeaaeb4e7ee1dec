/** Nodes in `karst ctl`, PD's HTTP API, the metrics and `karst top`, on a cluster whose stores share one disk. */
import { statfsSync } from 'node:fs'
import t from 'tap'
import { screenOf } from '../../../src/cli/top/top-screen.js'
import type { Overview } from '../../../src/dashboard/api.js'
import type { NodeStatus } from '../../../src/pd/core/stores/node-status.js'
import { startCluster } from '../../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { useSteadyClock } from '../../steady-clock.js'
import { folder, karst, karstUntil } from '../kit.js'

useSteadyClock()

const dataDir = folder(t)
const nodeIds = ['a', 'a', 'b', 'c']
const cluster = await startCluster({
  dataDir,
  stores: nodeIds.length,
  pdConfig: { 'replication.location-labels': [] },
  onFatal: (_store, error) => {
    if (!error.message.includes('taken out of the cluster')) t.error(error)
  },
  storeConfig: {
    // Read once for each store.
    get 'server.node-id'() {
      return nodeIds.shift()
    },
    'storage.reserve-space': 0,
    'raftstore.pd-heartbeat-tick-interval': '300ms',
    'raftstore.pd-store-heartbeat-tick-interval': '500ms',
  },
})
t.teardown(() => cluster.close())
const client = cluster.client()
const pd = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']
const ctl = (...args: string[]): ReturnType<typeof karst> => karst(['ctl', ...args, ...pd])
const json = async <T>(...args: string[]): Promise<T> => JSON.parse((await ctl(...args, '--json')).out) as T
const nodes = async (): Promise<readonly NodeStatus[]> => (await json<{ nodes: NodeStatus[] }>('node')).nodes
const http = (path: string, method = 'GET'): Promise<Response> =>
  fetch(`http://${cluster.pdStatusAddresses[0]}/${path}`, { method })
const api = async (path: string, method?: string): Promise<unknown> =>
  await (await http(`pd/api/v1/${path}`, method)).json()
const untilSafe = (name: string): Promise<unknown> =>
  karstUntil(['ctl', 'node', name, ...pd], run => run.out.includes('it is safe to stop'))

t.test('three nodes are listed, maintained and removed', async t => {
  await t.test('each view groups the stores by node, and counts their disk once', async t => {
    const { blocks, bsize } = statfsSync(dataDir)
    const all = await waitFor(
      'one voter on each node, and shares of the disk',
      patienceMs,
      async () => {
        const found = await nodes()
        const sum = found.reduce((total, node) => total + node.capacityBytes, 0)
        return found.every(node => node.regions === 1) && Math.abs(sum - blocks * bsize) < 4 ? found : undefined
      },
      200,
    )
    t.match(all, [
      { name: 'a', storeIds: [1, 2], state: 'serving', liveness: 'up' },
      { name: 'b', storeIds: [3] },
      { nodeIds: ['c'] },
    ])
    t.match((await ctl('node', 'list')).out, /^a +serving +up +1,2 +\d +1 /m)
    t.match(await ctl('status'), { out: /^node a +stores 1 up, 2 up$/m })
    t.match(await api('nodes'), {
      count: 3,
      one_voter_per_node: true,
      nodes: [{ store_ids: [1, 2], capacity_bytes: all[0]!.capacityBytes }, { store_ids: [3] }, { store_ids: [4] }],
    })
    const metrics = await (await http('metrics')).text()
    for (const line of [
      /^karst_pd_nodes\{.*\} 3$/m,
      /^karst_pd_node_stores\{host="a".*\} 2$/m,
      /^karst_pd_store_node\{store="2",host="a"/m,
    ]) {
      t.match(metrics, line)
    }
    t.notMatch(metrics, /Not described/)
    const own = await (await fetch(`http://${cluster.stores[0]!.statusAddress}/metrics`)).text()
    t.equal(Number(/^karst_store_disk_capacity_bytes\S* (\S+)/m.exec(own)![1]), Math.floor((blocks * bsize) / 4))
    const screen = screenOf((await (await http('dashboard/api/overview')).json()) as Overview, {
      columns: 200,
      rows: 50,
    }).join('\n')
    t.match(screen, /3 nodes, 4 stores[^]*^NODES.*\na +up +2\/2 [^]*^STORES.*\na store 1 .*\na store 2 .*\nb store 3 /m)
    t.match(await ctl('node', 'show', 'x'), { code: 1, err: /there is no node "x"; there are a, b, c/ })
    t.equal((await http('pd/api/v1/node/x')).status, 404)
  })

  await t.test('maintenance moves the leaders off one node at a time', async t => {
    await untilSafe('a')
    t.strictSame(await json('node', 'maintenance', 'a'), {
      ok: true,
      name: 'a',
      leaders: 0,
      isSafeToStop: true,
      obstacles: [],
      obstacleKinds: [],
    })
    t.ok((await client.pd.getRegion(new Uint8Array(0)))!.leader!.storeId > 2)
    t.match(await ctl('node', 'maintenance', 'b'), {
      code: 1,
      err: /would lose their quorum: node a is in maintenance.*Nothing was changed/,
    })
    t.equal((await http('pd/api/v1/node/b/maintenance', 'POST')).status, 400)
    t.match(await api('node/b'), { is_safe_to_stop: false })
    t.same(
      (await nodes()).map(node => node.state),
      ['maintenance', 'serving', 'serving'],
    )
    t.equal((await ctl('node', 'maintenance', 'a', '--end')).code, 0)
    await untilSafe('b')
    await api('node/b/maintenance', 'POST')
    t.same(
      (await nodes()).map(node => node.state),
      ['serving', 'maintenance', 'serving'],
    )
    await api('node/b/maintenance', 'DELETE')
    await cluster.killStore(3)
    t.match(
      await json('node', 'show', 'a'),
      { isSafeToStop: false, obstacles: [/store 4 /] },
      'a failure that PD has not noticed yet',
    )
    await cluster.startStore(3)
  })

  await t.test('a node is removed only if the others can take its replicas, and two nodes are a warning', async t => {
    await untilSafe('a')
    t.match(await ctl('node', 'remove', 'a'), {
      code: 1,
      err: /needs 3 nodes, and 2 would be left: add 1.*Nothing was changed/,
    })
    t.equal((await http('pd/api/v1/node/c', 'DELETE')).status, 400)
    await api('node/c?force=true', 'DELETE')
    t.match(await json('status'), { nodes: 3, warnings: [{ kind: 'too-few-nodes', text: /has 2 of the 3 nodes/ }] })
    t.equal((await ctl('node', 'up', 'c')).code, 0)
    t.strictSame((await json<{ warnings: unknown }>('status')).warnings, [])

    await client.raw.put('key', 'value')
    await fetch(`http://${cluster.pdStatusAddresses[0]}/pd/api/v1/config`, {
      method: 'POST',
      body: '{"max-replicas": 2}',
    })
    t.match(await json('node', 'remove', 'a', '--wait'), { storeIds: [1, 2], state: 'removed', isSafeToStop: true })
    t.same(
      (await nodes()).map(node => [node.name, node.regions]),
      [
        ['b', 1],
        ['c', 1],
      ],
    )
    t.equal(Buffer.from((await client.raw.get('key'))!).toString(), 'value')
  })
})

t.test("a node whose host runs PD's only member is not safe to stop", async t => {
  const ids = ['a', 'b', 'c', 'd']
  const hosts = [1, 2, 3, 4]
  const spread = await startCluster({
    dataDir: folder(t),
    stores: ids.length,
    onFatal: (_store, error) => {
      if (!error.message.includes('taken out of the cluster')) t.error(error)
    },
    storeConfig: {
      get 'server.node-id'() {
        return ids.shift()
      },
      get 'server.addr'() {
        return `127.0.0.${hosts.shift()}:0`
      },
      'storage.reserve-space': 0,
      'raftstore.pd-heartbeat-tick-interval': '300ms',
      'raftstore.pd-store-heartbeat-tick-interval': '500ms',
    },
  })
  t.teardown(() => spread.close())
  const node = (...args: string[]): string[] => [
    'ctl',
    'node',
    ...args,
    '--pd',
    spread.pdAddresses.join(),
    '--timeout',
    '60s',
  ]
  for (const name of ['b', 'c', 'd']) await karstUntil(node(name), run => run.out.includes('it is safe to stop'))
  const refusal = /PD would lose its quorum, with 0 of 1 voters left: this host runs /
  t.match(JSON.parse((await karst(node('a', '--json'))).out), { isSafeToStop: false, obstacles: [refusal] })
  t.match(await karst(node('maintenance', 'a')), { code: 1, err: refusal })
  const response = await fetch(`http://${spread.pdStatusAddresses[0]}/pd/api/v1/node/a/maintenance`, { method: 'POST' })
  t.match([response.status, await response.text()], [400, refusal])
  t.match(JSON.parse((await karst(node('remove', 'a', '--wait', '--json'))).out), {
    state: 'removed',
    isSafeToStop: false,
  })
})
