/** The words for scheduling, against four stores on real sockets. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { startCluster } from '../../../src/server/cluster.js'
import { useSteadyClock } from '../../steady-clock.js'
import { karst, type Run } from '../kit.js'

useSteadyClock()

t.setTimeout(1_200_000)

async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (let tries = 0; !(await isSo()); tries++) {
    if (tries === 1_200) throw new Error(`${what}: not within two minutes`)
    await sleep(100)
  }
}

t.test('scatter, evict, explain, remove', async t => {
  const cluster = await startCluster({
    stores: 4,
    pdConfig: { 'schedule.low-space-ratio': 1 },
    // The store that is removed ends by itself.
    onFatal: (node, error) => {
      if (node !== 'store-1' || !error.message.includes('taken out of the cluster')) t.error(error)
    },
    storeConfig: {
      'raftstore.pd-heartbeat-tick-interval': '1s',
      'raftstore.pd-store-heartbeat-tick-interval': '500ms',
    },
  })
  t.teardown(() => cluster.close())
  const { pd, client } = cluster.connection({ timeoutMs: 60_000 })
  const ctl = (words: string): Promise<Run> =>
    karst(['ctl', ...words.split(' '), '--pd', cluster.pdAddresses.join(), '--timeout', '60s'])
  const [first, second] = cluster.stores.map(store => store.storeId) as [number, number]
  const keys = [...'bcdefghi']
  for (const key of keys) await client.raw.put(key, key)
  // An overloaded machine must not make a store slow.
  await until('PD schedules', () =>
    pd.changeScheduling({ action: 'pause', scheduler: 'evict-slow-store' }).then(
      () => true,
      () => false,
    ),
  )

  const scattered = await ctl(`region scatter 99999 --split-at ${keys.join(' ')} --json`)
  t.equal(scattered.code, 1)
  t.match(JSON.parse(scattered.out), {
    ok: false,
    scattered: { length: 8 },
    unmoved: Array,
    failed: [{ region: 99_999, reason: /no such region/ }],
  })
  t.ok((await pd.getScheduling()).stores.every(store => store.regions > 0))

  t.match(await ctl('scheduler add balance-leeder'), { code: 1, err: /the schedulers are .*balance-leader/ })
  t.match(await ctl(`scheduler add evict-leader-scheduler ${first}`), {
    code: 0,
    out: `evict-leader-${first} is added`,
  })
  await until(
    'its leaders are gone',
    async () => (await pd.getScheduling()).stores.find(store => store.storeId === first)?.leaders === 0,
  )
  t.match(await ctl('scheduler'), { code: 0, out: /evict-slow-store +0 +it is paused\nevict-leader-\d/ })
  t.match(await ctl(`explain store ${first}`), {
    code: 0,
    out: /leaders: the leaders of store \d+ are evicted[^]*decisions/,
  })
  t.match(await ctl('operator history'), { code: 0, out: /scatter-region .* done .* add learner on store/ })
  t.match(await ctl(`store limit ${second} 60`), { code: 0, out: /60 regions per minute/ })
  t.match(await ctl('hot read'), { code: 0, out: /reads\/s/ })

  t.match(await ctl(`store remove ${first} --wait`), { code: 0, out: /removed, and safe to stop/ })
  t.match(await ctl(`store remove ${second}`), { code: 1, err: /needs 3 stores, and 2 would be left: add 1/ })
  t.match(await ctl('store progress'), { code: 0, out: new RegExp(`^${second} +serving`, 'm') })
  for (const key of keys) t.equal(String(Buffer.from((await client.raw.get(key))!)), key)
})
