/** Loads of karst's client on a simulated cluster with production settings. Flow control must not fail what the cluster can serve. */
import type { KarstClient } from '../../../src/client/client.js'
import type { TransactOptions } from '../../../src/client/txn/txn-options.js'
import type { GeoPlan } from '../../../src/sim/geography.js'
import { longMs, rules } from '../../client/geo-kit.js'
import { burst, closedLoop, countOf, paced, underLoad, type Failures } from '../../client/load-kit.js'
import { threeZones, type SimCluster } from '../../client/sim-cluster.js'
import { isLong } from '../../long.js'
import { each, none, type Figures, type Loads } from './load.js'

type Call = (client: KarstClient, at: number) => Promise<unknown>

const update =
  (options: TransactOptions = {}): Call =>
  (client, at) =>
    client.transact(async txn => {
      await txn.get(`k${at}`)
      txn.put(`k${at}`, 'v')
    }, options)
const get: Call = client => client.raw.get('k')
const put: Call = (client, at) => client.raw.put(`k${at}`, 'v')
const farClient: GeoPlan = { stores: ['a', 'a', 'a'], members: ['a'], paths: [['a', 'b', { rttMs: 150 }]] }

const bursts: Record<string, { count: number; requestMs: number; timeoutMs?: number; call: Call }> = {
  'transactions of a get and a put': { count: 2_000, requestMs: 1, call: update() },
  'transactions whose steps each take most of the limit': { count: 200, requestMs: 32, call: update() },
  'two-phase commits': { count: 200, requestMs: 12, call: update({ onePc: false, asyncCommit: false }) },
  'pessimistic transactions': { count: 200, requestMs: 20, call: update({ pessimistic: true }) },
  'gets that need nearly all their time': { count: 700, requestMs: 13.5, call: get },
  puts: { count: 500, requestMs: 4.8, timeoutMs: 3_000, call: put },
  scans: { count: 400, requestMs: 16, call: client => client.raw.scan({ prefix: 'k' }).toArray() },
  ...(isLong && {
    gets: { count: 700, requestMs: 4.1, call: client => client.snapshot().get('k') },
    'blind writes': { count: 300, requestMs: 20, call: (client, at) => client.transact(txn => txn.put(`k${at}`, 'v')) },
  }),
}

/** Bytes that the links between zones cannot compress. */
function noise(length: number, seed: number): Uint8Array {
  let state = seed + 1
  return new Uint8Array(length).map(() => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) | 0) >>> 24)
}

const uploads: Record<string, (client: KarstClient) => Promise<unknown>> = {
  'a batchPut of 30 MB': ({ raw }) =>
    raw.batchPut(
      Array.from({ length: 300 }, (_, at) => [`b${at}`, noise(100_000, at)] as const),
      { timeoutMs: 60_000 },
    ),
  'a burst of small puts': ({ raw }) =>
    Promise.all(Array.from({ length: 1_000 }, (_, at) => raw.put(`b${at}`, noise(10_000, at), { timeoutMs: 60_000 }))),
}

const failing = (...all: Failures[]): Figures => ({ failed: none(all.reduce((sum, one) => sum + countOf(one), 0)) })
const slowLink = { rttMs: 20, mbitPerSecond: 20 }

async function getsBeside(
  upload: (typeof uploads)[string],
  client: KarstClient,
  cluster: SimCluster,
): Promise<Figures> {
  const txn = client.begin()
  await txn.get('k')
  const gets = paced(cluster, { count: 200, everyMs: 60 }, at =>
    at % 2 === 0 ? client.raw.get('k', { timeoutMs: 500 }) : txn.get(`k${at}`, { timeoutMs: 500 }),
  )
  await upload(client)
  return failing(await gets)
}

export const clusterLoads: Loads = {
  ...each('a burst of', bursts, ({ count, call, ...options }) =>
    underLoad(options, async client => failing(await burst(count, at => call(client, at)))),
  ),

  ...each<readonly [number, Call]>(
    'a burst of 3 times as many as fit, and then a smaller one, of',
    { gets: [1, get], ...(isLong && { puts: [1, put] }), transactions: [2, update({ withinMs: 3_000 })] },
    ([requests, call]) =>
      underLoad<Figures>({ requestMs: 10 / requests, timeoutMs: 3_000 }, async client => ({
        'finished of 300': [900 - countOf(await burst(900, at => call(client, at))), '>=', 240],
        'failed afterwards': none(countOf(await burst(200, at => call(client, 900 + at)))),
      })),
  ),

  'a lock and gets beside 200 workers that read through one transaction': () =>
    underLoad({ requestMs: 4 }, async (client, cluster) => {
      const lock = await client.lock('job')
      const txn = client.begin()
      let reads = 0
      const failures = await Promise.all([
        closedLoop(cluster, { workers: 200, ms: 22_000 }, () => txn.get(`k${reads++}`)),
        paced(cluster, { count: 200, everyMs: 50 }, at => get(client, at)),
      ])
      return { ...failing(...failures), 'lost locks': none(Number(lock.signal.aborted)) }
    }),

  'closed loops of three priorities': () =>
    underLoad({ requestMs: 10, timeoutMs: 3_000 }, async (client, cluster) => {
      const read = (priority: 'high' | 'normal' | 'low') => () => client.transact(txn => txn.get('k'), { priority })
      const failures = await Promise.all([
        closedLoop(cluster, { workers: 100, ms: 8_000 }, read('high')),
        closedLoop(cluster, { workers: 4, ms: 8_000 }, read('normal')),
        closedLoop(cluster, { workers: 2, ms: 8_000 }, read('low')),
      ])
      return failing(...failures)
    }),

  ...each('with 20 Mbit/s between zones, local gets beside', uploads, upload =>
    underLoad({ requestMs: 0.02, geo: threeZones(slowLink, slowLink) }, (client, cluster) =>
      getsBeside(upload, client, cluster),
    ),
  ),

  'local gets beside small puts, after the near follower has failed': () =>
    underLoad(
      { requestMs: 0.02, geo: threeZones({ ...slowLink, rttMs: longMs }), zone: 'a' },
      async (client, cluster) => {
        await client.pd.setPlacement(JSON.stringify([{ group_id: 'pd', rules }]))
        await cluster.pause(8_000)
        await client.raw.put('k', 'v')
        await client.raw.get('k')
        cluster.killStore(1)
        await cluster.pause(5_000)
        await client.raw.put('k', 'v')
        return await getsBeside(uploads['a burst of small puts']!, client, cluster)
      },
    ),

  ...each(
    '150 ms away with a limit of 1 s, after light use and an idle minute, 500',
    { transactions: update(), ...(isLong && { gets: get, puts: put }) },
    call =>
      underLoad({ requestMs: 0.02, geo: farClient, zone: 'b', timeoutMs: 1_000 }, async (client, cluster) => {
        const light = await closedLoop(cluster, { workers: 10, ms: 1_000 }, at => call(client, at))
        await cluster.pause(60_000)
        return failing(light, await burst(500, at => call(client, at)))
      }),
  ),

  'a closed loop of puts with replicas 250 ms apart': () =>
    underLoad(
      { requestMs: 0.02, geo: threeZones({ rttMs: 250 }, { rttMs: 250 }), timeoutMs: 1_000 },
      async (client, cluster) =>
        failing(await closedLoop(cluster, { workers: 100, ms: 12_000 }, at => put(client, at))),
    ),
}
