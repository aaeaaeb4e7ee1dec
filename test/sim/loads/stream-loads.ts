/** Loads of client-go's BatchCommands streams. */
import { each, longestMs, none, type Figures, type Loads } from './load.js'
import {
  Client,
  commit,
  context,
  encoded,
  get,
  key,
  prewrite,
  put,
  putOf,
  redirected,
  Store,
  type Call,
} from './stream-store.js'

const isInTime = ({ startMs, endMs, limitMs }: Call): boolean => endMs - startMs < limitMs
/** The calls that finished in time in the sixth second. */
const rateOf = (calls: readonly Call[]): number =>
  calls.filter(call => isInTime(call) && call.endMs >= 5_000 && call.endMs < 6_000).length
const refusalsOf = (calls: readonly Call[]): number => calls.reduce((sum, { refusals }) => sum + refusals, 0)
const otherGet = encoded({ RawGet: { context, key: Buffer.from('r\0\0\x01k') } })

const floods = {
  gets: { command: get, capacity: 5_000, store: { startsCold: true } },
  'gets on a slow store': { command: get, capacity: 500, store: { cpuMs: 2 } },
  'gets on a store that stays cold': { command: get, capacity: 500, store: { cpuMs: 2, startsCold: true } },
  prewrites: { command: prewrite({}), capacity: 1_000, store: { cpuMs: 1 } },
  'puts that the disk limits': { command: put, capacity: 4_000, store: { cpuMs: 0.01, pipelineMs: 0.25 } },
  'puts with distant replicas': { command: put, capacity: 1_000, store: { cpuMs: 1, replicationMs: 300 } },
  'puts that fill the memory': {
    command: putOf(8_000),
    capacity: 1_000,
    store: { cpuMs: 1, memory: 32 << 20 },
  },
}

/** A store that the host `a` checks each second from the third on, as client-go does while its deadlines expire. */
function checkedStore(): Store {
  const store = new Store({ cpuMs: 1 })
  for (let atMs = 3_000; atMs <= 12_000; atMs += 1_000)
    store.scheduler.at(atMs, () => store.deadlines.onHealthCheck({ remote: 'a:9' }))
  return store
}
const txnGetOf = (fields: object): Buffer =>
  encoded({ Get: { context: { ...context, ...fields }, key, version: 9_000n << 18n } })
const withDeadlines = {
  gets: get,
  puts: put,
  "a transaction's reads": txnGetOf({}),
  'reads with a request source': txnGetOf({ requestSource: Buffer.from('leader_external') }),
}
/** The stream and the command of a client that gets its refusals at once. */
const promptlyRefused = {
  'another host': ['b:1', get],
  'a prewrite, which may hold locks': ['a:1', prewrite({})],
  'a read with a busy threshold': ['a:1', txnGetOf({ busyThresholdMs: 1_000 })],
  'a read with a short time limit': ['a:1', txnGetOf({ maxExecutionDurationMs: 10_000n })],
} as const

