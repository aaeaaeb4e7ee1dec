// Admission by waiting time, on a simulated machine whose requests cost CPU time.
import t from 'tap'
import { Registry } from '../../../src/meta/registry.js'
import type { ResourceControl } from '../../../src/meta/resource-control.js'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ServerError } from '../../../src/common/errors.js'
import type { ReadHints } from '../../../src/common/flow/waiting-request.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { ok } from '../../../src/common/result.js'
import type { Identity } from '../../../src/common/roles.js'
import type { CoprocessorRequest, CoprocessorResult } from '../../../src/coprocessor/api.js'
import { wireKey } from '../../../src/rawkv/codec.js'
import { RequestAdmission } from '../../../src/server/requests/request-admission.js'
import { KeyspaceGate } from '../../../src/tenancy/store/keyspace-gate.js'
import { SimRandom } from '../../../src/sim/random.js'
import { Scheduler } from '../../../src/sim/scheduler.js'
import { SimNode } from '../../../src/sim/sim-env.js'
import type { SimEnv, SimWorld } from '../../../src/sim/sim-env.js'
import { Trace } from '../../../src/sim/trace.js'
import type { RpcHandler, RpcHandlerContext } from '../../../src/transport/api.js'
import { noExtras } from '../../../src/wire/context.js'
import type { RequestExtras, Requests, RpcName } from '../../../src/wire/messages.js'

interface Load {
  readonly name?: RpcName
  readonly timeoutMs?: number
  readonly limitMs?: number
  readonly keyspace?: number
  /** The server leads all regions but 9. */
  readonly regionId?: number
  /** Work that follows the handler, for one request at a time. */
  readonly pipelineMs?: number
  readonly extras?: Partial<RequestExtras>
  readonly fields?: () => object
  readonly rpc?: Partial<RpcHandlerContext>
  /** Makes it a kvproto request. */
  readonly hints?: Partial<ReadHints>
}

interface Call {
  readonly startMs: number
  endMs: number
  hasRun: boolean
  /** As the handler received it. */
  request?: object
  error: ServerError | undefined
}

/** It serves 200 requests a second. */
class Server {
  readonly scheduler: Scheduler
  readonly node: SimNode
  readonly env: SimEnv
  readonly admission: RequestAdmission
  #pipelineFreeAtMs = 0

  constructor(control?: ResourceControl) {
    const random = new SimRandom(1, 'admission')
    const scheduler = (this.scheduler = new Scheduler(random.fork('scheduler')))
    const onCrash = (_node: SimNode, error: unknown): never => {
      throw error
    }
    const world = { scheduler, random, trace: new Trace(undefined), networkOf: () => ({}), onCrash }
    this.node = new SimNode(world as unknown as SimWorld, 'server')
    this.env = this.node.boot()
    this.admission = new RequestAdmission(this.env, {
      ...(control && { control: () => control }),
      leads: regionId => regionId !== 9,
    })
  }

