import type { Clock } from '../../common/env.js'
import { limits } from '../../common/flow/limits.js'
import type { EncodedHandler, StreamCalls, UnaryCalls } from './call.js'
import { methodsOf } from '../../kvproto/proto-codec.js'
import type { Method } from '../../kvproto/proto-codec.js'
import { serveStream, serveUnary } from './typed-calls.js'
import type { StreamHandler, UnaryHandler } from './typed-calls.js'
import { counting } from './value-count.js'

/** The limits for a unary method whose request may exceed 16 MiB. */
export interface LargeRequest {
  /** The name of the message, with its package. */
  readonly type: string
  readonly bytesMax: number
}

/** The handlers of a gRPC server by path. It knows nothing of HTTP/2, so the simulator can serve it too. */
export class MethodTable {
  readonly #clock: Clock
  readonly #services = new Set<string>()
  readonly #handlers = new Map<string, EncodedHandler>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  hasService(name: string): boolean {
    return this.#services.has(name)
  }

  handlerOf(path: string): EncodedHandler | undefined {
    return this.#handlers.get(path)
  }

  /** Registers the handlers of a service. @param name  the service's name, including its package */
  add<Service>(
    name: string,
    calls: UnaryCalls<Service>,
    streams: StreamCalls<Service>,
    large: Record<string, LargeRequest> = {},
  ): void {
    this.#services.add(name)
    const handlers: Readonly<Record<string, unknown>> = { ...calls, ...streams }
    for (const method of methodsOf(name)) {
      const handler = handlers[method.name]
      if (handler !== undefined) this.#handlers.set(method.path, this.#encoded(method, handler, large[method.name]))
    }
  }

  #encoded(method: Method, handler: unknown, large: LargeRequest | undefined): EncodedHandler {
    if (typeof handler !== 'function') return handler as EncodedHandler
    if (method.kind !== 'unary')
      return {
        serve: call => {
          serveStream(method, handler as StreamHandler, call)
        },
      }
    const unary =
      large === undefined
        ? method
        : { ...method, request: { ...method.request, ...counting(large.type, method.request) } }
    return {
      messageBytesMax: large?.bytesMax ?? limits.frameBytesMax,
      serve: call => {
        serveUnary(this.#clock, unary, handler as UnaryHandler, call)
      },
    }
  }
}
