/** `/can-stop` and `ctl can-stop` in a running cluster, and the manual's rolling reboot. */
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { startCluster } from '../../../src/server/cluster.js'
import { patienceMs, sleep, waitFor } from '../../../src/verify/waiting.js'
import { PageShell } from '../../docs/page-shell.js'
import { longOnly } from '../../long.js'
import { useSteadyClock } from '../../steady-clock.js'
import { folder, karst } from '../kit.js'

useSteadyClock()

const dir = folder(t)
// A new PD leader waits for each store's next report, which would make the tests take minutes.
const storeConfig = { 'raftstore.pd-heartbeat-tick-interval': '1s', 'raftstore.pd-store-heartbeat-tick-interval': '1s' }
const cluster = await startCluster({ pd: 3, dataDir: join(dir, 'cluster'), storeConfig })
t.teardown(() => cluster.close())
const client = cluster.client({ timeoutMs: 60_000 })
const pd = cluster.pdAddresses.join()
const canStop = (...args: string[]): ReturnType<typeof karst> => karst(['ctl', 'can-stop', ...args, '--pd', pd])
const nameOf = (at: number): string => `store-${cluster.stores[at]!.storeId}`

async function page(address: string): Promise<string> {
  const response = await fetch(`http://${address}/can-stop`)
  return `${response.status} ${await response.text()}`
}
const untilYes = (address: string): Promise<boolean> =>
  waitFor('a yes', patienceMs, async () => (await page(address)) === '200 safe to stop\n' || undefined, 100)

t.test('the rolling reboot of the manual keeps every write', async t => {
  const [rebooted, booting]: [number[], Promise<void>[]] = [[], []]
  const indexOf = (url = ''): number => [0, 1, 2].findIndex(at => url.endsWith(`/${nameOf(at)}`))
  const boot = async (at: number): Promise<void> => {
    await sleep(300)
    await cluster.startPd(at)
    await cluster.startStore(at)
  }
  // Stands in for the hosts, each of which has a store and a PD member. It also runs the commands, which saves a process for each.
  const hosts = createServer(({ url }, response) => {
    const at = indexOf(url)
    if (url?.startsWith('/karst/') === true) {
      void karst([...url.split('/').slice(2), '--pd', pd]).then(({ code, out, err }) =>
        response.writeHead(code === 0 ? 200 : 500).end(out + err),
      )
      return
    }
    rebooted.push(at)
    void Promise.all([cluster.stopStore(at), cluster.stopPd(at)]).then(() => {
      booting.push(boot(at))
      response.end()
    })
  }).listen(0, '127.0.0.1')
  await once(hosts, 'listening')
  const names = { 'db-1': nameOf(0), 'db-2': nameOf(1), 'db-3': nameOf(2), 'sleep 5': 'sleep 1' }
  const shell = new PageShell({ folder: join(dir, 'shell'), pd, names })
  t.teardown(() => {
    shell.close()
    hosts.close()
  })
  const base = `http://127.0.0.1:${(hosts.address() as AddressInfo).port}`
  await shell.run(`ssh() { command curl -fs ${base}/reboot/$1; }`)
  await shell.run(`karst() { local IFS=/; curl -fsS "${base}/karst/$*"; }`)

  const load = { isOver: false, written: 0 }
  const writing = (async () => {
    for (; !load.isOver; await sleep(100)) await client.raw.put(`k${load.written++}`, 'v')
  })()
  const output = await shell.block('operate/maintenance.md', 'Maintenance').finally(() => (load.isOver = true))
  await Promise.all([writing, ...booting])
  t.strictSame(rebooted, [0, 1, 2], output)
  const values = await client.raw.batchGet(Array.from({ length: load.written }, (_, at) => `k${at}`))
  t.equal(values.filter(Boolean).length, load.written)
  t.notMatch((await karst(['ctl', 'node', '--pd', pd])).out, 'maintenance')
})

for (const name of longOnly('a store or a member that has only just stopped'))
  t.test(name, async t => {
    const store = cluster.stores[0]!.statusAddress
    const member = cluster.pdStatusAddresses[0]!
    await untilYes(store)
    t.teardown(() => cluster.startStore(2))
    await cluster.killStore(2)
    t.match(await page(store), new RegExp(`^503 not safe to stop\n.*store ${cluster.stores[2]!.storeId} `))
    t.match(await canStop(nameOf(0)), { code: 1, out: /^node store-\d+ is not safe to stop\n! / })
    const timedOut = await canStop('--store', String(cluster.stores[0]!.storeId), '--wait', '--timeout', '3s', '--json')
    t.match([timedOut.code, JSON.parse(timedOut.out)], [1, { isSafeToStop: false }])
    await untilYes(member)
    const waiting = canStop(nameOf(0), '--wait')
    await cluster.startStore(2)
    t.match(await waiting, { code: 0, out: /^node store-\d+ is safe to stop\n$/ })

    await cluster.stopPd(2)
    t.match(await page(member), /^503 .*\n.*1 of 3 voters left: pd-1 would stop, and pd-3 does not respond/)
    await cluster.startPd(2)
    t.match(await canStop('--member', 'pd-1', '--wait'), { code: 0 })
    t.match(await canStop('--member', 'pd-9', '--wait'), { code: 1, err: /no PD member "pd-9"; there are pd-/ })
    t.match(await canStop(), { code: 2 })
  })

for (const name of longOnly('a store that returns with an empty disk is ready before the next one can stop'))
  t.test(name, async t => {
    const { statusAddress } = cluster.stores[0]!
    await untilYes(statusAddress)
    await client.pd.changeScheduling({ action: 'pause', scheduler: 'all' })
    const lost = (await client.pd.getStores()).find(({ storeId }) => storeId === cluster.stores[2]!.storeId)!
    await cluster.killStore(2)
    rmSync(join(dir, 'cluster', 'store-3'), { recursive: true })
    await client.pd.putStore({ ...lost, state: 'offline' })
    await cluster.startStore(2)
    t.equal((await fetch(`http://${cluster.stores[2]!.statusAddress}/ready`)).status, 200)
    t.match(await page(statusAddress), new RegExp(`^503 .*\n.*store ${lost.storeId} `))
    await client.pd.changeScheduling({ action: 'resume', scheduler: 'all' })
    await untilYes(statusAddress)
    const { region } = (await client.pd.getRegion(Uint8Array.of(0x72)))!
    t.ok(region.peers.some(({ storeId, role }) => storeId === cluster.stores[2]!.storeId && role !== 'learner'))
  })