export const streamLoads: Loads = {
  ...each('expiring deadlines at 4 times the capacity in', withDeadlines, command => {
    const store = checkedStore()
    const client = new Client(store, 'a:1')
    client.readMs = 0.1
    client.offer(command, 4_000, [0, 3_000])
    const flood = client.offer(redirected(command), 4_000, [3_000, 9_000])
    const afterwards = client.offer(redirected(command), 700, [9_000, 12_000])
    const loader = new Client(store, 'a:2').offer(command, 20, [0, 9_000], Infinity)
    store.run()
    const served = flood.filter(call => isInTime(call) && call.endMs >= 7_000 && call.endMs < 9_000)
    return {
      'in time ÷ capacity': [served.length / 2_000, '>', 0.55],
      'late calls 1 s after the load has fallen': none(
        afterwards.filter(call => call.startMs >= 10_000 && !isInTime(call)).length,
      ),
      'calls that get no response': none(flood.filter(call => call.endMs === Infinity && call.refusals === 0).length),
      'longest call of a loader on that host, ms': [longestMs(loader), '<', 15_000],
    }
  }),

  ...each('expiring deadlines do not delay the refusals of', promptlyRefused, ([remote, command]) => {
    const store = checkedStore()
    const flood = new Client(store, remote).offer(command, 4_000, [0, 5_000])
    let unanswered = 0
    store.scheduler.at(6_500, () => {
      unanswered = flood.filter(call => call.endMs === Infinity && call.refusals === 0).length
    })
    store.run()
    return { 'calls without a response': none(unanswered) }
  }),

  ...each('4 times the capacity in', floods, ({ command, capacity, store: costs }) => {
    const store = new Store(costs)
    const client = new Client(store)
    const flood = client.offer(command, 4 * capacity, [0, 6_000])
    store.run()
    const metrics = store.admission.metrics()
    const served = flood.filter(({ endMs }) => endMs < Infinity).length
    const refusals = refusalsOf(flood)
    return {
      'in time ÷ capacity': [rateOf(flood) / capacity, '>', 0.95],
      'queued and then refused, %': [(100 * (metrics['admission_queued_total']! - served)) / refusals, '<', 5],
      'refusals in a message': [refusals / client.refusalMessages, '>', 50],
      'wrong metrics': none(Number(metrics['admission_refused_total{priority="new"}'] !== refusals)),
    }
  }),

  'other work beside a flood of prewrites': () => {
    const store = new Store()
    const client = new Client(store)
    client.offer(prewrite({}), 20_000, [0, 4_000])
    const ofGroup = { ...context, resourceControlContext: Buffer.from('\x0a\x01g') }
    const otherKey = Buffer.from('x\0\0\x01k')
    const passing = {
      commits: client.offer(commit, 100, [0, 4_000]),
      'pessimistic prewrites': client.offer(
        prewrite({ forUpdateTs: 9_000n << 18n, pessimisticActions: [1] }),
        100,
        [0, 4_000],
      ),
      'older transactions': client.offer(prewrite({ startVersion: 8_700n << 18n }), 100, [100, 4_000]),
      'another keyspace': client.offer(
        prewrite({ mutations: [{ key: otherKey }], primaryLock: otherKey }),
        500,
        [0, 4_000],
      ),
      'another resource group': client.offer(prewrite({ context: ofGroup }), 500, [0, 4_000]),
      'another connection': new Client(store, 'b').offer(prewrite({}), 100, [0, 4_000]),
    }
    store.run()
    return {
      refusals: none(refusalsOf(Object.values(passing).flat())),
      'longest commit, ms': [longestMs(passing.commits), '<', 50],
      'of another keyspace': [longestMs(passing['another keyspace']), '<', 50],
      'of another group': [longestMs(passing['another resource group']), '<', 50],
    }
  },

  'a second keyspace beside a flood whose reading takes 90% of the event loop': () => {
    const store = new Store({ cpuMs: 1 })
    const client = Object.assign(new Client(store), { readMs: 0.01, iterationCommandsMax: 2_048 })
    client.offer(get, 90_000, [0, 2_000], 500)
    const others = new Client(store, 'b').offer(otherGet, 100, [0, 2_000], 500)
    store.run()
    return { 'in time, %': [others.filter(isInTime).length / 2, '>=', 99] }
  },

  'a flood of puts, during which the disk gets slow': () => {
    const store = new Store({ cpuMs: 0.25, replicationMs: 5 })
    store.scheduler.at(3_500, () => (store.replicationMs = 200))
    const flood = new Client(store).offer(put, 8_000, [0, 6_000])
    store.run()
    return { 'in time ÷ capacity': [rateOf(flood) / 4_000, '>', 0.45] }
  },

  'a tenth above the capacity': () => {
    const store = new Store({ cpuMs: 2 })
    const calls = new Client(store).offer(get, 550, [0, 40_000])
    store.run()
    return { 'in time ÷ capacity': [calls.filter(isInTime).length / (500 * 40), '>', 0.95] }
  },

  ...each(
    'an overload of 3 s by',
    { gets: [get, 3_000], 'gets without a deadline': [get, Infinity], 'puts on a slow disk': [put, 3_000] } as const,
    ([command, limitMs]) => {
      const store = new Store({ cpuMs: 2, replicationMs: 600 })
      const client = new Client(store)
      const flood = client.offer(command, 2_000, [0, 3_000], limitMs)
      const later = client.offer(command, 300, [3_000, 35_000], limitMs)
      store.run()
      // Patient callers leave 9 s of work, for which 40 % of the time is free.
      const calm = later.filter(({ startMs }) => startMs > (limitMs === Infinity ? 30_000 : 7_000))
      return {
        refusals: [refusalsOf(flood), '>', 0],
        'longest afterwards, ms': [longestMs(calm), '<', command === put ? 700 : 100],
      }
    },
  ),

  ...each('a burst of 20,000', { gets: get, puts: put }, command => {
    const store = new Store()
    const calls = new Client(store).offer(command, 50_000, [0, 400], Infinity)
    store.run()
    return servedWithin(calls, 4_000)
  }),

  ...each('a closed loop of 6,400 on', { '1 connection': 1, '4 connections': 4, '32 connections': 32 }, connections => {
    const store = new Store({ cpuMs: 0.5 })
    const loops = Array.from({ length: connections }, (_, at) =>
      new Client(store, String(at)).loop(get, 6_400 / connections),
    )
    store.run()
    return servedWithin(loops.flat(), 4_000)
  }),

  'a closed loop of large writes': () => {
    const store = new Store({ cpuMs: 40 })
    const calls = new Client(store).loop(putOf(500_000), 140)
    const commits = new Client(store, 'b').offer(commit, 2, [500, 6_000])
    store.run()
    return { refusals: none(refusalsOf(calls)), 'longest commit beside it, ms': [longestMs(commits), '<', 200] }
  },

  'commits beside a burst of gets that take 1.5 ms': () => {
    const store = new Store({ cpuMs: 1.5 })
    const client = new Client(store)
    client.offer(get, 100_000, [0, 5])
    const commits = client.offer(commit, 20, [50, 700])
    store.run()
    return { 'longest commit, ms': [longestMs(commits), '<', 12] }
  },

  'a closed loop that exceeds the memory': () => {
    const store = new Store({ cpuMs: 10, memory: 4 << 20 })
    const calls = new Client(store).loop(putOf(8_000), 450)
    const beside = new Client(store, 'b').offer(get, 10_000, [5_000, 5_005], Infinity)
    store.run()
    return { refusals: [refusalsOf(calls), '>', 0], 'refusals of a burst beside it': none(refusalsOf(beside)) }
  },

  'a burst that exceeds the memory of a fast store': () => {
    const store = new Store({ cpuMs: 2, memory: 4 << 20 })
    const calls = new Client(store).offer(putOf(8_000), 100_000, [0, 15], Infinity)
    store.run()
    return servedWithin(calls, 3_100)
  },

  ...each('on a store that is slow until it has compiled its code, a burst of', { gets: get, puts: put }, command => {
    const store = new Store({ cpuMs: 10, startsCold: true })
    store.scheduler.at(2_500, () => (store.cpuMs = 0.3))
    const burst = new Client(store).offer(command, 1_200, [0, 2_500], Infinity)
    store.run()
    return { refusals: none(refusalsOf(burst)) }
  }),

  ...each(
    'other work while the memory is full of',
    { puts: putOf(8_000), prewrites: prewrite({ mutations: [{ key, value: Buffer.alloc(8_000) }] }) },
    command => {
      const store = new Store({ cpuMs: 2, memory: 8 << 20 })
      const client = new Client(store)
      client.offer(command, 2_000, [0, 1_500], 1_000)
      const [commits, gets] = [commit, otherGet].map(other => client.offer(other, 20, [0, 1_500], Infinity))
      store.run()
      return {
        'longest commit, ms': [longestMs(commits!), '<', 50],
        'of another keyspace': [longestMs(gets!), '<', 50],
      }
    },
  ),

  'a flood whose responses are not read after 12,000 commands': () => {
    const store = new Store({ cpuMs: 2 })
    const client = new Client(store)
    client.offer(get, 4_000, [0, 8_000], 500)
    store.scheduler.at(3_000, () => (client.isReading = false))
    store.run()
    return { 'read at least': [client.sent, '>', 12_000], 'at most': [client.sent, '<', 17_000] }
  },

  'a flood whose stream is half-closed': () => {
    const store = new Store({ cpuMs: 0.5 })
    const client = new Client(store)
    client.offer(get, 8_000, [0, 3_000], 500)
    store.scheduler.at(3_010, () => client.halfClose())
    store.run()
    return { 'without a response': none(client.unansweredAtEnd ?? Infinity) }
  },
}

function servedWithin(calls: readonly Call[], ms: number): Figures {
  return { refusals: none(refusalsOf(calls)), 'longest, ms': [longestMs(calls), '<', ms] }
}
