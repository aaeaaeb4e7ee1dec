/** One `karst node` with real stores. node.long.test.ts changes the count, adopts stores and stops nodes in a cluster. */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { waitFor } from '../../src/verify/waiting.js'
import { promtool } from '../metrics/promtool.js'
import { listenNotify } from '../runtime/notify-socket.js'
import { karstUntil } from '../cli/kit.js'
import { readyMsMax } from './kit.js'
import { NodeCluster, untilGone } from './node-kit.js'

t.test('a node reports for its stores, restarts one, and takes them along when it is killed', async t => {
  const cluster = await NodeCluster.start(t)
  const manager = await listenNotify(t, cluster.path('notify'))
  const flags = [
    '--data-dir',
    'a',
    '--data-dir',
    'b',
    '--addr',
    '127.0.0.1:0',
    '--set',
    'storage.block-cache.capacity=64MiB',
  ]
  const node = await cluster.node([...flags, '--stores', '2'], {
    NOTIFY_SOCKET: manager.address,
    WATCHDOG_USEC: '1000000',
  })
  const first = node.stores[0]!
  const second = node.stores[1]!
  t.same(
    node.stores.map(store => store.dataDir),
    [cluster.path('a/slot-1'), cluster.path('b/slot-2')],
  )
  await manager.heard(/^READY=1\nSTATUS=2 of 2 stores serve\nWATCHDOG=1$/)
  t.equal(
    manager.messages.filter(message => message.includes('READY')).length,
    1,
    'the stores do not report to systemd',
  )
  const {
    client: { raw },
    pd,
  } = cluster.connection
  await raw.put('key', 'value')
  const labels = (await pd.getStores()).map(store => [
    store.labels['karst-node'],
    store.labels['host']?.endsWith(node.nodeId.substring(0, 6)),
  ])
  t.same(labels, [
    [node.nodeId, true],
    [node.nodeId, true],
  ])
  t.has(await (await fetch(`http://${first.statusAddress}/config`)).json(), { 'storage.block-cache.capacity': '32MiB' })
  const filesOf = (pid: number | null): number =>
    Number(/open files\s+(\d+)/.exec(readFileSync(`/proc/${pid}/limits`, 'utf8'))?.[1])
  t.equal(filesOf(first.pid), filesOf(node.pid))

  process.kill(second.pid!, 'SIGKILL')
  const stores = await node.until('a restart', ([, again]) => again?.state === 'serving' && again.pid !== second.pid)
  t.has(stores, [
    { pid: first.pid, restarts: 0 },
    { storeId: second.storeId, address: second.address, restarts: 1 },
  ])
  await waitFor('/ready', readyMsMax, async () => (await node.get('/ready')).ok || undefined, 100)
  t.equal(Buffer.from((await raw.get('key')) ?? []).toString(), 'value')
  const canStop = await node.get('/can-stop')
  t.match([canStop.status, await canStop.text()], [503, /PD would lose its quorum, with 0 of 1 voters left/])
  const metrics = await (await node.get('/metrics')).text()
  t.equal(promtool(['check', 'metrics'], metrics), '')
  for (const { storeId } of stores)
    t.match(metrics, new RegExp(`^karst_process_uptime_seconds\\{.*store="${storeId}"`, 'm'))
  t.match(metrics, new RegExp(`^karst_node_store_restarts_total\\{.*store="${second.storeId}"\\} 1$`, 'm'))

  renameSync(second.dataDir, cluster.path('away'))
  process.kill(stores[1]!.pid!, 'SIGKILL')
  await node.until(
    'the missing folder',
    ([, lost]) => lost?.detail.includes(`the data of store ${second.storeId} is missing`) === true,
  )
  const ready = await node.get('/ready')
  t.same([ready.status, (await pd.getStores()).length], [503, 2], 'no new store takes its place')

  writeFileSync(cluster.path('b/NODE.json'), '')
  await node.until('no more restarts on the bad disk', ([, lost]) => lost?.state === 'failed')

  process.kill(first.pid!, 'SIGSTOP')
  node.signal('SIGKILL')
  await untilGone([first])
})

t.test('a node serves without one disk, takes it back, and reloads only on SIGHUP', async t => {
  const cluster = await NodeCluster.start(t, ['--set', 'replication.max-replicas=1'])
  const config = cluster.path('node.toml')
  const logFile = cluster.path('node.log')
  const logged = (pattern: RegExp): Promise<true> =>
    waitFor(
      String(pattern),
      readyMsMax,
      () => (existsSync(logFile) && pattern.test(readFileSync(logFile, 'utf8'))) || undefined,
    )
  const flags = ['--data-dir', 'a', '--data-dir', 'b', '--config', config, '--log-file', logFile]
  writeFileSync(config, 'node.stores = 2\nstorage.reserve-space = "0"\n')
  const first = await cluster.node([...flags, '--addr', '127.0.0.1:0'])
  await cluster.connection.client.raw.put('key', 'value')
  first.signal('SIGKILL')
  await untilGone(first.stores)

  renameSync(cluster.path('a'), cluster.path('away'))
  mkdirSync(cluster.path('a'))
  const manager = await listenNotify(t, cluster.path('notify'))
  const node = await cluster.node(flags, { NOTIFY_SOCKET: manager.address })
  t.has(node.stores, [{ state: 'failed' }, { state: 'serving' }])
  await manager.heard(/^READY=1\nSTATUS=1 of 2 stores serve; \S+\/a has no NODE.json: mount its disk/)
  await logged(/ERROR node node.disk-failed dataDir=\S+\/a /)
  t.equal((await node.get('/ready')).status, 503)
  t.match(await (await node.get('/metrics')).text(), /^karst_node_disk_up\{dir=".*\/a"\} 0\n.*\/b"\} 1$/m)

  writeFileSync(config, 'node.stores = 1\nstorage.reserve-space = "0"\n')
  renameSync(logFile, `${logFile}.1`)
  node.signal('SIGURG')
  await logged(/node node.log-reopened[^]*store-\d+ node.log-reopened/)
  t.has(await (await node.get('/config')).json(), { 'node.stores': 2 }, 'log rotation reloads nothing')
  node.signal('SIGHUP')
  await logged(/node.resize-postponed stores=1/)
  t.same(readdirSync(cluster.path('a')), [], 'nothing is written to the mount point')

  renameSync(cluster.path('away'), cluster.path('a'))
  await logged(/node.disk-recovered[^]*node.resized stores=1[^]*node.store-deleted/)
  await node.until('the drain', stores => stores.length === 1)
  const history = /disk-failed +\S+ +a disk has failed: \S+\/a has no NODE.json[^]*disk-recovered[^]*store-removed/
  const { out } = await karstUntil(['ctl', 'events', '--pd', cluster.pdAddress], run => history.test(run.out))
  t.match(out, history)
  t.match(out, /store-crashed.*did not stop cleanly/, 'the stores report that their node was killed')
  await waitFor('/ready', readyMsMax, async () => (await node.get('/ready')).ok || undefined, 100)
  t.notMatch(
    readFileSync(logFile, 'utf8') + node.text.err,
    /node.fatal|empty --data-dir/,
    'a planned drain is no error',
  )
  t.equal(Buffer.from((await cluster.connection.client.raw.get('key')) ?? []).toString(), 'value')
})