  send(load: Load, done?: () => void): Call {
    const { name = 'RawGet', timeoutMs = 3_000, limitMs, keyspace = 0, extras, hints } = load
    const call: Call = { startMs: this.scheduler.now, endMs: Infinity, hasRun: false, error: undefined }
    const handler: RpcHandler<RpcName> = (received, respond) => {
      call.request = received
      call.hasRun = true
      this.node.charge(5)
      if (load.pipelineMs === undefined) return respond(ok({}))
      this.#pipelineFreeAtMs = Math.max(this.#pipelineFreeAtMs, this.scheduler.now) + load.pipelineMs
      this.env.setTimer(this.#pipelineFreeAtMs - this.scheduler.now, () => respond(ok({})))
    }
    const key = wireKey(keyspace, utf8('k'))
    const context = { regionId: load.regionId ?? 1, timeoutMs, limitMs, extras: extras && { ...noExtras, ...extras } }
    const request = { context, key, keys: [key], primary: key, ...load.fields?.() } as unknown as Requests[RpcName]
    const read = (withGroup: boolean): ReadHints => ({
      ...{ isRetry: false, busyThresholdMs: 0, group: '', priority: 0, source: '', ...hints },
      ...(!withGroup && { group: '', source: '', priority: 0 }),
    })
    this.env.post(0, () => {
      const rpc = { ...this.rpc(), ...(hints && { protocol: 'kvproto' as const, hints: { hasStarted: false, read } }) }
      const respond: Parameters<typeof handler>[1] = result => {
        call.endMs = this.scheduler.now
        call.error = result.ok ? undefined : result.error
        done?.()
      }
      this.admission.admitted(name, handler)(request, respond, { ...rpc, ...load.rpc })
    })
    return call
  }

  rpc(): RpcHandlerContext {
    return { remote: 'a', role: 'client', nodeId: 0, features: 0n, arrivedAtMs: this.env.clock.monotonicMs() }
  }

  /** An open loop, from now on. @returns its calls, once it has run */
  offer(perSecond: number, forMs: number, load: Load = {}): Call[] {
    const calls: Call[] = []
    for (let atMs = 0; atMs < forMs; atMs += 1_000 / perSecond)
      this.scheduler.after(atMs, () => calls.push(this.send(load)))
    return calls
  }

  run(ms = Infinity): void {
    for (const untilMs = this.scheduler.now + ms; this.scheduler.step(untilMs); );
  }
}

const failed = (calls: readonly Call[]): Call[] => calls.filter(({ error }) => error !== undefined)
/** The calls that succeeded a second, from the fourth second to the eighth. */
const rateOf = (calls: readonly Call[]): number =>
  calls.filter(({ error, endMs }) => error === undefined && endMs >= 4_000 && endMs < 8_000).length / 4
const longestMs = (calls: readonly Call[]): number => Math.max(...calls.map(({ startMs, endMs }) => endMs - startMs))
const enforced: ResourceControl = { isEnforced: true, background: [{ group: 'default', jobTypes: ['stats'] }] }

t.test('four times the capacity: requests run soon or are refused, and the server recovers at once', async t => {
  for (const load of [{}, { hints: {}, timeoutMs: 30_000 }, { name: 'Tso' }, { name: 'GetRegion' }] as const) {
    const server = new Server()
    const calls = server.offer(800, 8_000, load)
    server.run(7_000)
    server.admission.poll()
    server.run(1_000)
    t.match(server.admission.poll(), [{ kind: 'overloaded', detail: /refused/ }])
    const later = server.offer(140, 3_000, load)
    server.run()
    t.ok(rateOf(calls) >= 195, `${rateOf(calls)} a second`)
    t.ok(longestMs(calls.filter(({ startMs }) => startMs > 4_000)) < ('name' in load ? 1_100 : 300))
    t.ok(
      failed(calls).every(
        ({ hasRun, error }) => !hasRun && error?.kind === 'ServerIsBusy' && error.estimatedWaitMs! > 0,
      ),
    )
    t.same(failed(later.filter(({ startMs }) => startMs > 9_000)), [])
    t.equal(server.scheduler.pending, 0, 'no timer is left')
    const { admission_queued_total: queued, ...others } = server.admission.metrics()
    const metrics = Object.entries(others).filter(([, value]) => value > 0)
    t.match(metrics, [[/^admission_refused_total/, failed(calls).length + failed(later).length]])
    t.ok(queued! > 0 && queued! <= calls.length + later.length, `${queued} requests have waited`)
  }
})

t.test('a burst that fits its deadlines, a closed loop and a pause cause no refusal', async t => {
  for (const load of [{ timeoutMs: 30_000 }, { timeoutMs: 30_000, hints: {} }]) {
    const burst = new Server()
    const calls = burst.offer(10_000, 500, load)
    burst.run()
    t.same([calls.length, failed(calls).length], [5_000, 0])

    const closed = new Server()
    const made: Call[] = []
    const loop = (): void => {
      if (closed.scheduler.now < 12_000) made.push(closed.send(load, loop))
    }
    for (let client = 0; client < 400; client++) loop()
    closed.run(5_000)
    closed.node.pause()
    closed.run(2_000)
    closed.node.resume()
    closed.run()
    t.ok(longestMs(made) > 3_900 && failed(made).length === 0)
  }
})

t.test("a request waits until its call's limit, and reports the wait", async t => {
  const server = new Server()
  const waits: number[] = []
  const load = {
    timeoutMs: 1_000,
    limitMs: 3_200,
    rpc: { arrivedAtMs: server.rpc().arrivedAtMs, reportWait: (ms: number) => waits.push(ms) },
  }
  const calls = Array.from({ length: 600 }, () => server.send(load))
  server.run()
  t.equal(failed(calls).length, 0)
  t.equal(Math.round(Math.max(...waits) / 100), 30)
})

t.test("a burst of transactions from a client that sends only its attempts' limits is not refused", async t => {
  const server = new Server()
  const calls = server.offer(300, 4_000, { name: 'KvGet' })
  server.run()
  t.equal(failed(calls).length, 0)
})

t.test('heartbeats and other requests leave each other a share', async t => {
  const server = new Server()
  const heartbeats = server.offer(400, 8_000, { name: 'KvTxnHeartBeat' })
  const gets = server.offer(400, 8_000)
  server.run()
  t.ok(rateOf(gets) > 150, `${rateOf(gets)} gets a second`)
  t.ok(rateOf(heartbeats) > 30, `${rateOf(heartbeats)} heartbeats a second`)
})

for (const [name, load] of Object.entries({
  'another keyspace': { keyspace: 1 },
  'a shorter TTL': { timeoutMs: 1_000 },
})) {
  t.test(`a backlog of heartbeats does not delay those with ${name}`, async t => {
    const server = new Server()
    server.offer(400, 4_000, { name: 'KvTxnHeartBeat' })
    const others = server.offer(10, 4_000, { name: 'KvTxnHeartBeat', ...load })
    server.run()
    t.equal(failed(others).length, 0)
    t.ok(longestMs(others) < 100, `${longestMs(others)} ms`)
  })
}

for (const [name, field] of [
  ['KvPrewrite', 'lockTtl'],
  ['KvFlush', 'lockTtl'],
  ['KvPessimisticLock', 'lockTtl'],
  ['KvTxnHeartBeat', 'adviseLockTtl'],
] as const) {
  t.test(`the wait of a ${name} is added to its lock's TTL`, async t => {
    const server = new Server()
    const keys = [{ key: wireKey(0, utf8('k')) }]
    const fields = () => ({ keys, mutations: keys, startTs: 1n, [field]: 1_000n })
    const calls = server.offer(100_000, 4, { name, fields })
    server.run()
    const { startMs, endMs, request } = calls.at(-1)!
    const leftMs = startMs + Number(Reflect.get(request!, field)) - endMs
    t.ok(endMs - startMs > 1_500)
    t.ok(leftMs > 800 && leftMs < 1_010, `${leftMs} ms of the TTL are left`)
  })
}

t.test("a wait does not extend a TTL beyond a tenant's limit", async t => {
  const server = new Server()
  const calls = server.offer(100_000, 1, { name: 'KvTxnHeartBeat', fields: () => ({ adviseLockTtl: 3_600_000n }) })
  server.run()
  t.equal(Reflect.get(calls.at(-1)!.request!, 'adviseLockTtl'), 3_600_000n)
})

t.test('later steps of transactions leave a share to new requests', async t => {
  const server = new Server()
  server.offer(400, 8_000, { name: 'KvGet', extras: { continues: true } })
  const gets = server.offer(10, 8_000, { timeoutMs: 500 })
  server.run()
  t.equal(failed(gets).length, 0)
})

t.test('a request that has expired, or is about to, does not run', async t => {
  const server = new Server()
  const late = server.send({ name: 'KvGet', timeoutMs: 10, rpc: { arrivedAtMs: server.env.clock.monotonicMs() - 15 } })
  server.run()
  t.match(late, { hasRun: false, error: { kind: 'DeadlineExceeded' } })
  const calls = server.offer(100_000, 4, { timeoutMs: 1_000 })
  server.run()
  t.ok(longestMs(calls.filter(({ hasRun }) => hasRun)) < 900)
  t.ok(failed(calls).length > 200 && failed(calls).every(({ hasRun }) => !hasRun))
})

t.test('background work is refused first, then new transactions; other work passes', async t => {
  const server = new Server(enforced)
  const flood = server.offer(800, 8_000, { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: tsAgo(0) } }) })
  const tsAgo = (ms: number): bigint => BigInt(server.env.clock.wallMs() - ms) << 18n
  const passing: Record<string, Load> = {
    commit: { name: 'KvCommit' },
    rollback: { name: 'KvBatchRollback' },
    'lock resolution': { name: 'KvCheckTxnStatus' },
    'health check': { name: 'Ping' },
    "a store's request": { rpc: { role: 'store' } },
    'a request for another leader': { regionId: 9 },
    'high priority': { extras: { priority: 'high' } },
    "TiDB's high priority": { name: 'KvGet', hints: { urgency: 'high', isRetry: true } },
    'second read': { name: 'KvGet', extras: { continues: true } },
    'second lock': { name: 'KvPessimisticLock', hints: {}, fields: () => ({ isFirstLock: false }) },
    'pessimistic prewrite': { name: 'KvPrewrite', fields: () => ({ mutations: [], forUpdateTs: 1n }) },
    "client-go's second read": { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: tsAgo(300) } }) },
  }
  const background: Record<string, Load> = {
    'by its row': { name: 'KvScanLock' },
    'by its task type': { hints: { group: 'g', source: 'internal_stats' } },
  }
  const offered = (loads: Record<string, Load>, rate: number): [string, Call[]][] =>
    Object.entries(loads).map(([what, load]) => [what, server.offer(rate, 8_000, load)])
  const [passed, yielded] = [offered(passing, 5), offered(background, 50)]
  const ofReplica = server.offer(10, 8_000, { regionId: 9, extras: { readMode: 'replica' }, timeoutMs: 100 })
  const retried = server.offer(20, 8_000, { ...passing["client-go's second read"], hints: { isRetry: true } })
  server.run()
  for (const [what, calls] of passed) t.same(failed(calls), [], what)
  t.ok(
    yielded.reduce((sum, [, calls]) => sum + rateOf(calls), 0) < 25,
    'a ninth of the time is left to background work',
  )
  t.ok(rateOf(flood) > 100)
  t.ok(failed(ofReplica).length > 40, 'a replica read is served here, so it waits')
  t.ok(failed(retried).length > 40, 'a retry is old without having been served')
})

