import type { Clock } from '../../common/env.js'
import type { Services } from '../../kvproto/generated/services.js'
import { requestBytesMaxOf } from '../kv/large-requests.js'
import { methodAt } from '../methods.js'
import { methodFor } from '../tenant-rules.js'
import type { EncodedHandler, StreamCalls, UnaryCalls } from './call.js'
import { methodsOf, type Method } from '../../kvproto/proto-codec.js'
import { serveStream, serveUnary, type StreamHandler, type UnaryHandler } from './typed-calls.js'
import { counting } from './value-count.js'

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
  add<Service>(name: keyof Services, calls: UnaryCalls<Service>, streams: StreamCalls<Service>): void {
    this.#services.add(name)
    const handlers: Readonly<Record<string, unknown>> = { ...calls, ...streams }
    for (const method of methodsOf(name)) {
      const handler = handlers[method.name]
      if (handler !== undefined) this.#handlers.set(method.path, this.#encoded(method, handler))
    }
  }

  #encoded(method: Method, handler: unknown): EncodedHandler {
    if (typeof handler !== 'function') return handler as EncodedHandler
    if (method.kind !== 'unary')
      return {
        serve: call => {
          serveStream(methodFor(call.identity, method), handler as StreamHandler, call)
        },
      }
    const row = methodAt(method.path)
    const unary =
      row?.isLarge === true
        ? { ...method, request: { ...method.request, ...counting(method.requestType, method.request) } }
        : method
    return {
      messageBytesMax: requestBytesMaxOf(row),
      serve: call => {
        serveUnary(this.#clock, methodFor(call.identity, unary), handler as UnaryHandler, call)
      },
    }
  }
}
