/** Runs the typed handlers of call.ts on streams of encoded messages. */
import type { Clock } from '../../common/env.js'
import {
  CallError,
  decoded,
  messageOverheadBytes,
  Status,
  type BidiStream,
  type Caller,
  type MessageReceiver,
  type MessageStream,
} from './call.js'
import type { Method, Sent } from '../../kvproto/proto-codec.js'
import { encodeParts, partsOf } from './response-parts.js'

export type UnaryHandler = (request: unknown, caller: Caller) => Promise<Sent<unknown>>
export type StreamHandler = (...args: unknown[]) => Promise<unknown> | undefined

/** `send` waits while a stream has this much unwritten. */
const queuedBytesMax = 64 << 10

const noRequest = (): CallError =>
  new CallError(Status.INVALID_ARGUMENT, 'the call has no request message: send exactly one')

/** A shorter message is covered by the memory that is counted for its call, and a longer one by the request budget. */
const shortBytesMax = 1 << 10
const frameBytesMax = 16 << 10

/** A message that arrived in one piece is a view, and would keep all input of its event-loop iteration alive. */
function detached(message: Buffer): Buffer {
  if (message.length === message.buffer.byteLength || message.length > frameBytesMax) return message
  const copy = Buffer.allocUnsafeSlow(message.length)
  copy.set(message)
  return copy
}

/** Runs `serve` once the only request of the call is complete. */
function onRequest(call: MessageStream, serve: (message: Buffer) => Promise<void>, onClose = (): void => {}): void {
  let request: Buffer | undefined
  call.receive({
    needsEnd: true,
    onMessage: message => {
      if (request !== undefined)
        throw new CallError(Status.INVALID_ARGUMENT, 'the call has several request messages: send exactly one')
      request = detached(message)
      if (message.length > shortBytesMax && message.length <= frameBytesMax) call.retain(message.length)
    },
    onEnd: () => {
      if (request === undefined) throw noRequest()
      finishAfter(call, serve(request))
    },
    onClose: () => {
      request = undefined
      onClose()
    },
  })
}

function finishAfter(call: MessageStream, handled: Promise<unknown>): void {
  handled.then(
    () => {
      call.finish()
    },
    (error: unknown) => {
      call.finish(error ?? new Error('a handler failed without a reason'))
    },
  )
}

export function serveUnary(
  clock: Clock,
  { request, response }: Method,
  handler: UnaryHandler,
  call: MessageStream,
): void {
  onRequest(call, async message => {
    call.retain(0)
    const claim = call.claim()
    let encoded: Buffer | Buffer[]
    try {
      const caller = { remote: call.remote, arrivedAtMs: clock.monotonicMs(), bytes: message.length, claim, call }
      const value = await handler(decoded(request, message), caller)
      const parts = partsOf(value)
      encoded =
        parts === undefined ? response.encode(value) : await encodeParts(parts, part => response.encode(part), call)
    } finally {
      claim.end()
    }
    if (!Array.isArray(encoded)) return call.write(encoded)
    if (encoded.length <= 1 || call.writeParts === undefined) return call.write(Buffer.concat(encoded))
    await new Promise<void>(resolve => call.writeParts!(encoded, resolve))
  })
}

export function serveStream(method: Method, handler: StreamHandler, call: MessageStream): void {
  const stream = new TypedStream(method, call)
  if (method.kind === 'serverStream') {
    return onRequest(
      call,
      async message => {
        const request = decoded(method.request, message)
        await handler(request, stream)
      },
      () => {
        stream.onClose()
      },
    )
  }
  call.receive(stream)
  const handled = handler(stream)
  if (handled === undefined) return
  finishAfter(
    call,
    handled.then(response => {
      if (method.kind === 'clientStream') call.write(method.response.encode(response as Sent<unknown>))
    }),
  )
}

class TypedStream implements BidiStream<unknown, unknown>, MessageReceiver {
  readonly #method: Method
  readonly #received: Buffer[] = []
  /** The bytes received since `#received` was last empty. */
  #receivedBytes = 0
  #isHalfClosed = false
  #wakeReader: (() => void) | undefined
  #queuedBytes = 0
  readonly #blockedSenders: (() => void)[] = []

  constructor(
    method: Method,
    readonly call: MessageStream,
  ) {
    this.#method = method
  }

  onMessage(message: Buffer): void {
    this.#received.push(detached(message))
    this.#receivedBytes += messageOverheadBytes + (message.length > frameBytesMax ? 0 : message.length)
    if (this.#received.length > 1) this.call.setPaused(true)
    if (this.#receivedBytes > shortBytesMax) this.call.retain(this.#receivedBytes)
    this.#wakeReader?.()
  }

  onEnd(): void {
    this.#isHalfClosed = true
    this.#wakeReader?.()
  }

  onClose(): void {
    this.#received.length = 0
    this.#wakeReader?.()
    this.#wakeSenders()
  }

  async *[Symbol.asyncIterator](): AsyncIterator<unknown> {
    for (;;) {
      if (this.call.isEnded) throw new CallError(Status.CANCELLED, 'the call has ended')
      const message = this.#received.shift()
      if (message !== undefined) yield decoded(this.#method.request, message)
      else if (this.#isHalfClosed) return
      else {
        this.call.release()
        this.call.retain((this.#receivedBytes = 0))
        this.call.setPaused(false)
        await new Promise<void>(resolve => {
          this.#wakeReader = resolve
        })
      }
    }
  }

  send(response: Sent<unknown>): Promise<void> {
    if (this.call.isEnded) return Promise.resolve()
    const message = this.#method.response.encode(response)
    // An empty message takes memory too.
    const bytes = message.length + 64
    this.#queuedBytes += bytes
    this.call.write(message, () => {
      this.#queuedBytes -= bytes
      if (this.#queuedBytes < queuedBytesMax) this.#wakeSenders()
    })
    if (this.#queuedBytes < queuedBytesMax || this.call.isEnded) return Promise.resolve()
    return new Promise(resolve => {
      this.#blockedSenders.push(resolve)
    })
  }

  finish(error?: unknown): void {
    this.call.finish(error)
  }

  #wakeSenders(): void {
    for (const wake of this.#blockedSenders.splice(0)) wake()
  }
}
