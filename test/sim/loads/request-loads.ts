/** Loads of parsed requests, on either protocol, from senders that do not adapt. */
import { each, longestMs, none, type Loads } from './load.js'
import { failed, rateOf, Server, type Call, type Sent } from './request-server.js'

const patient: Record<string, Sent> = {
  "on karst's protocol": { timeoutMs: 30_000 },
  'over gRPC': { timeoutMs: 30_000, hints: {} },
}
const floods: Record<string, Sent> = {
  gets: {},
  'gRPC gets': { hints: {}, timeoutMs: 30_000 },
  timestamps: { name: 'Tso' },
  'region lookups': { name: 'GetRegion' },
}

/** The calls that succeeded within 3 s, and ended in the 4 s from `fromMs` on. */
const inTime = (calls: readonly Call[], fromMs: number): number =>
  calls.filter(
    ({ error, startMs, endMs }) =>
      error === undefined && endMs - startMs < 3_000 && endMs >= fromMs && endMs < fromMs + 4_000,
  ).length

function firstRefusalMs(pauseMs: number): number {
  const server = new Server()
  const load = { hints: {}, timeoutMs: 30_000 }
  server.offer(800, 3_000, load)
  const calls: Call[][] = []
  server.scheduler.after(3_000 + pauseMs, () => calls.push(server.offer(800, 3_000, load)))
  server.run()
  return Math.min(...failed(calls[0]!).map(({ endMs }) => endMs)) - 3_000 - pauseMs
}

