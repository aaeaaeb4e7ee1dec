/** `ctl compact`, `raftstore.capacity`, and `ctl status` after a store was restored from a disk snapshot. */
import { randomBytes } from 'node:crypto'
import { cpSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { beginMaintenance, mustNode } from '../../../src/cli/ctl/ctl-node.js'
import { regionId } from '../../../src/common/ids.js'
import type { ObstacleLists } from '../../../src/common/obstacles.js'
import type { StatusJson } from '../../../src/deploy/live-cluster.js'
import { startCluster } from '../../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { useSteadyClock } from '../../steady-clock.js'
import { folder, karst, karstUntil } from '../kit.js'

useSteadyClock()

const dir = folder(t)
const capacity = 2 ** 30
const cluster = await startCluster({
  dataDir: join(dir, 'cluster'),
  storeConfig: { 'raftstore.capacity': '1G', 'storage.reserve-space': 0 },
  pdConfig: { 'schedule.leader-schedule-limit': 0 },
})
t.teardown(() => cluster.close())
const client = cluster.client()
const pd = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']

interface Compacted {
  readonly stores: readonly { readonly bytesBefore: number; readonly bytesAfter: number }[]
}
const compact = async (...args: string[]): Promise<Compacted> =>
  JSON.parse((await karst(['ctl', 'compact', ...args, '--json', ...pd])).out) as Compacted

t.test('a store reports its configured capacity', async t => {
  const stores = await waitFor('a heartbeat of each store', patienceMs, async () => {
    const { stores: all } = await client.pd.getHealth()
    return all.every(store => store.stats.capacityBytes > 0) ? all : undefined
  })
  t.strictSame(
    stores.map(({ stats }) => [stats.capacityBytes, stats.availableBytes <= capacity]),
    [0, 1, 2].map(() => [capacity, true]),
  )
})

t.test('paused scheduling is one problem, and an obstacle that karst cluster can recognize', async t => {
  await cluster.settled()
  await client.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  t.teardown(() => client.pd.changeScheduling({ action: 'resume', scheduler: 'all' }))
  const { problems } = JSON.parse((await karst(['ctl', 'status', '--json', ...pd])).out) as StatusJson
  t.equal(problems.filter(({ kind }) => kind === 'scheduling-paused').length, 1)
  const refused = await karst(['ctl', 'node', 'maintenance', `store-${cluster.stores[0]!.storeId}`, '--json', ...pd])
  const { obstacles, obstacleKinds } = (JSON.parse(refused.out) as { error: { details: ObstacleLists } }).error.details
  t.equal(obstacleKinds?.[obstacles.indexOf('all scheduling is paused: resume it')], 'scheduling-paused')
})

t.test('ctl status shows the nodes in maintenance, and stays healthy', async t => {
  const name = `store-${cluster.stores[0]!.storeId}`
  const json = async (): Promise<unknown> => JSON.parse((await karst(['ctl', 'status', '--json', ...pd])).out)
  await cluster.settled()
  t.match(await json(), { nodesInMaintenance: { length: 0 } })
  await client.pd.changeScheduling({ action: 'force-maintenance', scheduler: name })
  t.teardown(() => client.pd.changeScheduling({ action: 'end-maintenance', scheduler: name }))
  t.has(await json(), { nodesInMaintenance: [name] })
  const status = await karstUntil(['ctl', 'status', ...pd], ({ code }) => code === 0)
  t.match(status, { code: 0, out: new RegExp(`^maintenance +${name}$`, 'm') })
})

t.test('an obstacle that arises between the check and the change keeps its kind', async t => {
  await client.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  t.teardown(() => client.pd.changeScheduling({ action: 'resume', scheduler: 'all' }))
  const name = `store-${cluster.stores[0]!.storeId}`
  const obstacles = await beginMaintenance(cluster.connection(), await mustNode(client.pd, name), false)
  t.ok(obstacles.some(({ kind }) => kind === 'scheduling-paused'))
})

t.test('PD returns one store on request, and the stores of a healthy cluster name no suspect', async t => {
  const { storeId, address } = cluster.stores[1]!
  t.match(await client.pd.getStore(storeId), { stores: [{ storeId }], silentMs: Number })
  t.strictSame((await client.pd.getStore(999_999)).stores, [])
  await waitFor('no suspect', patienceMs, async () => {
    const request = { regionId: regionId(0), suspectsMax: 9 }
    const call = await cluster.connection().channel(address).call('ListPeers', request, { timeoutMs: patienceMs })
    const { isFiltered, peers } = call.answered && call.result.ok ? call.result.value : { isFiltered: false, peers: [] }
    return (isFiltered === true && peers.length === 0) || undefined
  })
})

t.test('ctl compact reclaims the space of deleted rows', async t => {
  const keys = Array.from({ length: 20 }, (_, at) => `tmp/${at}`)
  await client.raw.batchPut([['kept', 'value'], ...keys.map(key => [key, randomBytes(50_000)] as const)])
  const leader = String((await client.pd.getRegion(Uint8Array.of(0x72)))!.leader!.storeId)
  t.ok((await compact('--store', leader)).stores[0]!.bytesAfter > 1_000_000, 'the rows are in files')
  await client.raw.batchDelete(keys)
  const { stores } = await compact('--prefix', 'tmp/')
  t.ok(
    stores.some(store => store.bytesBefore > 1_000_000 && store.bytesAfter < 100_000),
    JSON.stringify(stores),
  )
  t.equal(stores.length, 3)
  t.same(await client.raw.get('kept'), Buffer.from('value'))
  t.match(await karst(['ctl', 'compact', ...pd]), { code: 2, err: /--store ID/ })
})

t.test('ctl status fails while a follower that was restored from a disk snapshot stays behind', async t => {
  const { leader } = (await client.pd.getRegion(Uint8Array.of(0x72)))!
  const index = cluster.stores.findIndex(store => store.storeId !== leader!.storeId)
  const data = join(dir, 'cluster', `store-${index + 1}`)
  const copy = join(dir, 'copy')
  // Taken while the store runs, since PD refuses a copy from before a restart. The store is idle, and shares this blocked event loop.
  cpSync(data, copy, { recursive: true })
  for (let at = 0; at < 5; at++) await client.raw.put('later', String(at))
  t.match(await karstUntil(['ctl', 'status', ...pd], ({ code }) => code === 0), { code: 0 })
  await cluster.stopStore(index)
  rmSync(data, { recursive: true })
  renameSync(copy, data)
  await t.rejects(cluster.startStore(index), { code: 'storeRefused', message: /is an earlier copy of itself/ })
  writeFileSync(join(data, 'ACCEPT_DATA_LOSS'), '')
  await cluster.startStore(index)
  t.notOk(existsSync(join(data, 'ACCEPT_DATA_LOSS')), 'the consent is for one start')
  const status = await karst(['ctl', 'status', ...pd])
  t.match(status, { code: 1, out: new RegExp(`store ${cluster.stores[index]!.storeId} is behind and not catching up`) })
  const advice = /run: karst (ctl region remove-peer .*)/.exec(status.out)![1]!
  t.match(await karst(advice.split(' ')), { code: 0 })
  t.match(
    await karstUntil(['ctl', 'status', ...pd], ({ code }) => code === 0),
    { code: 0 },
    'the advised command repairs it',
  )
})
