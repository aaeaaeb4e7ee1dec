// How admission treats each kind of request. Its results under load are in sim/loads.
import t from 'tap'
import { Registry } from '../../../src/meta/registry.js'
import type { ResourceControl } from '../../../src/meta/resource-control.js'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ReadHints } from '../../../src/common/flow/waiting-request.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import { ok } from '../../../src/common/result.js'
import type { Identity } from '../../../src/common/roles.js'
import type { CoprocessorRequest, CoprocessorResult } from '../../../src/coprocessor/api.js'
import { wireKey } from '../../../src/rawkv/codec.js'
import { KeyspaceGate } from '../../../src/tenancy/store/keyspace-gate.js'
import type { RpcName } from '../../../src/wire/messages.js'
import { longestMs } from '../../sim/loads/load.js'
import { enforced, failed, rateOf, Server, type Call, type Sent } from '../../sim/loads/request-server.js'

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
  const flood = server.offer(800, 8_000, { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: server.tsAgo(0) } }) })
  const passing: Record<string, Sent> = {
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
    "client-go's second read": { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: server.tsAgo(300) } }) },
  }
  const background: Record<string, Sent> = {
    'by its row': { name: 'KvScanLock' },
    'by its task type': { hints: { group: 'g', source: 'internal_stats' } },
  }
  const offered = (loads: Record<string, Sent>, rate: number): [string, Call[]][] =>
    Object.entries(loads).map(([what, load]) => [what, server.offer(rate, 8_000, load)])
  const passed = offered(passing, 5)
  const yielded = offered(background, 50)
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
  server.offer(800, 8_000, { name: 'KvGet', hints: {}, fields: () => ({ at: { ts: server.tsAgo(0) } }) })
  server.run(4_000)
  const retry = { hints: { isRetry: true }, rpc: { remote: 'b' } }
  const reads = server.offer(5, 3_000, { ...retry, name: 'KvGet', fields: () => ({ at: { ts: server.tsAgo(1_500) } }) })
  const prewrites = server.offer(5, 3_000, {
    ...retry,
    name: 'KvPrewrite',
    fields: () => ({ mutations: [], primary: wireKey(0, utf8('k')), startTs: server.tsAgo(1_500) }),
  })
  server.run()
  t.same([failed(reads).length, failed(prewrites).length], [15, 0])
})

t.test('keyspaces, groups and connections share a server', async t => {
  const ratesOf = (loads: readonly (readonly [number, Sent])[], control?: ResourceControl): number[] => {
    const server = new Server(control)
    const all = loads.map(([rate, load]) => server.offer(rate, 8_000, load))
    server.run()
    return all.map(calls => 10 * Math.round(rateOf(calls) / 10))
  }
  const group = (name: string, priority: number): Sent => ({ hints: { group: name, priority } })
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
  const low = (load: Sent): Sent => ({ ...load, hints: { ...load.hints, urgency: 'low' } })
  const beside = (left: Sent, right: Sent): number[] =>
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
  const read = server.send(load)
  const write = server.send({ ...load, name: 'RawPut' })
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
  const of = (name: RpcName, startTs: bigint): Sent => ({ name, fields: () => ({ startTs, keys: [] }) })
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
