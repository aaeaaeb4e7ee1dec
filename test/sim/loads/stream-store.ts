/** The real BatchCommands service and admission, with handlers that only take time. Its client queues and backs off as client-go does. */
import { storeId } from '../../../src/common/ids.js'
import { ok } from '../../../src/common/result.js'
import type { EncodedHandler, MessageReceiver, MessageStream } from '../../../src/gateway/grpc/call.js'
import type { MethodTable } from '../../../src/gateway/grpc/method-table.js'
import { ExpiredDeadlines } from '../../../src/gateway/kv/expired-deadlines.js'
import { FastReader } from '../../../src/gateway/kv/fast-reader.js'
import { StoreCalls } from '../../../src/gateway/kv/store-calls.js'
import { addTikvService } from '../../../src/gateway/kv/tikv-service.js'
import { codecOf } from '../../../src/kvproto/proto-codec.js'
import { RequestAdmission } from '../../../src/server/requests/request-admission.js'
import type { RpcHandler } from '../../../src/transport/api.js'
import type { RpcName } from '../../../src/wire/messages.js'
import { Machine } from './machine.js'

const requests = codecOf<object>('tikvpb.BatchCommandsRequest')
/** Each command as client-go repeats it. */
const retries = new Map<Buffer, Buffer>()

export function encoded(command: Record<string, { context: object; [field: string]: unknown }>): Buffer {
  const [name, fields] = Object.entries(command)[0]!
  const first = requests.encode({ requests: [command] })
  const retry = { [name]: { ...fields, context: { ...fields.context, isRetryRequest: true } } }
  retries.set(first, requests.encode({ requests: [retry] }))
  return first
}

/** client-go marks a call as a retry also when it has only been to the followers. */
export function redirected(command: Buffer): Buffer {
  const retry = retries.get(command)!
  retries.set(retry, retry)
  return retry
}

export const context = { regionId: 7n, regionEpoch: { version: 3n }, peer: { id: 8n, storeId: 1n }, apiVersion: 2 }
const rawKey = Buffer.from('r\0\0\0k')
export const key = Buffer.from('x\0\0\0k')
export const get = encoded({ RawGet: { context, key: rawKey } })
export const put = encoded({ RawPut: { context, key: rawKey, value: key } })
export const putOf = (bytes: number): Buffer =>
  encoded({ RawPut: { context, key: rawKey, value: Buffer.alloc(bytes) } })
export const commit = encoded({ Commit: { context, keys: [key], startVersion: 5n, commitVersion: 6n } })
export const prewrite = (fields: object): Buffer =>
  encoded({ Prewrite: { context, mutations: [{ key }], primaryLock: key, startVersion: 9_000n << 18n, ...fields } })

export interface Call {
  readonly command: Buffer
  readonly startMs: number
  readonly limitMs: number
  readonly done: (() => void) | undefined
  endMs: number
  refusals: number
}

/** A request takes `cpuMs` of the event loop. A put then takes `pipelineMs`, one at a time, and `replicationMs`. */
export class Store extends Machine {
  readonly admission: RequestAdmission
  readonly deadlines = new ExpiredDeadlines(this.env.clock)
  service!: EncodedHandler
  cpuMs: number
  replicationMs: number

  constructor({ cpuMs = 0.2, pipelineMs = 0, replicationMs = 0, memory = 256 << 20, startsCold = false } = {}) {
    super('flood', 'store')
    this.admission = new RequestAdmission(this.env, {
      control: () => ({ isEnforced: true, background: [] }),
      startsCold,
    })
    const { env, admission, scheduler } = this
    this.cpuMs = cpuMs
    this.replicationMs = replicationMs
    const result = ok({
      errors: [],
      rows: { length: 0, bytes: Buffer.of() },
      keysRead: 1,
      minCommitTs: 0n,
      onePcCommitTs: 0n,
    }) as never
    let freeAtMs = 0
    const handlerOf = (name: RpcName): RpcHandler<RpcName> =>
      admission.admitted(name, (_request, respond) => {
        this.node.charge(this.cpuMs)
        if (name !== 'RawPut') return respond(result)
        freeAtMs = Math.max(freeAtMs, scheduler.now) + pipelineMs
        env.setTimer(freeAtMs - scheduler.now + this.replicationMs, () => respond(result))
      })
    const names = ['RawGet', 'RawPut', 'KvGet', 'KvPrewrite', 'KvCommit'] as const
    const handlers = Object.fromEntries(names.map(name => [name, handlerOf(name)]))
    const options = {
      env,
      admission,
      deadlines: this.deadlines,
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
}

/** One stream. While the store does not read it, its calls wait in order, and those that are too late are dropped. */
export class Client {
  readonly #store: Store
  readonly #calls: Call[] = []
  #sent = 0
  #receiver!: MessageReceiver
  #isSendDue = false
  #isPaused = false
  isReading = true
  /** The CPU time in which the store reads a command. */
  readMs = 0
  /** The commands that fit the socket's buffer, which the store reads once in an iteration. */
  iterationCommandsMax = Infinity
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
      const endAt = this.#sent + this.iterationCommandsMax
      while (!this.#isPaused && this.#sent < Math.min(endAt, this.#calls.length)) this.#sendMessage()
      this.#isSendDue = false
      this.#sendSoon()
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
    if (this.readMs > 0) this.#store.node.charge(this.readMs * commands.length)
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
