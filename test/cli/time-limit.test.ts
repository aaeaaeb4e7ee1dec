/** --timeout limits a whole command, and `ctl status` reports what an operator has paused or a client holds. */
import { createServer, type AddressInfo } from 'node:net'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { karst, karstUntil, type Run } from './kit.js'

const cluster = await startCluster({ stores: 3 })
t.teardown(() => cluster.close())
const { pd } = cluster.connection()
const run = (words: string, timeout = '60s', address = cluster.pdAddresses.join()): Promise<Run> =>
  karst([...words.split(' '), '--pd', address, '--timeout', timeout])

t.test('status shows paused scheduling and an unlimited GC hold, and gc removes the hold', async t => {
  await pd.changeScheduling({ action: 'pause', scheduler: 'all' })
  await pd.setGcBarrier({
    owner: 'gc_worker',
    ts: await pd.tso(1),
    ttlMs: Number.MAX_SAFE_INTEGER,
    reason: 'a service safe point',
  })
  t.match(await run('ctl status'), {
    code: 1,
    out: /scheduling +paused: all[^]*GC hold +gc_worker at \d+, unlimited[^]*scheduler resume all/,
  })
  t.match(await run('ctl gc'), { code: 0, out: /gc_worker .*unlimited, not moved for/ })
  t.match(await run('ctl gc drop gc_worker'), { code: 0 })
  await pd.changeScheduling({ action: 'resume', scheduler: 'all' })
  await pd.changeScheduling({ action: 'pause', scheduler: 'balance-leader' })
  const view = JSON.parse((await run('ctl status --json')).out) as Record<string, unknown>
  t.same([view['scheduling'], view['regions']], [{ isPaused: false, pausedSchedulers: ['balance-leader'] }, 1])
  t.match(view, { pdLeader: String, regionsWithoutLeader: Number })
  t.same((await pd.getGcStatus()).barriers, [])
})

t.test('commands that would wait or retry for longer end at the limit', async t => {
  const { region, leader } = (await pd.getRegion(new Uint8Array(0)))!
  const dead = cluster.stores.find(store => store.storeId !== leader!.storeId)!
  await cluster.killStore(cluster.stores.indexOf(dead))
  t.teardown(() => cluster.startStore(cluster.stores.indexOf(dead)))
  const words = `ctl region transfer-leader --region ${region.regionId} --to-store ${dead.storeId} --timeout 1s --pd ${cluster.pdAddresses.join()}`
  // On a busy machine the second may pass before PD has answered, which is another error.
  const transfer = await karstUntil(words.split(' '), ({ err }) => !err.includes('PD is unavailable'))
  t.match(transfer, { code: 1, err: /not done within --timeout 1000 ms/ })
})

t.test('a PD address that accepts connections and never answers', async t => {
  const silent = createServer(socket => {
    socket.on('error', () => {}).resume()
  })
  await new Promise<void>(resolve => {
    silent.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => {
    silent.close()
  })
  const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`
  for (const words of ['ctl status', 'kv get a'])
    t.match(await run(words, '300ms', address), { code: 1, err: /PD is unavailable/ })
})
