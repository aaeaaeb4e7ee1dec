import { setMaxListeners } from 'node:events'
import type { Env, Timer } from '../../common/env.js'
import { keptRateUntil, msAtMinimumRate } from '../../common/flow/minimum-rate.js'
import type { Identity } from '../../common/roles.js'
import { CallError, Status, statusOf, type MessageReceiver, type MessageStream } from './call.js'
import { afterDelivery } from './http2-connection.js'
import { packFields, WriteFlag, type Fields, type Http2Stream, type StreamListener } from './http2-stream.js'
import { MessageReader, type RequestBudgets } from './message-reader.js'
import type { ResponseAccount, ResponseClaim } from './response-budget.js'

/** What the calls of one connection share. */
export interface CallConnection {
  readonly env: Env
  readonly remote: string
  readonly identity: Identity | undefined
  readonly requests: RequestBudgets
  readonly responses: ResponseAccount
}

const responseHeaders = packFields({ ':status': 200, 'content-type': 'application/grpc+proto' })
const okTrailers = packFields({ 'grpc-status': Status.OK })
/** Clients limit the size of trailers, commonly to 8 KiB. */
const statusMessageBytesMax = 2_000
const timeoutUnitMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 }
/** The longest delay that a timer accepts. Longer ones would overflow. */
const timerMsMax = 2 ** 31 - 1

const trailersOf = ({ code, message }: CallError): string =>
  packFields({
    'grpc-status': code,
    'grpc-message': encodeURI(Buffer.from(message).toString('utf8', 0, statusMessageBytesMax)).replaceAll('%20', ' '),
    // This status also refuses a compression, and gRPC then requires the list of those that the server accepts.
    ...(code === Status.UNIMPLEMENTED && { 'grpc-accept-encoding': 'identity,deflate,gzip' }),
  })

function timeoutMsOf(header: string | undefined): number {
  const [, count, unit] = header === undefined ? [] : (/^(\d{1,8})([HMSmun])$/.exec(header) ?? [])
  return unit === undefined ? Infinity : Number(count) * timeoutUnitMs[unit]!
}

/** Sends the status after what has been written. @param status  an error, or packed trailers */
export function endStream(stream: Http2Stream, status: CallError | string): void {
  const trailers = status instanceof CallError ? trailersOf(status) : status
  if (stream.hasResponded) stream.end(trailers)
  else stream.respond(responseHeaders + trailers, true)
}

/** One gRPC call on an HTTP/2 stream. */
export class Http2Call implements MessageStream, StreamListener {
  readonly deadlineAtMs: number
  isEnded = false
  readonly #connection: CallConnection
  readonly #stream: Http2Stream
  readonly #headers: Fields
  readonly #reader: MessageReader
  readonly #timer: Timer | undefined
  /** Messages that have not left, oldest first. */
  readonly #queued: { readonly bytes: number; onWritten: (() => void) | undefined }[] = []
  /** What is left of the message that `writeParts` has begun, the last part first. */
  #parts: Uint8Array[] = []
  #receiver: MessageReceiver | undefined
  #abort: AbortController | undefined
  #isHalfClosed = false
  /** When the client last read a queued message, or had none to read. */
  #readAtMs = 0
  /** The time up to which the client has sent its incomplete message at the minimum rate. */
  #sentAtMs = 0
  #isPaused = false
  #isInputHeld = false

  constructor(connection: CallConnection, stream: Http2Stream, headers: Fields, messageBytesMax: number) {
    this.#connection = connection
    this.#stream = stream
    this.#headers = headers
    this.#reader = new MessageReader(this, connection.requests, messageBytesMax)
    const timeoutMs = timeoutMsOf(this.metadata('grpc-timeout'))
    this.deadlineAtMs = connection.env.clock.monotonicMs() + timeoutMs
    this.#timer =
      timeoutMs > timerMsMax
        ? undefined
        : connection.env.setTimer(Math.ceil(timeoutMs), () => {
            this.finish(new CallError(Status.DEADLINE_EXCEEDED, `the call's deadline of ${timeoutMs} ms has passed`))
          })
    stream.listener = this
  }

  get remote(): string {
    return this.#connection.remote
  }
  get identity(): Identity | undefined {
    return this.#connection.identity
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      // Lift Node's listener limit, because every command of a batch may listen to this signal.
      setMaxListeners(Infinity, this.#abort.signal)
      if (this.isEnded) this.#abort.abort()
    }
    return this.#abort.signal
  }

