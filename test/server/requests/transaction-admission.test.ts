// Admission of client-go's transactions, whose first read is cheap and leads to much more work.
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ReadHints, WaitingRequest } from '../../../src/common/flow/waiting-request.js'
import { ok } from '../../../src/common/result.js'
import { wireKey } from '../../../src/rawkv/codec.js'
import { RequestAdmission } from '../../../src/server/requests/request-admission.js'
import { TransactionAges } from '../../../src/server/requests/transaction-ages.js'
import { SimRandom } from '../../../src/sim/random.js'
import { Scheduler } from '../../../src/sim/scheduler.js'
import { SimNode } from '../../../src/sim/sim-env.js'
import type { SimWorld } from '../../../src/sim/sim-env.js'
import { Trace } from '../../../src/sim/trace.js'
import type { RpcHandler, RpcHandlerContext } from '../../../src/transport/api.js'
import type { Requests, RpcName } from '../../../src/wire/messages.js'

interface Transaction {
  readonly startMs: number
  /** TiDB reads single rows at the highest timestamp. */
  readonly isPointGet: boolean
  readMs: number
  prewriteMs: number
  endMs: number
  refusals: number
}

/** A prewrite takes `cpuMs` of the event loop, spread over four iterations, and then waits `diskMs`. All handlers are cheap. */
class Store {
  readonly #random = new SimRandom(1, 'transactions')
  readonly scheduler = new Scheduler(this.#random.fork('scheduler'))
  readonly #node = new SimNode(
    {
      scheduler: this.scheduler,
      random: this.#random,
      trace: new Trace(undefined),
      networkOf: () => ({}),
      onCrash: (_node: SimNode, error: unknown): never => {
        throw error
      },
    } as unknown as SimWorld,
    'store',
  )
  readonly #env = this.#node.boot()
  readonly #admission = new RequestAdmission(this.#env)
  readonly #get: RpcHandler<RpcName>
  readonly #prewrite: RpcHandler<RpcName>
  #sent = 0

  constructor({ cpuMs, diskMs, getMs = 0.02 }: { cpuMs: number; diskMs: number; getMs?: number }) {
    this.#get = this.#admission.admitted('KvGet', (_request, respond) => {
      this.#node.charge(getMs)
      respond(ok({}))
    })
    this.#prewrite = this.#admission.admitted('KvPrewrite', (_request, respond) => {
      this.#node.charge(0.02)
      const step = (left: number): void => {
        if (left === 0) return void this.#env.setTimer(diskMs, () => respond(ok({})))
        this.#node.charge(cpuMs / 4)
        this.#env.defer(() => step(left - 1))
      }
      this.#env.defer(() => step(4))
    })
  }

  /** Like client-go, it repeats a refused request after 1 to 2 s, until its caller gives up. */
  #call(handler: RpcHandler<RpcName>, txn: Transaction, limitMs: number, then: () => void, isRetry = false): void {
    if (this.scheduler.now >= txn.startMs + limitMs) return
    const ts = txn.isPointGet ? 2n ** 64n - 1n : BigInt(1_000_000 + Math.floor(txn.startMs)) << 18n
    const key = wireKey(0, utf8('k'))
    const fields = handler === this.#get ? { key, at: { ts } } : { primary: key, mutations: [{ key }], startTs: ts }
    const request = { context: { regionId: 1, timeoutMs: 30_000 }, ...fields } as unknown as Requests[RpcName]
    const read = (): ReadHints => ({ isRetry, busyThresholdMs: 0, group: '', priority: 0, source: '' })
    const remote = `connection ${this.#sent++ % 4}`
    if (handler === this.#prewrite) txn.prewriteMs = this.scheduler.now
    this.#env.post(0.1, () => {
      const arrivedAtMs = this.#env.clock.monotonicMs()
      const hints = { hasStarted: false, read }
      const rpc: RpcHandlerContext = {
        remote,
        role: 'client',
        nodeId: 0,
        features: 0n,
        arrivedAtMs,
        protocol: 'kvproto',
        hints,
      }
      const respond: Parameters<typeof handler>[1] = result => {
        if (result.ok) return then()
        txn.refusals++
        txn.prewriteMs = Infinity
        this.scheduler.after(1_000 + 1_000 * this.#random.float(), () => this.#call(handler, txn, limitMs, then, true))
      }
      handler(request, respond, rpc)
    })
  }

  begin(limitMs: number, { writes = true, isPointGet = false, done = (): void => undefined } = {}): Transaction {
    const txn = {
      startMs: this.scheduler.now,
      isPointGet,
      readMs: Infinity,
      prewriteMs: Infinity,
      endMs: Infinity,
      refusals: 0,
    }
    this.#call(this.#get, txn, limitMs, () => {
      txn.readMs = this.scheduler.now
      if (!writes) return
      this.#call(this.#prewrite, txn, limitMs, () => {
        txn.endMs = this.scheduler.now
        done()
      })
    })
    return txn
  }

  /** An open loop. @returns its transactions, once it has run */
  offer(perSecond: number, [fromMs, toMs]: [number, number], limitMs: number, writes = true): Transaction[] {
    const all: Transaction[] = []
    for (let atMs = fromMs; atMs < toMs; atMs += 1_000 / perSecond)
      this.scheduler.at(atMs, () => all.push(this.begin(limitMs, { writes })))
    return all
  }

  run(): void {
    while (this.scheduler.step(Infinity));
  }
}

