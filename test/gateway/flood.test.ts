// BatchCommands streams and admission together, on a simulated machine. The client queues and backs off as client-go does.
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import type { EncodedHandler, MessageReceiver, MessageStream } from '../../src/gateway/grpc/call.js'
import type { MethodTable } from '../../src/gateway/grpc/method-table.js'
import { FastReader } from '../../src/gateway/kv/fast-reader.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { addTikvService } from '../../src/gateway/kv/tikv-service.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { RequestAdmission } from '../../src/server/requests/request-admission.js'
import { SimRandom } from '../../src/sim/random.js'
import { Scheduler } from '../../src/sim/scheduler.js'
import { SimNode } from '../../src/sim/sim-env.js'
import type { SimWorld } from '../../src/sim/sim-env.js'
import { Trace } from '../../src/sim/trace.js'
import type { RpcHandler } from '../../src/transport/api.js'
import type { RpcName } from '../../src/wire/messages.js'

const requests = codecOf<object>('tikvpb.BatchCommandsRequest')
/** Each command as client-go repeats it. */
const retries = new Map<Buffer, Buffer>()

function encoded(command: Record<string, { context: object; [field: string]: unknown }>): Buffer {
  const [name, fields] = Object.entries(command)[0]!
  const first = requests.encode({ requests: [command] })
  const retry = { [name]: { ...fields, context: { ...fields.context, isRetryRequest: true } } }
  retries.set(first, requests.encode({ requests: [retry] }))
  return first
}

const context = { regionId: 7n, regionEpoch: { version: 3n }, peer: { id: 8n, storeId: 1n }, apiVersion: 2 }
const rawKey = Buffer.from('r\0\0\0k')
const key = Buffer.from('x\0\0\0k')
const get = encoded({ RawGet: { context, key: rawKey } })
const put = encoded({ RawPut: { context, key: rawKey, value: key } })
const putOf = (bytes: number): Buffer => encoded({ RawPut: { context, key: rawKey, value: Buffer.alloc(bytes) } })
const commit = encoded({ Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n } })
const prewrite = (fields: object): Buffer =>
  encoded({ Prewrite: { context, mutations: [{ key }], primaryLock: key, startVersion: 9_000n << 18n, ...fields } })

interface Call {
  readonly command: Buffer
  readonly startMs: number
  readonly limitMs: number
  readonly done: (() => void) | undefined
  endMs: number
  refusals: number
}

/** A request takes `cpuMs` of the event loop. A put then takes `pipelineMs`, one at a time, and `replicationMs`. */
class Store {
  readonly random = new SimRandom(1, 'flood')
  readonly scheduler = new Scheduler(this.random.fork('scheduler'))
  readonly #node = new SimNode(
    {
      scheduler: this.scheduler,
      random: this.random,
      trace: new Trace(undefined),
      networkOf: () => ({}),
      onCrash: (_node: SimNode, error: unknown): never => {
        throw error
      },
    } as unknown as SimWorld,
    'store',
  )
  readonly env = this.#node.boot()
  readonly admission: RequestAdmission
  service!: EncodedHandler
  cpuMs: number

  constructor({ cpuMs = 0.2, pipelineMs = 0, replicationMs = 0, memory = 256 << 20, startsCold = false } = {}) {
    this.admission = new RequestAdmission(this.env, {
      control: () => ({ isEnforced: true, background: [] }),
      startsCold,
    })
    const { env, admission, scheduler } = this
    this.cpuMs = cpuMs
    const result = ok({ errors: [], minCommitTs: 0n, onePcCommitTs: 0n }) as never
    let freeAtMs = 0
    const handlerOf = (name: RpcName): RpcHandler<RpcName> =>
      admission.admitted(name, (_request, respond) => {
        this.#node.charge(this.cpuMs)
        if (name !== 'RawPut') return respond(result)
        freeAtMs = Math.max(freeAtMs, scheduler.now) + pipelineMs
        env.setTimer(freeAtMs - scheduler.now + replicationMs, () => respond(result))
      })
    const names = ['RawGet', 'RawPut', 'KvPrewrite', 'KvCommit'] as const
    const handlers = Object.fromEntries(names.map(name => [name, handlerOf(name)]))
    const options = {
      env,
      admission,
      handlers,
      storeId: () => storeId(1),
      clusterId: () => 0n,
      destroyRange: () => Promise.resolve(),
    }
    const add = (_service: string, _unary: object, streams: { BatchCommands: EncodedHandler }): void => {
      this.service = streams.BatchCommands
    }
    addTikvService({ add } as unknown as MethodTable, new StoreCalls(options), options, memory)
  }

  run(): void {
    while (this.scheduler.step(Infinity));
  }
}