t.test('an overloaded share refuses retried reads at once, but lets a retried prewrite wait', async t => {
  const server = new Server()
  const tsAgo = (ms: number): bigint => BigInt(server.env.clock.wallMs() - ms) << 18n
  server.offer(800, 8_000, { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: tsAgo(0) } }) })
  server.run(4_000)
  const retry = { hints: { isRetry: true }, rpc: { remote: 'b' } }
  const reads = server.offer(5, 3_000, { ...retry, name: 'KvGet', fields: () => ({ at: { ts: tsAgo(1_500) } }) })
  const prewrites = server.offer(5, 3_000, {
    ...retry,
    name: 'KvPrewrite',
    fields: () => ({ mutations: [], primary: wireKey(0, utf8('k')), startTs: tsAgo(1_500) }),
  })
  server.run()
  t.same([failed(reads).length, failed(prewrites).length], [15, 0])
})

t.test('keyspaces, groups and connections share a server', async t => {
  const ratesOf = (loads: readonly (readonly [number, Load])[], control?: ResourceControl): number[] => {
    const server = new Server(control)
    const all = loads.map(([rate, load]) => server.offer(rate, 8_000, load))
    server.run()
    return all.map(calls => 10 * Math.round(rateOf(calls) / 10))
  }
  const group = (name: string, priority: number): Load => ({ hints: { group: name, priority } })
  const floods = [
    [1_200, group('a', 16)],
    [400, group('b', 1)],
  ] as const
  t.same(
    ratesOf([
      [1_200, {}],
      [300, { keyspace: 1 }],
      [20, { keyspace: 2 }],
    ]),
    [90, 90, 20],
  )
  t.same(
    ratesOf([
      [800, {}],
      [20, { rpc: { remote: 'b' } }],
    ]),
    [180, 20],
  )
  t.same(
    ratesOf(
      [
        [800, group('a', 16)],
        [20, group('b', 8)],
      ],
      enforced,
    ),
    [180, 20],
  )
  t.same(ratesOf(floods, enforced), [190, 10])
  const low = (load: Load): Load => ({ ...load, hints: { ...load.hints, urgency: 'low' } })
  const beside = (left: Load, right: Load): number[] =>
    ratesOf(
      [left, right].map(load => [400, load]),
      enforced,
    )
  t.same(beside(low(group('a', 16)), low(group('b', 1))), [190, 10], 'low priority keeps its group')
  t.same(beside(low({}), { keyspace: 1 }), [100, 100], 'and its keyspace')
  t.same(beside({ extras: { priority: 'low' } }, {}), [20, 180], 'within which it yields')
  t.same(beside({ extras: { priority: 'high' } }, { keyspace: 1 }), [100, 100], 'high priority takes from no other')
  const tenant = { keyspace: 1, rpc: { identity: { role: 'read-write' } as Identity } }
  const invented = ['a', 'b'].map(name => [400, { ...group(name, 16), ...tenant }] as const)
  t.equal(ratesOf([[400, {}], ...invented], enforced)[0], 100, 'only an admin certificate names groups')
  t.ok(
    ratesOf([
      [800, group('a', 1)],
      [73, group('b', 16)],
    ])[1]! < 40,
    'groups that are not enforced are one queue',
  )
})