const isInTime = ({ startMs, endMs }: Transaction): boolean => endMs - startMs < 3_000

t.test(
  'once an overload is recognized, transactions finish before their callers give up, or do not prewrite',
  async t => {
    const store = new Store({ cpuMs: 10, diskMs: 1 })
    const flood = store.offer(400, [0, 15_000], 3_000)
    const later = store.offer(70, [15_000, 23_000], 3_000)
    store.run()
    // The first second alone brings four seconds of work, before any prewrite has proved slow.
    const steady = flood.filter(({ startMs }) => startMs >= 5_000)
    const undetermined = steady.filter(txn => txn.prewriteMs < Infinity && !isInTime(txn)).length
    const inTime = steady.filter(isInTime).length
    t.ok(inTime > 0.8 * 1_000, `${inTime} in time, of the 1,000 that the store can do`)
    t.ok(undetermined < 0.01 * steady.length, `${undetermined} of ${steady.length} are undetermined`)
    t.ok(later.filter(({ startMs }) => startMs > 20_000).every(isInTime))
  },
)

t.test('a caller without a deadline gets its turn while the overload lasts', async t => {
  const store = new Store({ cpuMs: 10, diskMs: 1 })
  store.offer(400, [0, 40_000], 3_000)
  const patient = store.offer(10, [5_000, 10_000], Infinity)
  store.run()
  t.ok(patient.some(({ refusals }) => refusals > 1))
  t.equal(patient.filter(({ endMs }) => endMs > 40_000).length, 0)
})

t.test('it also gets its turn if no newer transaction shows how old it is', async t => {
  const store = new Store({ cpuMs: 0.1, diskMs: 1, getMs: 5 })
  for (let atMs = 0; atMs < 30_000; atMs += 2.5)
    store.scheduler.at(atMs, () => store.begin(1_000, { writes: false, isPointGet: true }))
  const patient = store.offer(100, [5_000, 5_200], Infinity, false)
  store.run()
  t.ok(patient.some(({ refusals }) => refusals > 1))
  t.equal(patient.filter(({ readMs }) => readMs > 30_000).length, 0)
})

t.test('slow prewrites delay no read if their cause is the disk', async t => {
  const store = new Store({ cpuMs: 0.1, diskMs: 1_500 })
  const writers = store.offer(200, [0, 6_000], 30_000)
  const readers = store.offer(1_000, [0, 6_000], 30_000, false)
  // These bursts make requests queue, so that the store times its prewrites.
  const bursts = [1, 2, 3, 4, 5].map(second => store.offer(1e6, [1_000 * second, 1_000 * second + 1], 30_000, false))
  store.run()
  const all = [writers, readers, ...bursts].flat()
  t.equal(all.filter(({ refusals }) => refusals > 0).length, 0)
  t.ok(Math.max(...all.map(({ startMs, readMs }) => readMs - startMs)) < 100)
})

t.test('a closed loop of 300 clients with slow prewrites gets no refusal, and keeps the store busy', async t => {
  const store = new Store({ cpuMs: 5, diskMs: 1 })
  const made: Transaction[] = []
  const loop = (): void => {
    if (store.scheduler.now < 20_000) made.push(store.begin(30_000, { done: loop }))
  }
  for (let client = 0; client < 300; client++) loop()
  store.run()
  t.equal(made.filter(({ refusals }) => refusals > 0).length, 0)
  const finished = made.filter(({ endMs }) => endMs < 20_000).length
  t.ok(finished > 0.9 * 4_000, `${finished} of the 4,000 that the store can do`)
})

t.test('a request is not old because another connection was read first', async t => {
  const ages = new TransactionAges()
  const isOld = (remote: string, startMs: number, arrivedAtMs = 0): boolean =>
    ages.isOld({ remote, startMs, arrivedAtMs } as WaitingRequest)
  t.same([isOld('a', 10_300), isOld('b', 10_000), isOld('b', 10_290)], [false, false, false])
  t.same([isOld('b', 10_190), isOld('b', 10_189), isOld('c', 9_300), isOld('d', 9_299)], [false, true, false, true])
  t.notOk(isOld('a', 5_000, 1_001), 'a timestamp from the future is forgotten')
})

t.test("one keyspace's false timestamps do not age the transactions of another", async t => {
  const ages = new TransactionAges()
  const request = (keyspace: number, startMs: number): WaitingRequest =>
    ({ keyspace, remote: `tenant ${keyspace}`, startMs, arrivedAtMs: 0 }) as WaitingRequest
  ages.isOld(request(1, 1e9))
  t.same([ages.isOld(request(2, 10_000)), ages.ageMsOf(request(2, 10_000))], [false, 0])
  ages.isOld({ ...request(0, 1e9), remote: 'tenant 1', identity: { standing: 'tenant' } } as WaitingRequest)
  t.notOk(
    ages.isOld(request(0, 10_000)),
    "nor those of TiDB, for whose keyspace a tenant's request without keys counts",
  )
})
