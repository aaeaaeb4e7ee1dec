/** PD's folder is gone: it is made anew from what the stores know. */
import { cpSync, existsSync, readFileSync, renameSync, rmSync } from 'node:fs'
import t from 'tap'
import { openTrusted } from '../../src/cli/ctl/trusted-channels.js'
import { defaultClusterSecretFile } from '../../src/security/cluster-secret.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { surveyStores } from '../../src/recovery/pd-rebuild.js'
import { waitReplicated } from '../../src/verify/cluster-access.js'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import { waitFor } from '../../src/verify/waiting.js'
import { karst, sharedKarst, type Run } from '../cli/kit.js'
import { EtcdClient } from '../gateway/etcd/etcd-client.js'
import { readyMsMax, startProcesses, untilWhole, type Running } from './kit.js'

const whole = new Uint8Array(0)

/** All ids that regions have. */
async function idsOf({ connection }: Running): Promise<number[]> {
  const routes = await connection.pd.scanRegions(whole, whole, 0)
  return routes.flatMap(({ region }) => [region.regionId, ...region.peers.map(peer => peer.peerId)])
}

async function split({ connection, cluster }: Running, key: string): Promise<void> {
  const run = await karst(['ctl', 'region', 'split', '--key', key, '--pd', cluster.pd.address])
  if (run.code !== 0) throw new Error(run.err)
  await waitReplicated(connection, 3, readyMsMax)
}

t.test('all data is served again, no id or timestamp repeats, and stores reject the old PD', async t => {
  const grpcAddress = `127.0.0.1:${(await loopbackPorts([0]))[0]}`
  const running = await startProcesses(t, { pdFlags: ['--grpc-addr', grpcAddress] })
  const etcd = new EtcdClient(grpcAddress)
  t.teardown(() => {
    etcd.close()
  })
  await waitFor('an etcd put', readyMsMax, () => etcd.put('key', 'kept').catch(() => undefined))
  const { cluster, connection, folder } = running
  const { pd, stores } = cluster
  const withSecret = sharedKarst(t, folder)
  const recover = (dataDir: string, ...more: string[]): Promise<Run> =>
    withSecret(['ctl', 'recover-pd', '--stores', stores[1]!.address, '--data-dir', dataDir, '--name', 'pd-0', ...more])
  const { raw } = connection.client
  for (let i = 0; i < 200; i++) await raw.put(`key/${i}`, `value ${i}`)
  await split(running, 'key/5')
  for (const name of ['shop', 'paused']) await connection.pd.changeKeyspace({ action: 'create', name })
  await connection.pd.changeKeyspace({ action: 'disabled', name: 'paused' })
  const named = await connection.pd.listKeyspaces()
  const before = { ids: await idsOf(running), ts: await connection.pd.tso(1), clusterId: connection.pd.clusterId }

  const asPd = openTrusted('test', defaultClusterSecretFile(folder), undefined)
  t.teardown(() => {
    asPd.close()
  })
  const since = await waitFor('a survey after a heartbeat', readyMsMax, async () => {
    const { surveys } = await surveyStores([stores[1]!.address], asPd.open, 0)
    return surveys[0]?.historySinceMs
  })
  t.equal(since, 0, 'a store reports that ingests were always recorded')

  const alive = await recover(`${folder}/other`, '--force')
  t.equal(alive.code, 1)
  t.match(alive.err, /PD of this cluster is running at .*it is not lost/)
  t.notOk(existsSync(`${folder}/other`))

  await cluster.kill(pd)
  cpSync(pd.dataDir, `${folder}/old-pd`, { recursive: true })
  rmSync(pd.dataDir, { recursive: true })
  const dry = await recover(pd.dataDir)
  t.equal(dry.code, 0, dry.err)
  t.match(dry.out, new RegExp(`cluster +${before.clusterId}[^]*regions +2\\n[^]*Nothing was changed. --yes creates`))
  t.notOk(existsSync(pd.dataDir))

  await cluster.kill(stores[2]!)
  const doubtful = await recover(pd.dataDir, '--yes')
  t.equal(doubtful.code, 1)
  t.match(doubtful.err, /store \d+ at .* does not respond/)
  t.notOk(existsSync(pd.dataDir))
  // It starts and waits for PD: it knows as much as those that serve.
  cluster.launch(stores[2]!)
  const done = await waitFor('all stores to answer', readyMsMax, async () => {
    const run = await recover(pd.dataDir, '--yes', '--json')
    return run.code === 0 ? run : undefined
  })
  t.match(JSON.parse(done.out), {
    done: true,
    regions: 2,
    lost: [
      'placement rules',
      'labels',
      'schedulers',
      'settings',
      'maintenance',
      'barriers',
      'grants',
      'resource groups',
      'etcd keys',
    ],
    doubts: { length: 0 },
    clusterId: `${before.clusterId}`,
  })
  const again = await recover(pd.dataDir, '--yes')
  t.match([again.code, again.err], [1, /has the data of a PD member: start `karst pd` with it/])

  cluster.launch(pd)
  await untilWhole(cluster, connection)
  const { isPaused } = await waitFor('the state of scheduling', readyMsMax, () => connection.pd.getScheduling())
  t.ok(isPaused, 'the default rule moves nothing before people have set theirs again')
  await waitFor('scheduling to resume', readyMsMax, () =>
    connection.pd.changeScheduling({ action: 'resume', scheduler: 'all' }).then(() => true),
  )
  t.equal(connection.pd.clusterId, before.clusterId)
  const held = await connection.pd.raiseSafePoint(await connection.pd.tso(1))
  t.ok(held.safePoint < before.ts, 'GC does not pass what the lost barriers held')
  t.same(
    held.barriers.map(({ owner }) => owner),
    ['gc_worker', 'recover-pd'],
  )
  for (let i = 0; i < 200; i++) t.equal(Buffer.from((await raw.get(`key/${i}`)) ?? []).toString(), `value ${i}`)
  t.ok((await connection.pd.tso(1)) > before.ts)
  t.equal(await waitFor('the etcd key', readyMsMax, () => etcd.get('key').catch(() => undefined)), 'kept')
  t.same(await connection.pd.listKeyspaces(), named, 'the stores have kept the names and states of keyspaces')
  t.equal((await connection.pd.changeKeyspace({ action: 'create', name: 'later' })).keyspace.id, 3)
  t.match((await karst(['kv', 'get', 'key', '--keyspace', 'paused', '--pd', pd.address])).err, /is disabled/)
  await split(running, 'key/7')
  const fresh = (await idsOf(running)).filter(id => !before.ids.includes(id))
  t.ok(fresh.length >= 4 && Math.min(...fresh) > Math.max(...before.ids), `new ids: ${fresh.join()}`)

  await cluster.kill(pd)
  renameSync(pd.dataDir, `${folder}/new-pd`)
  renameSync(`${folder}/old-pd`, pd.dataDir)
  cluster.launch(pd)
  const refuses = (store: NodeProcess): boolean =>
    readFileSync(cluster.logPath(store), 'utf8').includes('PD has been rebuilt')
  await waitFor('the stores to refuse the old PD', readyMsMax, () => (stores.every(refuses) ? true : undefined))
})
