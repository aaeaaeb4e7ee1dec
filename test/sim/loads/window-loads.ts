/** Loads of karst's client on stores that only take time. */
import type { KarstClient } from '../../../src/client/client.js'
import { OverloadedError, TimeoutError } from '../../../src/client/errors.js'
import { WindowSize } from '../../../src/client/flow/window-size.js'
import { clusterOf, failures, QueueingCluster, transfer, type Outcome } from '../../client/queueing-cluster.js'
import { isLong } from '../../long.js'
import { each, none, type Figures, type Loads } from './load.js'

/** `requests` is how many requests one call sends to the busiest store. */
const workloads: Record<string, { requests: number; call: (client: KarstClient) => Promise<unknown> }> = {
  gets: { requests: 1, call: client => client.raw.get('k') },
  puts: { requests: 1, call: client => client.raw.put('k', 'v') },
  'transactions on two stores': { requests: 3, call: transfer },
  'blind writes': {
    requests: 2,
    call: client =>
      client.transact(
        txn => {
          for (const key of ['a', 'z']) txn.put(key, '1')
        },
        { withinMs: 3_000 },
      ),
  },
  'transactions of five steps': {
    requests: 5,
    call: client =>
      client.transact(
        async txn => {
          for (const key of ['a', 'b', 'c', 'd']) await txn.get(key)
          txn.put('a', '1')
        },
        { withinMs: 3_000 },
      ),
  },
}

const quickWorkloads = Object.fromEntries(Object.entries(workloads).filter(([name]) => !name.includes('two stores')))

/** Adds callers that put in a loop until the test ends. @returns the counts of their calls */
function addCallers({ raw }: KarstClient, callers: number): { done: number; failed: number } {
  const counts = { done: 0, failed: 0 }
  const next = (): void => {
    raw.put('k', 'v').then(
      () => {
        counts.done++
        next()
      },
      () => counts.failed++,
    )
  }
  for (let at = 0; at < callers; at++) next()
  return counts
}

const succeeded = (outcomes: readonly Outcome[]): number => outcomes.length - failures(outcomes).length
const undetermined = (outcomes: readonly Outcome[]): number =>
  outcomes.filter(({ error }) => error?.isUndetermined === true).length
const writeReports = { 'with reports': 'write', 'without reports': undefined } as const

/** 4 times the capacity of 40 calls a second for 20 s, and then 0.7 times. */
async function flood(
  cluster: QueueingCluster,
  call: (client: KarstClient) => Promise<unknown>,
  isSteady = true,
): Promise<Figures> {
  const client = cluster.client()
  const outcomes = cluster.offer(160, 0, 20_000, () => call(client))
  cluster.offer(28, 20_000, 25_000, () => call(client), outcomes)
  await cluster.advance(30_000)
  const refused = failures(outcomes).filter(({ dueMs }) => dueMs > 5_000)
  const quick = refused.filter(({ error, dueMs, endMs }) => error instanceof OverloadedError && endMs - dueMs < 100)
  return {
    'in time ÷ capacity': [
      succeeded(outcomes.filter(({ endMs }) => endMs < 20_000)) / 800,
      '>=',
      isSteady ? 0.91 : 0.85,
    ],
    'undetermined, %': [(100 * undetermined(outcomes)) / outcomes.length, '<=', 1],
    'quick failures, %': [(100 * quick.length) / refused.length, '>=', isSteady ? 88 : 85],
    'failed afterwards': none(refused.filter(({ dueMs }) => dueMs > 21_500).length),
  }
}

/** A burst of 100 puts, and then one of 1,000, which should take a single delay of 150 ms. */
async function twoBursts(cluster: QueueingCluster): Promise<Figures> {
  const { raw } = cluster.client(10_000)
  const burst = (length: number) => cluster.env.settle(Promise.all(Array.from({ length }, () => raw.put('k', 'v'))))
  await burst(100)
  const fromMs = cluster.env.nowMs
  await burst(1_000)
  return { 'second burst, ms': [cluster.env.nowMs - fromMs, '=', 150] }
}