export const requestLoads: Loads = {
  ...each('4 times the capacity in', floods, load => {
    const server = new Server()
    const calls = server.offer(800, 8_000, load)
    server.run(7_000)
    server.admission.poll()
    server.run(1_000)
    const conditions = server.admission
      .poll()
      .filter(({ kind, detail }) => kind === 'overloaded' && /refused/.test(detail))
    const later = server.offer(140, 3_000, load)
    server.run()
    const { admission_queued_total: queued, ...others } = server.admission.metrics()
    const metrics = Object.entries(others).filter(([, value]) => value > 0)
    const [name, refusals] = metrics.length === 1 ? metrics[0]! : ['', NaN]
    const areMetricsRight =
      name.startsWith('admission_refused_total') &&
      refusals === failed(calls).length + failed(later).length &&
      queued! > 0 &&
      queued! <= calls.length + later.length
    const unclear = failed(calls).filter(
      ({ hasRun, error }) => hasRun || error?.kind !== 'ServerIsBusy' || !(error.estimatedWaitMs! > 0),
    )
    return {
      'a second': [rateOf(calls), '>=', 195],
      'longest, ms': [longestMs(calls.filter(({ startMs }) => startMs > 4_000)), '<', 'name' in load ? 1_100 : 300],
      'failed afterwards': none(failed(later.filter(({ startMs }) => startMs > 9_000)).length),
      'other errors': none(unclear.length),
      conditions: [conditions.length, '=', 1],
      'wrong metrics': none(Number(!areMetricsRight)),
      'timers left': none(server.scheduler.pending),
    }
  }),

  ...each('a burst of 25 s of work', patient, load => {
    const server = new Server()
    const calls = server.offer(10_000, 500, load)
    server.run()
    return { succeeded: [calls.length - failed(calls).length, '=', 5_000] }
  }),

  ...each('a closed loop with a pause', patient, load => {
    const server = new Server()
    const calls: Call[] = []
    const loop = (): void => {
      if (server.scheduler.now < 12_000) calls.push(server.send(load, loop))
    }
    for (let client = 0; client < 400; client++) loop()
    server.run(5_000)
    server.node.pause()
    server.run(2_000)
    server.node.resume()
    server.run()
    return { failed: none(failed(calls).length), 'longest, ms': [longestMs(calls), '>', 3_900] }
  }),

  "a burst that needs nearly all of its calls' limit": () => {
    const server = new Server()
    const waits: number[] = []
    const rpc = { arrivedAtMs: server.rpc().arrivedAtMs, reportWait: (ms: number) => waits.push(ms) }
    const calls = Array.from({ length: 600 }, () => server.send({ timeoutMs: 1_000, limitMs: 3_200, rpc }))
    server.run()
    return {
      failed: none(failed(calls).length),
      'longest reported wait, s': [Math.round(Math.max(...waits) / 100) / 10, '=', 3],
    }
  },

  "a burst of transactions that send only their attempts' limits": () => {
    const server = new Server()
    const calls = server.offer(300, 4_000, { name: 'KvGet' })
    server.run()
    return { failed: none(failed(calls).length) }
  },

  'a flood of which the client sends only 2,500 requests at a time': () => {
    const server = new Server()
    const calls: Call[] = []
    let due = 0
    let inFlight = 0
    const sendDue = (): void => {
      while (calls.length < due && inFlight < 2_500) {
        const startMs = calls.length / 4
        // The client drops a call whose 3 s have passed.
        const isLate = server.scheduler.now >= startMs + 3_000
        const onEnd = (): void => {
          inFlight--
          sendDue()
        }
        if (!isLate) inFlight++
        const call = isLate
          ? { endMs: Infinity, hasRun: false, error: undefined }
          : server.send({ cpuMs: 0.5, timeoutMs: 30_000, hints: {} }, onEnd)
        calls.push(Object.assign(call, { startMs }))
      }
    }
    for (let atMs = 0; atMs < 10_000; atMs += 5)
      server.scheduler.at(atMs + 5, () => {
        due += 20
        sendDue()
      })
    server.run()
    const served = calls.filter(({ hasRun, startMs }) => hasRun && startMs > 6_000)
    return { 'in time in 4 s': [inTime(calls, 6_000), '>=', 7_600], 'longest, ms': [longestMs(served), '<', 500] }
  },

  'a tenth above the capacity': () => {
    const server = new Server()
    const calls = server.offer(220, 30_000)
    server.run()
    return { 'longest after 26 s, ms': [longestMs(calls.filter(({ startMs }) => startMs > 26_000)), '<', 300] }
  },

  'cheap requests that have waited 100 ms in the transport': () => {
    const server = new Server()
    const waits: number[] = []
    const rpc = {
      get arrivedAtMs(): number {
        return server.env.clock.monotonicMs() - 100
      },
      reportWait: (ms: number) => waits.push(ms),
    }
    server.offer(100, 1_000, { cpuMs: 0.02, limitMs: 3_000, rpc })
    server.run()
    return { 'responses that report it': [waits.filter(ms => ms >= 100).length, '=', 100] }
  },

  'a flood that returns': () => ({
    'first refusal after a pause of 2.5 s, ms': [firstRefusalMs(2_500), '<', 1_100],
    'after 8 s': [firstRefusalMs(8_000), '>', 1_800],
  }),

  'floods of heartbeats and gets': () => {
    const server = new Server()
    const heartbeats = server.offer(400, 8_000, { name: 'KvTxnHeartBeat' })
    const gets = server.offer(400, 8_000)
    server.run()
    return { 'gets a second': [rateOf(gets), '>', 150], 'heartbeats a second': [rateOf(heartbeats), '>', 30] }
  },

  ...each<Sent>(
    'beside a backlog of heartbeats, those with',
    { 'another keyspace': { keyspace: 1 }, 'a shorter TTL': { timeoutMs: 1_000 } },
    load => {
      const server = new Server()
      server.offer(400, 4_000, { name: 'KvTxnHeartBeat' })
      const others = server.offer(10, 4_000, { name: 'KvTxnHeartBeat', ...load })
      server.run()
      return { failed: none(failed(others).length), 'longest, ms': [longestMs(others), '<', 100] }
    },
  ),

  'gets with a short limit beside a flood of later steps': () => {
    const server = new Server()
    server.offer(400, 8_000, { name: 'KvGet', extras: { continues: true } })
    const gets = server.offer(10, 8_000, { timeoutMs: 500 })
    server.run()
    return { failed: none(failed(gets).length) }
  },

  ...each(
    'gets beside a closed loop of',
    {
      '20 later steps, with a limit of 500 ms': [20, 500],
      '150 later steps, with a limit of 10 s': [150, 10_000],
    } as const,
    ([callers, timeoutMs]) => {
      const server = new Server()
      const steps: Call[] = []
      const loop = (): void => {
        if (server.scheduler.now < 6_000) steps.push(server.send({ name: 'KvGet', extras: { continues: true } }, loop))
      }
      for (let caller = 0; caller < callers; caller++) loop()
      const gets = server.offer(40, 6_000, { timeoutMs })
      server.run()
      return { failed: none(failed([...gets, ...steps]).length), 'longest step, ms': [longestMs(steps), '<', 850] }
    },
  ),

  'a burst of puts on a slow engine': () => {
    const server = new Server()
    const calls = server.offer(10_000, 20, { name: 'RawPut', pipelineMs: 10 })
    server.run()
    return { failed: none(failed(calls).length) }
  },

  '8 times the puts that a slow engine can do': () => {
    const server = new Server()
    const calls = server.offer(800, 12_000, { name: 'RawPut', pipelineMs: 10 })
    server.run()
    return { 'in time in 4 s': [inTime(calls, 8_000), '>=', 360] }
  },
}
