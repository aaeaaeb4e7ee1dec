/** What an operator types on a bad day: the cluster says what is wrong, and does not do what would lose data. */
import t from 'tap'
import { startCluster, type ClusterStore } from '../../../src/server/cluster.js'
import { useSteadyClock } from '../../steady-clock.js'
import { karst, karstUntil, type Run } from '../kit.js'

useSteadyClock()

interface Route {
  readonly id: number
  readonly leaderStore: number | null
  readonly peers: { readonly storeId: number }[]
}

async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (let i = 0; i < 240; i++) {
    if (await isSo()) return
    await new Promise(resolve => setTimeout(resolve, 500))
  }
  throw new Error(`${what}: not within two minutes`)
}

t.test('status, manual tombstones and manual removals', async t => {
  const cluster = await startCluster()
  t.teardown(() => cluster.close())
  const pd = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']
  const ctl = (...args: string[]): Promise<Run> => karst(['ctl', ...args, ...pd])
  const status = (...args: string[]): Promise<Run> =>
    karstUntil(['ctl', 'status', ...args, ...pd], ({ out }) => out.includes('stores'))
  const routes = async (): Promise<readonly Route[]> =>
    (JSON.parse((await ctl('region', '--json')).out) as { regions: Route[] }).regions

  await until('all is well', async () => (await ctl('status')).code === 0)
  for (const words of [
    ['ctl', 'status'],
    ['kv', 'get', 'a'],
  ]) {
    const run = await karstUntil(
      [...words, '--pd', cluster.stores[0]!.address, '--timeout', '1s'],
      ({ err }) => !err.includes('PD is unavailable'),
    )
    t.match(run, { code: 1, err: /is a store, not a member of PD/ })
  }
  t.match(
    await ctl('region', 'split', '--key', 'm'),
    { code: 0, out: /store \d[^]*store \d/ },
    'it says who leads the halves',
  )
  t.notMatch((await ctl('region', 'split', '--key', 'q')).out, /none/)

  const [first] = await routes()
  const victim = cluster.stores.find(store => store.storeId !== first?.leaderStore)!
  const other = cluster.stores.find(store => store !== victim && store.storeId !== first?.leaderStore)!
  const place = (node: ClusterStore): string[] => ['--region', String(first?.id), '--store', String(node.storeId)]
  t.match(await ctl('store', 'tombstone', String(victim.storeId)), { code: 1, err: /must be offline/ })
  t.match(await ctl('store', 'offline', String(victim.storeId)), { code: 0 })
  t.match(await status(), { code: 1, out: new RegExp(`! store ${victim.storeId} is offline`) })
  t.match(await ctl('store', 'tombstone', String(victim.storeId)), {
    code: 1,
    err: /holds replicas of 3 regions.*--force/,
  })
  t.match(await ctl('store', 'up', String(victim.storeId)), { code: 0 })
  t.match(await ctl('store', String(victim.storeId), '--json'), { out: /"state":"up"/ }, 'it is taken back')
  t.match(await ctl('store', '99999'), { code: 1, err: /no store 99999/ })
  t.match(await ctl('store', 'tombstone', '99999'), { code: 1, err: /no store 99999/ })
  t.match(await ctl('region', '--id', '99999'), { code: 1, err: /no region 99999/ })
  t.match(await ctl('region', 'add-peer', ...place(other)), { code: 1, err: /has a replica of region \d+ already/ })
  t.match(await ctl('region', 'add-peer', '--region', String(first?.id), '--store', '99999'), {
    code: 1,
    err: /no store 99999/,
  })
  await until('all is well again', async () => (await ctl('status')).code === 0)
  const move = (): Promise<Run> => ctl('region', 'move-peer', ...place(victim), '--to', String(other.storeId))
  await until('all nodes know how to', async () => /has a replica of region \d+ already/.test((await move()).err))

  await cluster.killStore(cluster.stores.indexOf(victim))
  t.match(await status(), { code: 1, out: new RegExp(`! store ${victim.storeId} does not respond`) })
  const json = JSON.parse((await status('--json')).out) as {
    isWell: boolean
    problems: { kind: string; text: string }[]
  }
  t.equal(json.isWell, false)
  t.ok(json.problems.some(problem => problem.kind === 'store-no-answer'))
  // Until PD knows, the leader itself refuses.
  const refusals = new Set<string>()
  const isRefused = async (): Promise<boolean> => {
    const { out, err } = await ctl('region', 'remove-peer', ...place(other))
    refusals.add(`${out}${err}`.trim())
    return /lose its quorum/.test(err)
  }
  await until('PD notices', isRefused).catch((error: unknown) => {
    throw new Error([...refusals].join('\n'), { cause: error })
  })
  t.match(await ctl('region', 'remove-peer', ...place(other)), { code: 1, err: /lose its quorum.*--force/ })
})