export const windowLoads: Loads = {
  ...each('4 times the capacity in', workloads, ({ requests, call }) =>
    flood(clusterOf(25 / requests, 'admission'), call),
  ),
  ...each('without reports, 4 times the capacity in', workloads, ({ requests, call }) =>
    flood(clusterOf(25 / requests), call),
  ),

  ...each(
    'on stores whose speed varies, 4 times the capacity in',
    isLong ? workloads : quickWorkloads,
    ({ requests, call }) => {
      const cluster = clusterOf(0, 'admission')
      // Each 1.3 s, the speed changes between 0.6 and 1.4 times its mean.
      const speed = (atMs: number): number => (Math.floor(atMs / 1_300) % 2 === 0 ? 1.4 : 0.6)
      for (const store of cluster.stores)
        store.costMs = () => 25 / requests / speed(Math.max(store.freeAtMs, cluster.env.nowMs))
      return flood(cluster, call, false)
    },
  ),

  '4 times the capacity in transactions of which only the writes queue': async () => {
    const cluster = clusterOf(0, 'write')
    const client = cluster.client()
    for (const store of cluster.stores) {
      store.overtakes = name => name === 'KvGet'
      store.costMs = name => (name === 'KvGet' ? 5 : 10)
    }
    const outcomes = cluster.offer(160, 0, 20_000, () => transfer(client))
    await cluster.advance(20_000)
    return {
      'in time ÷ capacity': [succeeded(outcomes) / 800, '>=', 0.85],
      'undetermined, %': [(100 * undetermined(outcomes)) / outcomes.length, '<=', 0.6],
    }
  },

  'gets beside 4 times the puts that a slow engine can do': async () => {
    const cluster = clusterOf(0, 'write')
    Object.assign(cluster.stores[0], {
      overtakes: (name: string) => name === 'RawGet',
      costMs: (name: string) => (name === 'RawGet' ? 0 : 10),
    })
    const { raw } = cluster.client()
    const puts = cluster.offer(400, 0, 8_000, () => raw.put('k', 'v'))
    const gets = cluster.offer(200, 0, 8_000, () => raw.get('k'))
    await cluster.advance(12_000)
    return {
      puts: [succeeded(puts), '>=', 800],
      undetermined: none(undetermined(puts)),
      'failed gets': none(failures(gets).length),
    }
  },

  ...each('a sudden flood of puts, of whose wait the store sees', { all: 1, half: 0.5 }, async reportedShare => {
    const cluster = new QueueingCluster()
    const [store, { raw }] = [cluster.stores[0], cluster.client()]
    Object.assign(store, { costMs: () => 5, reports: 'admission', reportedShare })
    const outcomes = cluster.offer(2_000, 0, 2_000, () => raw.put('k', 'v'))
    await cluster.advance(6_000)
    return { undetermined: none(undetermined(outcomes)), succeeded: [succeeded(outcomes), '>', 900] }
  }),

  ...each('7 times the puts that a slow engine can do,', writeReports, async reports => {
    const cluster = clusterOf(5, reports)
    const { raw } = cluster.client()
    const outcomes = cluster.offer(1_400, 0, 1_000, () => raw.put('k', 'v'))
    await cluster.advance(5_000)
    return {
      undetermined: none(undetermined(outcomes)),
      succeeded: [succeeded(outcomes), '>', 740],
      failed: [failures(outcomes).length, '>', 500],
    }
  }),

  'bursts of high-priority gets beside a flood': async () => {
    const cluster = clusterOf(10, 'admission')
    const client = cluster.client()
    cluster.offer(400, 0, 8_000, () => client.raw.get('k'))
    const read = (): Promise<unknown> => client.transact(txn => txn.get('a'), { priority: 'high' })
    const urgent = [5_000, 7_500].map(atMs => cluster.offer(8_000, atMs, atMs + 1, read))
    await cluster.advance(11_000)
    return { failed: none(failures(urgent.flat()).length) }
  },

  'bursts with a limit of 500 ms, which begin to fail after an idle time': async () => {
    const cluster = clusterOf(2, 'admission')
    const { raw } = cluster.client(500)
    const outcomes: Outcome[] = []
    for (let atMs = 0; atMs < 2_000; atMs += 250) cluster.offer(200_000, atMs, atMs + 1, () => raw.get('k'), outcomes)
    await cluster.advance(3_000)
    return { succeeded: [succeeded(outcomes), '>=', 850] }
  },

  'a light client beside one that floods': async () => {
    const cluster = clusterOf(5)
    const heavy = cluster.client()
    const light = cluster.client()
    cluster.offer(800, 0, 12_000, () => heavy.raw.get('k'))
    const outcomes = cluster.offer(40, 0, 12_000, () => light.raw.put('k', 'v'))
    await cluster.advance(16_000)
    return { succeeded: [succeeded(outcomes), '=', 480] }
  },

  ...each(
    'a client that joins a flood,',
    { 'with reports': 'admission', 'without reports': undefined } as const,
    async reports => {
      const cluster = clusterOf(2, reports)
      const first = cluster.client()
      const second = cluster.client()
      cluster.offer(700, 0, 12_000, () => first.raw.get('k'))
      const outcomes = cluster.offer(150, 4_000, 12_000, () => second.raw.get('k'))
      await cluster.advance(16_000)
      return { 'succeeded, %': [succeeded(outcomes) / 12, '>=', 99] }
    },
  ),

  ...each('two bursts at a constant delay,', writeReports, reports => {
    const cluster = new QueueingCluster()
    Object.assign(cluster.stores[0], { delayMs: () => 150, reports })
    return twoBursts(cluster)
  }),

  'two bursts, with one slow sync in the first': () => {
    const cluster = new QueueingCluster()
    const store = cluster.stores[0]
    const isInSlowSync = (): boolean => store.received.length > 10 && store.received.length <= 100
    Object.assign(store, { delayMs: () => (isInSlowSync() ? 400 : 150), reports: 'write' })
    return twoBursts(cluster)
  },

  'bursts that fit their limit, beside calls that cannot wait': async () => {
    const cluster = clusterOf(6)
    const { raw } = cluster.client(30_000)
    const puts = (): Promise<unknown> => Promise.all(Array.from({ length: 500 }, () => raw.put('k', 'v')))
    const hasty = cluster.offer(5, 2_000, 6_000, () => raw.get('k', { timeoutMs: 200 }))
    const bursts = cluster.offer(1, 0, 8_000, puts)
    await cluster.advance(30_000)
    return {
      'bursts that succeeded': [succeeded(bursts), '=', 8],
      'puts sent': [cluster.stores[0].countOf('RawPut'), '=', 4_000],
      'hasty calls without a timeout': none(hasty.filter(({ error }) => !(error instanceof TimeoutError)).length),
    }
  },

  'a closed loop through a cold start and a pause': async () => {
    const cluster = clusterOf(0)
    const { env, stores } = cluster
    const startMs = env.nowMs
    stores[0].costMs = () => (env.nowMs - startMs < 1_000 ? 6 : 2)
    env.setTimer(5_000, () => (stores[0].freeAtMs += 1_500))
    const { raw } = cluster.client()
    const { done, errors } = await cluster.closedLoop(300, 10_000, () => raw.put('k', 'v'))
    return { failed: none(errors.length), succeeded: [done, '>', 3_500] }
  },

  'a closed loop through a pause that is too long for it': async () => {
    const cluster = clusterOf(30)
    const { raw } = cluster.client()
    cluster.env.setTimer(3_000, () => (cluster.stores[0].freeAtMs += 4_000))
    const first = await cluster.closedLoop(40, 16_000, () => raw.get('k'))
    const second = await cluster.closedLoop(40, 4_000, () => raw.get('k'))
    return {
      'failed at least': [first.errors.length, '>', 0],
      'at most': [first.errors.length, '<', 5_350],
      'failed afterwards': none(second.errors.length),
    }
  },

  '600 puts to a store that stops responding': async () => {
    const cluster = clusterOf(1)
    const { raw } = cluster.client()
    cluster.env.setTimer(500, () => (cluster.stores[0].freeAtMs += 60_000))
    const outcomes = cluster.offer(200, 0, 3_000, () => raw.put('k', 'v'))
    await cluster.advance(3_700)
    return { sent: [cluster.stores[0].countOf('RawPut'), '<', 300], failed: [failures(outcomes).length, '>', 0] }
  },

  'a closed loop of 200 on a disk that takes 800 ms': async () => {
    const cluster = clusterOf(0)
    cluster.stores[0].delayMs = () => 800
    const { raw } = cluster.client(10_000)
    const { done, errors } = await cluster.closedLoop(200, 24_000, () => raw.put('k', 'v'))
    return { failed: none(errors.length), 'succeeded ÷ capacity': [done / (200 * 30), '>=', 0.93] }
  },

  // A base that is out of date lets too many writes through.
  ...each(
    'after a disk has taken 1.2 s, a flood of puts',
    { 'at once': [0, 400, 600], 'after 5 idle seconds': [5_000, 950, 0] } as const,
    async ([idleMs, succeededMin, undeterminedMax]) => {
      const cluster = clusterOf(0, 'write')
      const [store, { raw }] = [cluster.stores[0], cluster.client()]
      store.delayMs = () => 1_200
      await cluster.closedLoop(1, 3_000, () => raw.put('k', 'v'))
      await cluster.advance(idleMs)
      Object.assign(store, { delayMs: () => 1, costMs: () => 10 })
      const outcomes = cluster.offer(400, 0, 8_000, () => raw.put('k', 'v'))
      await cluster.advance(12_000)
      return {
        succeeded: [succeeded(outcomes), '>=', succeededMin],
        undetermined: [undetermined(outcomes), '<=', undeterminedMax],
      }
    },
  ),

  'after a disk has taken 1.2 s, a flood of five-step transactions': async () => {
    const cluster = clusterOf(0)
    const store = cluster.stores[0]
    const client = cluster.client()
    store.delayMs = () => 1_200
    await cluster.closedLoop(2, 1_000, () => client.raw.get('k'))
    Object.assign(store, { delayMs: () => 1, costMs: () => 25 / 5 })
    const outcomes = cluster.offer(100, 0, 12_000, () => workloads['transactions of five steps']!.call(client))
    await cluster.advance(15_000)
    return { succeeded: [succeeded(outcomes), '>=', 250] }
  },

  'a flood on a disk that has gone from 1.5 s to 600 ms': async () => {
    const cluster = clusterOf(0, 'write')
    const [{ env }, store, { raw }] = [cluster, cluster.stores[0], cluster.client(5_000)]
    const startMs = env.nowMs
    const isAfter = (ms: number): boolean => env.nowMs - startMs > ms
    Object.assign(store, { delayMs: () => (isAfter(12_000) ? 600 : 1_500), costMs: () => (isAfter(13_000) ? 10 : 1) })
    const loop = cluster.offer(50, 0, 13_000, () => raw.put('k', 'v'))
    const outcomes = cluster.offer(400, 13_000, 19_000, () => raw.put('k', 'v'))
    await cluster.advance(25_000)
    return {
      succeeded: [succeeded([...loop, ...outcomes]), '>=', 1_200],
      undetermined: [undetermined(outcomes), '<=', 700],
    }
  },

  'a closed loop of 200, during which the disk begins to take 800 ms': async () => {
    const cluster = clusterOf(0, 'write')
    const [{ env }, { raw }] = [cluster, cluster.client(10_000)]
    const slowAtMs = env.nowMs + 500
    cluster.stores[0].delayMs = () => (env.nowMs < slowAtMs ? 100 : 800)
    const { done, errors } = await cluster.closedLoop(200, 16_000, () => raw.put('k', 'v'))
    return { failed: none(errors.length), succeeded: [done, '>=', 4_175] }
  },

  'a stall of 400 ms just as the window has halved': () => {
    const size = new WindowSize(1_024, undefined)
    const respond = (nowMs: number, ahead: number, stallMs = 0): void => {
      const ms = 5 * ahead + stallMs
      size.observe(nowMs, { ahead, tookMs: ms, serverMs: ms, hasBase: true, targetMs: 300 })
    }
    respond(0, 160)
    for (const nowMs of [400, 500, 600]) respond(nowMs, 80, 400)
    const isTesting = size.status === 'testing'
    for (let nowMs = 700; nowMs < 6_000; nowMs += 100) respond(nowMs, size.limit)
    return { 'taken for a base': none(Number(!isTesting)), 'responses afterwards, ms': [size.responseMs, '<', 450] }
  },

  'a closed loop 150 ms away, soon after a small burst that ended late': async () => {
    const cluster = clusterOf(20, 'admission')
    const [store, { raw }] = [cluster.stores[0], cluster.client()]
    store.delayMs = () => 150
    cluster.offer(8_000, 0, 1, () => raw.get('k'))
    await cluster.advance(700)
    store.costMs = () => 0
    const { done } = await cluster.closedLoop(300, 900, () => raw.get('k'))
    return { succeeded: [done, '>=', 1_800] }
  },

  '600 gets a second with a limit of 1 s, 300 ms away, after a refusal': async () => {
    const cluster = clusterOf(0.01, 'admission')
    const [store, { raw }] = [cluster.stores[0], cluster.client(1_000)]
    Object.assign(store, { delayMs: () => 300, refuses: () => store.countOf('RawGet') === 1 })
    const outcomes = cluster.offer(600, 0, 4_000, () => raw.get('k'))
    await cluster.advance(5_000)
    return { succeeded: [succeeded(outcomes), '>=', 1_500] }
  },

  ...each(
    'a closed loop of 100, 50 ms from a store that refuses for',
    { '50 ms': [50, 3_200], '600 ms': [600, 1_750] } as const,
    async ([ms, least]) => {
      const cluster = clusterOf(0, 'admission')
      const [{ env }, store, { raw }] = [cluster, cluster.stores[0], cluster.client()]
      const fromMs = env.nowMs + 200
      Object.assign(store, { delayMs: () => 50, refuses: () => env.nowMs >= fromMs && env.nowMs < fromMs + ms })
      const { done, errors } = await cluster.closedLoop(100, 2_000, () => raw.get('k'))
      return { succeeded: [done, '>=', least], failed: none(errors.length) }
    },
  ),

  ...each(
    'after a flood, a burst that fits',
    { 'at once, beside a light load': [0, 6_600], 'later, beside a closed loop': [40, 13_000] } as const,
    async ([callers, atMs]) => {
      const cluster = clusterOf(10, 'admission')
      const { raw } = cluster.client()
      const get = (): Promise<unknown> => raw.get('k')
      cluster.offer(400, 0, 5_000, get)
      cluster.offer(5, 0, atMs, get)
      const loop = (): void => void get().then(loop, () => cluster.env.setTimer(50, loop))
      for (let caller = 0; caller < callers; caller++) cluster.env.setTimer(100, loop)
      const second = cluster.offer((260 - callers) * 1_000, atMs, atMs + 1, get)
      await cluster.advance(atMs + 4_000)
      return { failed: none(failures(second).length) }
    },
  ),

  'after a flood, frequent bursts that fit a short limit': async () => {
    const cluster = clusterOf(2, 'admission')
    const { raw } = cluster.client(500)
    const get = (): Promise<unknown> => raw.get('k')
    cluster.offer(2_000, 0, 2_000, get)
    const later: Outcome[] = []
    for (let atMs = 2_600; atMs < 20_000; atMs += 900) cluster.offer(180_000, atMs, atMs + 1, get, later)
    await cluster.advance(21_000)
    return { failed: none(failures(later).filter(({ dueMs }) => dueMs > 8_000).length) }
  },

  'a flood on a store that refuses beyond 100 ms of work': async () => {
    const cluster = clusterOf(5, 'admission')
    const [store, { raw }] = [cluster.stores[0], cluster.client()]
    store.refuses = () => store.freeAtMs - cluster.env.nowMs > 100
    const outcomes = cluster.offer(800, 0, 6_000, () => raw.get('k'))
    await cluster.advance(10_000)
    return {
      succeeded: [succeeded(outcomes), '>=', 1_520],
      refusals: [store.received.length - succeeded(outcomes), '<', 1_200],
    }
  },

  ...each('40 distant callers, after a refusal has narrowed the window of', { '8': 8, '5': 5 }, async callers => {
    const cluster = clusterOf(0)
    const store = cluster.stores[0]
    const client = cluster.client(60_000)
    store.delayMs = () => 1_500
    store.refuses = name => name === 'RawPut' && store.countOf(name) === 1
    addCallers(client, callers)
    await cluster.advance(9_000)
    const counts = addCallers(client, 40 - callers)
    await cluster.advance(15_000)
    const before = store.received.length
    await cluster.advance(15_000)
    return { 'sent ÷ capacity': [(store.received.length - before) / (40 * 10), '>=', 0.7], failed: none(counts.failed) }
  }),

  ...each(
    'a store that is late even with the smallest window,',
    { 'in admission': 'admission', ...writeReports } as const,
    async reports => {
      const cluster = clusterOf(200, reports)
      const [{ env }, store] = [cluster, cluster.stores[0]]
      const counts = addCallers(cluster.client(30_000), 30)
      await cluster.advance(20_000)
      const backlogs: number[] = []
      store.delayMs = () => {
        backlogs.push(Math.round((store.freeAtMs - env.nowMs) / 200))
        return 1
      }
      await cluster.advance(60_000)
      return {
        failed: none(counts.failed),
        'longest queue': [Math.max(...backlogs), '<=', 16],
        'found over 12, %': [(100 * backlogs.filter(length => length > 12).length) / backlogs.length, '<', 25],
      }
    },
  ),

  'timestamps from a slow PD': async () => {
    const cluster = new QueueingCluster()
    cluster.pd.costMs = () => 10
    const { pd } = cluster.client()
    const outcomes = cluster.offer(400, 0, 10_000, () => pd.tso(1))
    await cluster.advance(12_000)
    const slow = outcomes.filter(({ dueMs, endMs }) => endMs - dueMs >= (dueMs > 3_000 ? 500 : 1_500))
    return { succeeded: [succeeded(outcomes), '=', 4_000], slow: none(slow.length) }
  },
}
