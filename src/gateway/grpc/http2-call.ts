import { setMaxListeners } from 'node:events'
import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import type { Env, Timer } from '../../common/env.js'
import type { Identity } from '../../common/roles.js'
import { CallError, Status, statusOf } from './call.js'
import type { MessageReceiver, MessageStream } from './call.js'
import { MessageReader, prefixBytes } from './message-reader.js'
import type { RequestBudgets } from './message-reader.js'
import type { ResponseAccount, ResponseClaim } from './response-budget.js'

/** What the calls of one connection share. */
export interface CallConnection {
  readonly env: Env
  readonly remote: string
  readonly identity: Identity | undefined
  readonly requests: RequestBudgets
  readonly responses: ResponseAccount
}

const responseHeaders = { ':status': 200, 'content-type': 'application/grpc+proto' }
const respondOptions = { waitForTrailers: true, sendDate: false }
const okTrailers = { 'grpc-status': Status.OK }
/** Clients limit the size of trailers, commonly to 8 KiB. */
const statusMessageBytesMax = 2_000
const timeoutUnitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 }
/** Longer timers would overflow. */
const timerMsMax = 2 ** 31 - 1
/** A larger message is written after its prefix instead of being copied behind it. */
const copiedBytesMax = 64 << 10

const trailersOf = ({ code, message }: CallError): OutgoingHttpHeaders => ({
  'grpc-status': code, 'grpc-message': encodeURI(Buffer.from(message).toString('utf8', 0, statusMessageBytesMax)).replaceAll('%20', ' '),
})

function timeoutMsOf(header: string | undefined): number {
  const [, count, unit] = header === undefined ? [] : /^(\d{1,8})([HMSmun])$/.exec(header) ?? []
  return unit === undefined ? Infinity : Number(count) * timeoutUnitMs[unit]!
}

/** Sends the status after what has been written, and discards further input: a stream closes only once that is consumed. */
export function endStream(stream: ServerHttp2Stream, status: CallError | OutgoingHttpHeaders): void {
  stream.resume()
  if (stream.destroyed || stream.closed || stream.writableEnded) return
  const trailers = status instanceof CallError ? trailersOf(status) : status
  if (stream.headersSent) stream.once('wantTrailers', () => { stream.sendTrailers(trailers) }).end()
  else stream.respond({ ...responseHeaders, ...trailers }, { endStream: true })
}

/**
 * Like a `data` listener. While the stream flows, chunks skip Readable's bookkeeping and the tick that it schedules for each, which cost
 * as much as a cached get. A paused stream buffers as usual.
 */
function onChunks(stream: ServerHttp2Stream, take: (chunk: Buffer) => void): void {
  const buffer = stream.on('data', take).push.bind(stream)
  stream.push = (chunk: Buffer | null): boolean => {
    if (chunk === null || stream.readableFlowing !== true || stream.readableLength > 0) return buffer(chunk)
    take(chunk)
    return true
  }
}

/** One gRPC call on a stream of node:http2. */
export class Http2Call implements MessageStream {
  readonly deadlineAtMs: number
  isEnded = false
  readonly #connection: CallConnection
  readonly #stream: ServerHttp2Stream
  readonly #headers: IncomingHttpHeaders
  readonly #reader: MessageReader
  readonly #timer: Timer | undefined
  #receiver: MessageReceiver | undefined
  #abort: AbortController | undefined
  #isPaused = false
  #unreadBytes = 0

  constructor(connection: CallConnection, stream: ServerHttp2Stream, headers: IncomingHttpHeaders, messageBytesMax: number) {
    this.#connection = connection
    this.#stream = stream
    this.#headers = headers
    this.#reader = new MessageReader(this, connection.requests, messageBytesMax)
    const timeoutMs = timeoutMsOf(this.metadata('grpc-timeout'))
    this.deadlineAtMs = connection.env.clock.monotonicMs() + timeoutMs
    this.#timer = timeoutMs > timerMsMax ? undefined : connection.env.setTimer(Math.ceil(timeoutMs), () => {
      this.finish(new CallError(Status.DEADLINE_EXCEEDED, `the call's deadline of ${timeoutMs} ms has passed`))
    })
    const end = (): void => { this.#end() }
    // Node reports a reset as `aborted`, and may then end the readable side as if the client had half-closed.
    stream.on('error', end).on('aborted', end).on('close', () => {
      this.#end()
      this.#onRead(this.#unreadBytes)
    })
  }

  get remote(): string { return this.#connection.remote }
  get identity(): Identity | undefined { return this.#connection.identity }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      // Every command of a batch may listen.
      setMaxListeners(Infinity, this.#abort.signal)
      if (this.isEnded) this.#abort.abort()
    }
    return this.#abort.signal
  }

  metadata(name: string): string | undefined { return this.#headers[name]?.toString() }
  claim(): ResponseClaim { return this.#connection.responses.claim() }
  release(): void { this.#reader.release() }
  deliver(message: Buffer): void { this.#receiver?.onMessage(message) }

  receive(receiver: MessageReceiver): void {
    this.#receiver = receiver
    onChunks(this.#stream, chunk => {
      try {
        if (!this.isEnded) this.#reader.push(chunk)
      } catch (error) {
        this.finish(error)
      }
    })
    this.#stream.on('end', () => {
      if (this.isEnded) return
      try {
        if (this.#reader.isInsideMessage) throw new CallError(Status.INVALID_ARGUMENT, 'the request ends in the middle of a message')
        receiver.onEnd()
      } catch (error) {
        this.finish(error)
      }
    })
  }

  setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused || this.isEnded) return
    this.#isPaused = isPaused
    if (isPaused) this.#stream.pause()
    else this.#stream.resume()
  }

  write(message: Uint8Array, onWritten?: () => void): void {
    const stream = this.#stream
    if (this.isEnded || stream.destroyed || stream.closed) return
    const { length } = message
    if (!stream.headersSent) stream.respond(responseHeaders, respondOptions)
    const isCopied = length <= copiedBytesMax
    const framed = Buffer.allocUnsafe(prefixBytes + (isCopied ? length : 0))
    framed[0] = 0
    framed.writeUInt32BE(length, 1)
    if (isCopied) framed.set(message, prefixBytes)
    else stream.write(framed)
    this.#unreadBytes += length
    stream.write(isCopied ? framed : message, () => {
      // What a reset stream has not sent stays in memory until it closes.
      if (!stream.closed && !stream.destroyed) this.#onRead(length)
      onWritten?.()
    })
    this.#connection.responses.onSent(length)
  }

  #onRead(bytes: number): void {
    if (bytes === 0) return
    this.#unreadBytes -= bytes
    this.#connection.responses.onRead(bytes)
  }

  finish(error?: unknown): void {
    endStream(this.#stream, error === undefined ? okTrailers : statusOf(this.#connection.env, this.metadata(':path') ?? '', error))
    this.#end()
  }

  #end(): void {
    if (this.isEnded) return
    this.isEnded = true
    this.#timer?.cancel()
    this.#reader.close()
    this.#stream.resume()
    this.#receiver?.onClose()
    this.#abort?.abort()
  }
}