t.test('busy_threshold_ms refuses a read that would wait longer, and no write', async t => {
  const server = new Server()
  const load = { timeoutMs: 30_000, hints: { busyThresholdMs: 100 } }
  server.offer(10_000, 50, { timeoutMs: 30_000, hints: {} })
  server.run(500)
  const [read, write] = [server.send(load), server.send({ ...load, name: 'RawPut' })]
  server.run()
  t.ok(read.error?.kind === 'ServerIsBusy' && read.error.estimatedWaitMs! > 100 && longestMs([read]) < 20)
  t.equal(write.error, undefined)
})

t.test('push-down requests wait for the workers, and can be cancelled meanwhile', async t => {
  const server = new Server()
  const running: ((result: CoprocessorResult) => void)[] = []
  const service = {
    run: (_request: CoprocessorRequest, done: (result: CoprocessorResult) => void) => {
      running.push(done)
      return () => undefined
    },
  }
  const gate = new KeyspaceGate({ registry: Registry.of(1, []), onRegistryChange: () => () => undefined })
  const scans = gate.coprocessor(server.admission.scans(service, () => running.length > 0))
  const request = { context: { timeoutMs: 1_000 }, codec: KeyCodec.keyspace(0) } as CoprocessorRequest
  const ends: string[] = []
  const cancels = ['first', 'cancelled', 'second', 'late'].map(name =>
    scans.run(request, result => ends.push(`${name} ${result.ok ? 'ok' : result.error.kind}`), server.rpc()),
  )
  server.run(100)
  cancels[1]!()
  running.pop()!(ok({ kind: 'cacheHit', dataVersion: 1 }))
  server.run()
  t.same([running.length, ends], [1, ['cancelled DeadlineExceeded', 'first ok', 'late ServerIsBusy']])
})