  metadata(name: string): string | undefined {
    return this.#headers.get(name)
  }
  claim(): ResponseClaim {
    return this.#connection.responses.claim()
  }
  release(): void {
    this.#reader.release()
  }
  retain(bytes: number): void {
    this.#stream.retain(bytes)
  }
  deliver(message: Buffer): void {
    this.#receiver?.onMessage(message)
  }
  deliverIn(chunk: Buffer, start: number, end: number): void {
    if (this.#receiver?.onMessageIn === undefined) this.deliver(chunk.subarray(start, end))
    else this.#receiver.onMessageIn(chunk, start, end)
  }
  receive(receiver: MessageReceiver): void {
    this.#receiver = receiver
  }
  setPaused(isPaused: boolean): void {
    this.#stream.setPaused((this.#isPaused = isPaused) || this.#isInputHeld)
  }
  holdInput(isHeld: boolean): void {
    this.#stream.setPaused((this.#isInputHeld = isHeld) || this.#isPaused)
  }
  defer(run: () => void): void {
    if (!afterDelivery(run)) this.#connection.env.defer(run)
  }

  isStalledSince(sinceMs: number): boolean {
    const isIncomplete = this.#reader.isInsideMessage
      ? this.#sentAtMs <= sinceMs
      : this.#receiver?.needsEnd === true && !this.#isHalfClosed
    const [oldest] = this.#queued
    if (isIncomplete || oldest === undefined) return isIncomplete
    // Allow time for the whole message if the connection is moving, because only the connection shows progress within a message.
    return (
      this.#readAtMs + (this.#connection.responses.movedAtMs > sinceMs ? msAtMinimumRate(oldest.bytes) : 0) <= sinceMs
    )
  }

  onData(chunk: Buffer): void {
    try {
      const wasInside = this.#reader.isInsideMessage
      this.#reader.push(chunk)
      if (!this.#reader.isInsideMessage) return
      const nowMs = this.#connection.env.clock.monotonicMs()
      this.#sentAtMs = wasInside ? keptRateUntil(this.#sentAtMs, chunk.length, nowMs) : nowMs
    } catch (error) {
      this.finish(error)
    }
  }

  onEnd(): void {
    this.#isHalfClosed = true
    try {
      if (this.#reader.isInsideMessage)
        throw new CallError(Status.INVALID_ARGUMENT, 'the request ends in the middle of a message')
      this.#receiver?.onEnd()
    } catch (error) {
      this.finish(error)
    }
  }

  onWritten(): void {
    const part = this.#parts.pop()
    if (part !== undefined && this.#stream.write(part, 0)) return
    const { bytes, onWritten } = this.#queued.shift()!
    if (this.#queued.length > 0) this.#readAtMs = this.#connection.env.clock.monotonicMs()
    this.#connection.responses.onRead(bytes)
    onWritten?.()
  }

  onClose(): void {
    this.#end()
    for (const { bytes } of this.#queued.splice(0)) this.#connection.responses.onRead(bytes)
  }

  write(message: Uint8Array, onWritten?: () => void): void {
    this.#write(message, WriteFlag.message, onWritten)
  }

  writeParts(parts: readonly Uint8Array[], onWritten: () => void): void {
    const bytes = parts.reduce((sum, { length }) => sum + length, 0)
    const prefix = Buffer.alloc(5)
    prefix.writeUInt32BE(bytes, 1)
    if (!this.isEnded) this.#parts = parts.toReversed()
    this.#write(prefix, 0, onWritten, bytes)
  }

  writeNow(message: Uint8Array, onWritten: () => void): boolean {
    return !this.#write(message, WriteFlag.message | WriteFlag.now, onWritten)
  }

  /** @param bytes  the size of the whole message @returns whether the message is queued */
  #write(message: Uint8Array, flags: number, onWritten: (() => void) | undefined, bytes = message.length): boolean {
    this.#stream.respond(responseHeaders)
    if (!this.#stream.write(message, flags)) return false
    if (this.#queued.length === 0) this.#readAtMs = this.#connection.env.clock.monotonicMs()
    this.#queued.push({ bytes, onWritten })
    this.#connection.responses.onSent(bytes)
    return true
  }

  finish(error?: unknown): void {
    endStream(
      this.#stream,
      error === undefined ? okTrailers : statusOf(this.#connection.env, this.metadata(':path') ?? '', error),
    )
    this.#end()
  }

  #end(): void {
    if (this.isEnded) return
    this.isEnded = true
    this.#timer?.cancel()
    this.#reader.close()
    this.#receiver?.onClose()
    // Drop the receiver: the stream stays open until the client has read the response, and must not keep the receiver's messages alive.
    this.#receiver = undefined
    this.#parts = []
    for (const queued of this.#queued) queued.onWritten = undefined
    this.#abort?.abort()
  }
}