/** One stream. While the store does not read it, its calls wait in order, and those that are too late are dropped. */
class Client {
  readonly #store: Store
  readonly #calls: Call[] = []
  #sent = 0
  #receiver!: MessageReceiver
  #isSendDue = false
  #isPaused = false
  isReading = true
  /** The calls without a response when the store ended the stream. */
  unansweredAtEnd: number | undefined
  refusalMessages = 0

  constructor(store: Store, remote = 'a') {
    this.#store = store
    const ignore = (): void => {}
    const claim = { bytes: 0, reach: () => true, end: ignore }
    store.service.serve({
      remote,
      isEnded: false,
      release: ignore,
      retain: ignore,
      claim: () => claim,
      defer: (run: () => void) => store.env.defer(run),
      receive: (receiver: MessageReceiver) => (this.#receiver = receiver),
      finish: () =>
        (this.unansweredAtEnd ??= this.#calls.filter(call => call.endMs === Infinity && call.refusals === 0).length),
      setPaused: (isPaused: boolean) => {
        this.#isPaused = isPaused
        this.#sendSoon()
      },
      writeNow: (message: Uint8Array) => {
        if (this.isReading) this.#receive(message)
        return this.isReading
      },
    } as unknown as MessageStream)
  }

  get sent(): number {
    return this.#sent
  }

  halfClose(): void {
    this.#store.env.post(0, () => this.#receiver.onEnd())
  }

  #sendSoon(): void {
    if (this.#isSendDue || this.#isPaused || this.#sent === this.#calls.length) return
    this.#isSendDue = true
    this.#store.env.post(1, () => {
      while (!this.#isPaused && this.#sent < this.#calls.length) this.#sendMessage()
      this.#isSendDue = false
    })
  }

  #sendMessage(): void {
    const commands: Buffer[] = []
    const requestIds: bigint[] = []
    for (; commands.length < 128 && this.#sent < this.#calls.length; this.#sent++) {
      const { command, startMs, limitMs, refusals } = this.#calls[this.#sent]!
      if (this.#store.scheduler.now >= startMs + limitMs) continue
      commands.push(refusals === 0 ? command : retries.get(command)!)
      requestIds.push(BigInt(this.#sent))
    }
    this.#receiver.onMessage(Buffer.concat([...commands, requests.encode({ requestIds })]))
  }

  #receive(message: Uint8Array): void {
    const { scheduler, random } = this.#store
    const reader = new FastReader(message)
    const refused: boolean[] = []
    while (reader.small() === 0x0a) {
      const end = reader.end()
      reader.small()
      // The region error is the first field of every response.
      refused.push(reader.small() > 0 && reader.small() === 0x0a)
      reader.pos = end
    }
    reader.end()
    if (refused.includes(true)) this.refusalMessages++
    for (const isRefused of refused) {
      const call = this.#calls[reader.number()]!
      if (!isRefused) {
        call.endMs = scheduler.now
        call.done?.()
        continue
      }
      const atMs = scheduler.now + Math.min(5_000, 1_000 * 2 ** call.refusals++) * (1 + random.float())
      if (atMs < call.startMs + call.limitMs) scheduler.at(atMs, () => this.#queue(call))
    }
  }

  #queue(call: Call): Call {
    this.#calls.push(call)
    this.#sendSoon()
    return call
  }

  call(command: Buffer, limitMs = Infinity, done?: () => void): Call {
    return this.#queue({ command, startMs: this.#store.scheduler.now, limitMs, done, endMs: Infinity, refusals: 0 })
  }

  /** A closed loop of 6 s. @returns its calls, once it has run */
  loop(command: Buffer, workers: number): Call[] {
    const calls: Call[] = []
    const next = (): void => {
      if (this.#store.scheduler.now < 6_000) calls.push(this.call(command, Infinity, next))
    }
    for (let worker = 0; worker < workers; worker++) next()
    return calls
  }

  /** An open loop. @returns its calls, once it has run */
  offer(command: Buffer, perSecond: number, [fromMs, toMs]: [number, number], limitMs = 3_000): Call[] {
    const calls: Call[] = []
    for (let atMs = fromMs; atMs < toMs; atMs += 5)
      this.#store.scheduler.at(atMs, () => {
        while (calls.length < (perSecond * (atMs + 5 - fromMs)) / 1_000) calls.push(this.call(command, limitMs))
      })
    return calls
  }
}

const isInTime = ({ startMs, endMs, limitMs }: Call): boolean => endMs - startMs < limitMs
/** The calls that finished in time in the sixth second. */
const rateOf = (calls: readonly Call[]): number =>
  calls.filter(call => isInTime(call) && call.endMs >= 5_000 && call.endMs < 6_000).length
const refusalsOf = (calls: readonly Call[]): number => calls.reduce((sum, { refusals }) => sum + refusals, 0)
const longestMs = (calls: readonly Call[]): number =>
  calls.reduce((longest, { startMs, endMs }) => Math.max(longest, endMs - startMs), 0)

t.test('under four times its capacity a store keeps its rate, and refuses in bulk', async t => {
  const cases = {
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
  for (const [name, { command, capacity, store: costs }] of Object.entries(cases)) {
    const store = new Store(costs)
    const client = new Client(store)
    const flood = client.offer(command, 4 * capacity, [0, 6_000])
    store.run()
    const metrics = store.admission.metrics()
    const served = flood.filter(({ endMs }) => endMs < Infinity).length
    const refusals = refusalsOf(flood)
    const queuedInVain = metrics['admission_queued_total']! - served
    t.ok(rateOf(flood) > 0.95 * capacity, `${name}: ${rateOf(flood)} of ${capacity} in time`)
    t.ok(queuedInVain < refusals / 20, `${name}: ${queuedInVain} of ${refusals} refused commands were queued`)
    t.ok(client.refusalMessages < refusals / 50, `${name}: in ${client.refusalMessages} messages`)
    t.equal(metrics['admission_refused_total{priority="new"}'], refusals, name)
  }
})

t.test(
  "commits, started transactions, other shares and light clients pass a flood, also on the flood's stream",
  async t => {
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
    for (const [name, calls] of Object.entries(passing)) t.equal(refusalsOf(calls), 0, name)
    for (const name of ['commits', 'another keyspace', 'another resource group'] as const)
      t.ok(longestMs(passing[name]) < 50, `${name}: ${longestMs(passing[name])} ms`)
  },
)

t.test('a load of a tenth above the capacity is recognized before its calls are late', async t => {
  const store = new Store({ cpuMs: 2 })
  const calls = new Client(store).offer(get, 550, [0, 40_000])
  store.run()
  t.ok(calls.filter(isInTime).length > 0.95 * 500 * 40)
})

t.test('a brief overload ends by itself, whether or not callers give up', async t => {
  for (const [command, limitMs] of [
    [get, 3_000],
    [get, Infinity],
    [put, 3_000],
  ] as const) {
    const store = new Store({ cpuMs: 2, replicationMs: 600 })
    const client = new Client(store)
    const flood = client.offer(command, 2_000, [0, 3_000], limitMs)
    const later = client.offer(command, 300, [3_000, 35_000], limitMs)
    store.run()
    // Patient callers leave 9 s of work, for which 40 % of the time is free.
    const calm = later.filter(({ startMs }) => startMs > (limitMs === Infinity ? 30_000 : 7_000))
    t.ok(refusalsOf(flood) > 0)
    t.ok(longestMs(calm) < (command === put ? 700 : 100), `${longestMs(calm)} ms`)
  }
})

t.test('a burst and a closed loop get no refusal, however long they wait', async t => {
  for (const command of [get, put]) {
    const store = new Store()
    const client = new Client(store)
    const burst = client.offer(command, 50_000, [0, 400], Infinity)
    store.run()
    t.strictSame([refusalsOf(burst), longestMs(burst) < 4_000], [0, true])
  }
  for (const connections of [1, 4, 32]) {
    const store = new Store({ cpuMs: 0.5 })
    const loops = Array.from({ length: connections }, (_, at) =>
      new Client(store, String(at)).loop(get, 6_400 / connections),
    )
    store.run()
    const calls = loops.flat()
    t.strictSame([refusalsOf(calls), longestMs(calls) < 4_000], [0, true], `${connections} connections`)
  }
})

t.test('a closed loop of large writes gets no refusal', async t => {
  const store = new Store({ cpuMs: 40 })
  const calls = new Client(store).loop(putOf(500_000), 140)
  store.run()
  t.equal(refusalsOf(calls), 0)
})

t.test('a closed loop that exceeds the memory is no overload', async t => {
  const store = new Store({ cpuMs: 10, memory: 4 << 20 })
  const calls = new Client(store).loop(putOf(8_000), 450)
  const beside = new Client(store, 'b').offer(get, 10_000, [5_000, 5_005], Infinity)
  store.run()
  t.ok(refusalsOf(calls) > 0, 'what does not fit is refused')
  t.equal(refusalsOf(beside), 0)
})

t.test('a burst that exceeds the memory of a fast store is paused, and gets no refusal', async t => {
  const store = new Store({ cpuMs: 2, memory: 4 << 20 })
  const calls = new Client(store).offer(putOf(8_000), 100_000, [0, 15], Infinity)
  store.run()
  t.strictSame([refusalsOf(calls), longestMs(calls) < 3_100], [0, true])
})

t.test('a store that is slow while it compiles its code does not refuse a burst', async t => {
  for (const command of [get, put]) {
    const store = new Store({ cpuMs: 10, startsCold: true })
    store.scheduler.at(2_500, () => (store.cpuMs = 0.3))
    const burst = new Client(store).offer(command, 1_200, [0, 2_500], Infinity)
    store.run()
    t.equal(refusalsOf(burst), 0)
  }
})

t.test('commits and another keyspace pass a flood that fills the memory', async t => {
  const floods = { puts: putOf(8_000), prewrites: prewrite({ mutations: [{ key, value: Buffer.alloc(8_000) }] }) }
  for (const [name, command] of Object.entries(floods)) {
    const store = new Store({ cpuMs: 2, memory: 8 << 20 })
    const client = new Client(store)
    client.offer(command, 2_000, [0, 1_500], 1_000)
    const passing = [commit, encoded({ RawGet: { context, key: Buffer.from('r\0\0\x01k') } })].map(other =>
      client.offer(other, 20, [0, 1_500], Infinity),
    )
    store.run()
    for (const calls of passing) t.ok(longestMs(calls) < 50, `${name}: ${longestMs(calls)} ms`)
  }
})

t.test('a flood whose responses are not read is paused', async t => {
  const store = new Store({ cpuMs: 2 })
  const client = new Client(store)
  client.offer(get, 4_000, [0, 8_000], 500)
  store.scheduler.at(3_000, () => (client.isReading = false))
  store.run()
  t.ok(client.sent > 12_000 && client.sent < 17_000, `${client.sent} were read`)
})

t.test('a half-closed stream ends after its held commands and its last refusals', async t => {
  const store = new Store({ cpuMs: 0.5 })
  const client = new Client(store)
  client.offer(get, 8_000, [0, 3_000], 500)
  store.scheduler.at(3_010, () => client.halfClose())
  store.run()
  t.equal(client.unansweredAtEnd, 0)
})
