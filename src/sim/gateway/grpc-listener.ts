/** Serves the gateway's gRPC handlers on the simulated network. */
import { utf8 } from '../../common/encoding/bytes.js'
import type { Connection, Timer } from '../../common/env.js'
import { CallError, Status, statusOf, type MessageReceiver, type MessageStream } from '../../gateway/grpc/call.js'
import type { MethodTable } from '../../gateway/grpc/method-table.js'
import type { ResponseAccount, ResponseBudget, ResponseClaim } from '../../gateway/grpc/response-budget.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import { decodeFrame, encodeFrame, type Frame } from './frames.js'

/** The share of responses for which the socket is full, and how long it then stays so. */
const backpressureChance = 0.1
const backpressureMeanMs = 2

interface Accepted {
  readonly env: SimEnv
  readonly random: SimRandom
  readonly connection: Connection
  readonly responses: ResponseAccount
  readonly calls: Map<number, ServerCall>
  readonly stallMs: () => number | undefined
}

/** @param stallMs  how long the client leaves a response unread, if that is longer than usual */
export async function listenGrpc(
  env: SimEnv,
  address: string,
  methods: MethodTable,
  budget: ResponseBudget,
  stallMs = (): number | undefined => undefined,
): Promise<void> {
  const random = env.random.fork(address)
  await env.network.listen(address, connection => {
    const responses = budget.open(connection, () => {
      connection.close('the client does not read its responses')
    })
    const calls = new Map<number, ServerCall>()
    const accepted = { env, random, connection, responses, calls, stallMs }
    return {
      onMessage: borrowed => {
        const { kind, callId, number, bytes } = decodeFrame(borrowed)
        if (kind !== 'open') return calls.get(callId)?.deliver(kind === 'message' ? bytes : undefined)
        const [path, ...metadata] = bytes.toString().split('\n')
        methods.handlerOf(path!)!.serve(new ServerCall(accepted, callId, number, metadata))
      },
      onClose: () => {
        for (const call of calls.values()) call.end()
        responses.close()
      },
    }
  })
}

/** One call as its handler sees it. Flow control of requests, and their memory budget, belong to HTTP/2 and are left out. */
class ServerCall implements MessageStream {
  readonly remote: string
  readonly identity = undefined
  readonly deadlineAtMs: number
  isEnded = false
  readonly #accepted: Accepted
  readonly #callId: number
  readonly #metadata: readonly string[]
  readonly #timer: Timer | undefined
  #abort: AbortController | undefined
  #receiver: MessageReceiver | undefined

  constructor(accepted: Accepted, callId: number, timeoutMs: number, metadata: readonly string[]) {
    this.#metadata = metadata
    const { env, connection, calls } = (this.#accepted = accepted)
    this.#callId = callId
    this.remote = connection.remote
    this.deadlineAtMs = timeoutMs === 0 ? Infinity : env.clock.monotonicMs() + timeoutMs
    calls.set(callId, this)
    if (timeoutMs === 0) return
    this.#timer = env.setTimer(timeoutMs, () => {
      this.finish(new CallError(Status.DEADLINE_EXCEEDED, 'the deadline has passed'))
    })
  }

  get signal(): AbortSignal {
    return this.isEnded ? AbortSignal.abort() : (this.#abort ??= new AbortController()).signal
  }

  metadata(name: string): string | undefined {
    return this.#metadata.find(line => line.startsWith(`${name}=`))?.substring(name.length + 1)
  }
  setPaused(): void {}
  release(): void {}
  retain(): void {}

  receive(receiver: MessageReceiver): void {
    this.#receiver = receiver
  }

  /** @param message  undefined: the client has half-closed */
  deliver(message: Buffer | undefined): void {
    try {
      if (message === undefined) this.#receiver!.onEnd()
      else this.#receiver!.onMessage(message)
    } catch (error) {
      this.finish(error)
    }
  }

  claim(): ResponseClaim {
    return this.#accepted.responses.claim()
  }

  write(message: Uint8Array, onWritten: () => void = () => {}): void {
    if (this.writeNow(message, onWritten)) this.defer(onWritten)
  }

  writeNow(message: Uint8Array, onWritten: () => void): boolean {
    if (this.isEnded) return false
    const { env, random, responses } = this.#accepted
    this.#send({ kind: 'message', bytes: message })
    const stallMs = this.#accepted.stallMs()
    if (stallMs === undefined && !random.chance(backpressureChance)) return true
    responses.onSent(message.length)
    env.setTimer(stallMs ?? random.exponential(backpressureMeanMs), () => {
      responses.onRead(message.length)
      if (!this.isEnded) onWritten()
    })
    return false
  }

  defer(run: () => void): void {
    this.#accepted.env.defer(run)
  }

  finish(error?: unknown): void {
    const status = error === undefined ? undefined : statusOf(this.#accepted.env, 'a simulated call', error)
    if (this.isEnded) return
    this.#send({ kind: 'status', number: status?.code ?? Status.OK, bytes: utf8(status?.message ?? '') })
    this.end()
  }

  end(): void {
    this.isEnded = true
    this.#accepted.calls.delete(this.#callId)
    this.#timer?.cancel()
    this.#abort?.abort()
    this.#receiver?.onClose()
  }

  #send(frame: Omit<Frame, 'callId'>): void {
    this.#accepted.connection.send(encodeFrame({ ...frame, callId: this.#callId }))
  }
}
