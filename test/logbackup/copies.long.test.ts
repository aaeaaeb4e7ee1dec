/** Real clusters and a real directory: a missing mount, a test clone, and a copy that replaces the original. */
import { cpSync, mkdirSync, readdirSync, renameSync, rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { folder, karst, karstUntil } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'

type Cluster = Awaited<ReturnType<typeof startCluster>>

useSteadyClock()
const root = folder(t)
const location = join(root, 'location')
const running = new Set<Cluster>()
t.teardown(() => Promise.all([...running].map(cluster => cluster.close())))

async function start(name: string): Promise<Cluster> {
  const storeConfig = { 'raftstore.pd-store-heartbeat-tick-interval': '200ms' }
  const cluster = await startCluster({ stores: 1, dataDir: join(root, name), storeConfig })
  running.add(cluster)
  return cluster
}
async function stop(cluster: Cluster): Promise<void> {
  running.delete(cluster)
  await cluster.close()
}
const on = (cluster: Cluster, ...args: string[]): string[] => ['backup', ...args, '--pd', cluster.pdAddresses.join()]
const put = (cluster: Cluster, key: string): Promise<unknown> =>
  cluster.client().transact(txn => Promise.resolve(txn.put(key, 'v')))

/** @returns a timestamp that the log has reached */
async function logged(cluster: Cluster): Promise<string> {
  const now = await cluster.client().pd.tso(1)
  await karstUntil(
    on(cluster, 'status', '--json'),
    ({ out }) => BigInt(/"checkpointTs": ?"(\d+)/.exec(out)?.[1] ?? 0) > now,
  )
  return String(now)
}

await t.test('the points of the original stay restorable', async t => {
  let original = await start('original')
  t.match(await karst(on(original, 'create', location, '--continuous')), { code: 0 })
  await put(original, 'before the copy')
  await stop(original)
  cpSync(join(root, 'original'), join(root, 'copy'), { recursive: true })

  renameSync(location, join(root, 'unmounted'))
  mkdirSync(location)
  original = await start('original')
  await put(original, 'without the mount')
  t.match(await karstUntil(on(original, 'status'), ({ out }) => out.includes('is not the location')), { code: 1 })
  t.match(await karst(on(original, 'create', location, '--continuous')), { code: 1, err: /Mount the location/ })
  t.same(readdirSync(location), [])
  rmdirSync(location)
  renameSync(join(root, 'unmounted'), location)
  await logged(original)

  const copy = await start('copy')
  await put(copy, 'of the copy')
  t.match(await karstUntil(on(copy, 'status'), ({ out }) => out.includes('is ahead of this cluster')), { code: 1 })
  for (const flags of [[], ['--continuous']])
    t.match(await karst(on(copy, 'create', location, ...flags)), { code: 1, err: /another cluster has continued/ })
  await put(original, 'beside the copy')
  const point = await logged(original)
  await stop(original)

  t.match(await karst(on(copy, 'stop')), { code: 0 })
  t.match(await karst(on(copy, 'create', location, '--continuous')), { code: 0 })
  t.match(await karst(on(copy, 'stop')), { code: 0 })
  t.match(await karst(['backup', 'verify', location]), { code: 0 })
  const target = await start('target')
  t.match(await karst(on(target, 'restore', location, '--to', point)), { code: 0 })
  const keys: string[] = []
  for await (const { key } of target.client().snapshot().scan({})) keys.push(String(Buffer.from(key)))
  t.same(keys, ['before the copy', 'beside the copy', 'without the mount'])

  for (const name of readdirSync(location))
    if (name.startsWith('log-')) rmSync(join(location, name), { recursive: true })
  t.match(await karst(['backup', 'verify', location]), { code: 1, err: /is missing, and backup \S+ was taken beside/ })
})
