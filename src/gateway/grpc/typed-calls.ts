/** Runs the typed handlers of call.ts on streams of encoded messages. */
import type { Clock } from '../../common/env.js'
import { CallError, decoded, Status } from './call.js'
import type { BidiStream, Caller, MessageReceiver, MessageStream } from './call.js'
import type { Method, Sent } from './proto-codec.js'

export type UnaryHandler = (request: unknown, caller: Caller) => Promise<Sent<unknown>>
export type StreamHandler = (...args: unknown[]) => Promise<unknown> | undefined

/** `send` waits while a stream has this much unwritten. */
const queuedBytesMax = 64 << 10

const noRequest = (): CallError => new CallError(Status.INVALID_ARGUMENT, 'the call has no request message: send exactly one')

/** Runs `serve` once the only request of the call is complete. */
function onRequest(call: MessageStream, serve: (message: Buffer) => Promise<void>, onClose = (): void => {}): void {
  let request: Buffer | undefined
  call.receive({
    onMessage: message => {
      if (request !== undefined) throw new CallError(Status.INVALID_ARGUMENT, 'the call has several request messages: send exactly one')
      request = message
    },
    onEnd: () => {
      if (request === undefined) throw noRequest()
      finishAfter(call, serve(request))
    },
    onClose,
  })
}

function finishAfter(call: MessageStream, handled: Promise<unknown>): void {
  handled.then(() => { call.finish() }, (error: unknown) => { call.finish(error ?? new Error('a handler failed without a reason')) })
}

export function serveUnary(clock: Clock, { request, response }: Method, handler: UnaryHandler, call: MessageStream): void {
  onRequest(call, async message => {
    const claim = call.claim()
    let encoded: Buffer
    try {
      const caller = { remote: call.remote, arrivedAtMs: clock.monotonicMs(), bytes: message.length, claim, call }
      encoded = response.encode(await handler(decoded(request, message), caller))
    } finally {
      claim.end()
    }
    call.write(encoded)
  })
}

export function serveStream(method: Method, handler: StreamHandler, call: MessageStream): void {
  const stream = new TypedStream(method, call)
  if (method.kind === 'serverStream') {
    return onRequest(call, async message => {
      const request = decoded(method.request, message)
      await handler(request, stream)
    }, () => { stream.onClose() })
  }
  call.receive(stream)
  const handled = handler(stream)
  if (handled === undefined) return
  finishAfter(call, handled.then(response => {
    if (method.kind === 'clientStream') call.write(method.response.encode(response as Sent<unknown>))
  }))
}

class TypedStream implements BidiStream<unknown, unknown>, MessageReceiver {
  readonly #method: Method
  readonly #received: Buffer[] = []
  #isHalfClosed = false
  #wakeReader: (() => void) | undefined
  #queuedBytes = 0
  readonly #blockedSenders: (() => void)[] = []

  constructor(method: Method, readonly call: MessageStream) { this.#method = method }

  onMessage(message: Buffer): void {
    this.#received.push(message)
    if (this.#received.length > 1) this.call.setPaused(true)
    this.#wakeReader?.()
  }

  onEnd(): void {
    this.#isHalfClosed = true
    this.#wakeReader?.()
  }

  onClose(): void {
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
        this.call.setPaused(false)
        await new Promise<void>(resolve => { this.#wakeReader = resolve })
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
    return new Promise(resolve => { this.#blockedSenders.push(resolve) })
  }

  finish(error?: unknown): void { this.call.finish(error) }

  #wakeSenders(): void { for (const wake of this.#blockedSenders.splice(0)) wake() }
}