t.test('a push-down request takes its claim to the workers, also if it does not wait', async t => {
  const server = new Server(enforced)
  const claims: unknown[] = []
  const run = ({ claim }: CoprocessorRequest): (() => void) => {
    claims.push(claim)
    return () => undefined
  }
  const scans = server.admission.scans({ run }, () => false)
  const request = { context: { timeoutMs: 1_000 }, codec: KeyCodec.keyspace(7) } as CoprocessorRequest
  scans.run(request, () => undefined, server.rpc())
  for (const source of ['external_Select', 'internal_stats']) {
    const read = (): ReadHints => ({
      isRetry: false,
      busyThresholdMs: 0,
      group: 'g',
      priority: 16,
      source,
      urgency: 'low',
    })
    scans.run(request, () => undefined, { ...server.rpc(), hints: { hasStarted: false, read } })
  }
  t.strictSame(claims, [
    { share: 7, weight: 8, urgency: 'normal' },
    { share: '7 g', weight: 16, urgency: 'low' },
    { share: -1, weight: 1, urgency: 'normal' },
  ])
})

t.test('keyspaces share the workers by their requests, whatever it costs to start one', async t => {
  const server = new Server()
  let isBusy = true
  const started: number[] = []
  const service = {
    run: ({ codec }: CoprocessorRequest, done: (result: CoprocessorResult) => void) => {
      const keyspace = codec.space.start[3]!
      started.push(keyspace)
      server.node.charge(keyspace === 1 ? 3 : 0.1)
      isBusy = true
      server.env.setTimer(10, () => {
        isBusy = false
        done(ok({ kind: 'cacheHit', dataVersion: 1 }))
      })
      return () => undefined
    },
  }
  const scans = server.admission.scans(service, () => isBusy)
  for (let at = 0; at < 200; at++) {
    const request = { context: { timeoutMs: 30_000 }, codec: KeyCodec.keyspace(at % 2) } as CoprocessorRequest
    scans.run(request, () => undefined, server.rpc())
  }
  isBusy = false
  server.run()
  t.equal(started.slice(0, 100).filter(keyspace => keyspace === 1).length, 50)
})

t.test('reads that have waited for a slow client are no sign of overload', async t => {
  const server = new Server()
  const rpc = {
    arrivedAtMs: server.env.clock.monotonicMs() - 2_500,
    get readyAtMs(): number {
      return server.env.clock.monotonicMs()
    },
  }
  const calls = server.offer(20, 4_000, { name: 'KvScan', fields: () => ({ start: wireKey(0, utf8('k')) }), rpc })
  server.run()
  t.same([calls.length, failed(calls).length, server.admission.poll()], [80, 0, []])
})

t.test('a pessimistic rollback runs after the waiting lock requests of its transaction', async t => {
  const server = new Server()
  const of = (name: RpcName, startTs: bigint): Load => ({ name, fields: () => ({ startTs, keys: [] }) })
  server.offer(10_000, 20)
  server.run(50)
  const order: string[] = []
  for (const [label, load] of Object.entries({
    other: of('KvPessimisticLock', 2n),
    first: of('KvPessimisticLock', 1n),
    second: of('KvPessimisticLock', 1n),
    rollback: of('KvPessimisticRollback', 1n),
  })) {
    server.send(load, () => order.push(label))
    server.run(20)
  }
  server.run()
  t.same(order, ['first', 'second', 'rollback', 'other'])
})

t.test('a flood that returns after its back-off is refused sooner, but not one that comes much later', async t => {
  const firstRefusalMs = (pauseMs: number): number => {
    const server = new Server()
    const load = { hints: {}, timeoutMs: 30_000 }
    server.offer(800, 3_000, load)
    const calls: Call[][] = []
    server.scheduler.after(3_000 + pauseMs, () => calls.push(server.offer(800, 3_000, load)))
    server.run()
    return Math.min(...failed(calls[0]!).map(({ endMs }) => endMs)) - 3_000 - pauseMs
  }
  const [soon, later] = [firstRefusalMs(2_500), firstRefusalMs(8_000)]
  t.ok(soon < 1_100 && later > 1_800, `after ${soon} and ${later} ms`)
})

t.test('an overloaded store admits no more writes than it finishes', async t => {
  const load = { name: 'RawPut', pipelineMs: 10 } as const
  const calm = new Server()
  const burst = calm.offer(10_000, 20, load)
  calm.run()
  t.same(failed(burst), [])

  const server = new Server()
  const calls = server.offer(800, 12_000, load)
  server.run()
  const inTime = calls.filter(({ error, startMs, endMs }) => error === undefined && endMs - startMs < 3_000)
  const count = inTime.filter(({ endMs }) => endMs >= 8_000 && endMs < 12_000).length
  t.ok(count >= 360, `${count} in 4 s, of the 400 that the pipeline can finish`)
})

t.test('the waiting writes of a gRPC call that has ended do not run', async t => {
  const server = new Server()
  const call = { isEnded: false }
  const calls = server.offer(10_000, 20, { name: 'RawPut', hints: {}, rpc: { call } })
  server.run(500)
  call.isEnded = true
  const ran = calls.filter(({ hasRun }) => hasRun).length
  server.run()
  t.ok(ran < calls.length)
  t.equal(failed(calls).length, calls.length - ran)
})

t.test('the waiting writes of a closed connection do not run', async t => {
  const server = new Server()
  let isClosed = false
  const calls = server.offer(10_000, 20, { name: 'RawPut', rpc: { isClosed: () => isClosed } })
  server.run(500)
  isClosed = true
  const ran = calls.filter(({ hasRun }) => hasRun).length
  server.run()
  t.ok(ran < calls.length)
  t.equal(calls.filter(({ hasRun }) => hasRun).length, ran)
  t.equal(failed(calls).length, calls.length - ran, 'each is answered, which frees its memory')
})
