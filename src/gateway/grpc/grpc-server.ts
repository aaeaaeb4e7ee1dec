import { createServer } from 'node:http2'
import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import type { Env } from '../../common/env.js'
import { limits } from '../../common/limits.js'
import { identityOf } from '../../common/roles.js'
import { ServingStatus } from '../generated/grpc.js'
import type { HealthService } from '../generated/grpc.js'
import { CallError, Status } from './call.js'
import type { EncodedHandler, StreamCalls, UnaryCalls } from './call.js'
import { callerOf, forwardedHostHeader, Forwarder } from './forwarder.js'
import type { ForwarderTls } from './forwarder.js'
import { endStream, Http2Call } from './http2-call.js'
import type { CallConnection } from './http2-call.js'
import { disconnect, keepAlive } from './keep-alive.js'
import type { RequestBudgets } from './message-reader.js'
import { methodsOf } from './proto-codec.js'
import type { Method } from './proto-codec.js'
import { RequestBudget } from './request-budget.js'
import { ResponseBudget } from './response-budget.js'
import { serveStream, serveUnary } from './typed-calls.js'
import type { StreamHandler, UnaryHandler } from './typed-calls.js'

export { CallError, Status } from './call.js'
export type { Caller, StreamCalls, UnaryCalls } from './call.js'

const windowBytes = 1 << 20
/** Per connection, as in TiKV. */
const streamsMax = 1_024

export interface GrpcServerOptions {
  readonly responses?: ResponseBudget
  readonly requestBytesMax?: number
  /** For messages above 16 MiB. */
  readonly oversizedBytesMax?: number
  readonly keepAliveMs?: number
  /** The addresses to which calls may be forwarded. Absent: the forwarding header is ignored. */
  readonly forwardTo?: (() => Promise<readonly string[]>) | undefined
  /** For forwarded calls. Absent: plaintext. */
  readonly tls?: ForwarderTls | undefined
}

/** A gRPC server on node:http2. It does not listen: its owner passes it connections, in clear text or after a TLS handshake. */
export class GrpcServer {
  readonly responses: ResponseBudget
  readonly requests: RequestBudgets
  readonly #env: Env
  readonly #keepAliveMs: number
  readonly #forwarder: Forwarder | undefined
  // The budgets limit memory. Node's own limit would reset streams while a large response is queued.
  readonly #http2 = createServer({
    maxSessionMemory: Number.MAX_SAFE_INTEGER, settings: { initialWindowSize: windowBytes, maxConcurrentStreams: streamsMax },
  })
  readonly #sessions = new Set<ServerHttp2Session>()
  readonly #services = new Set([''])
  readonly #handlers = new Map<string, EncodedHandler>()
  #isClosed = false

  constructor(env: Env, options: GrpcServerOptions = {}) {
    const { responses = new ResponseBudget(env), requestBytesMax = 512 << 20, oversizedBytesMax = 0 } = options
    this.#env = env
    this.#keepAliveMs = options.keepAliveMs ?? 10_000
    this.#forwarder = options.forwardTo && new Forwarder(env, options.forwardTo, this.#keepAliveMs, options.tls)
    this.responses = responses
    this.requests = { usual: new RequestBudget(env.clock, requestBytesMax), oversized: new RequestBudget(env.clock, oversizedBytesMax) }
    this.add<HealthService>('grpc.health.v1.Health', {
      Check: ({ service }) => this.#services.has(service) ? Promise.resolve({ status: ServingStatus.SERVING })
        : Promise.reject(new CallError(Status.NOT_FOUND, `unknown service "${service}": leave it empty to check the server`)),
    }, {})
  }

  /** @param name  with its package */
  add<Service>(name: string, calls: UnaryCalls<Service>, streams: StreamCalls<Service>): void {
    this.#services.add(name)
    const handlers: Readonly<Record<string, unknown>> = { ...calls, ...streams }
    for (const method of methodsOf(name)) {
      const handler = handlers[method.name]
      if (handler !== undefined) this.#handlers.set(method.path, this.#encoded(method, handler))
    }
  }

  #encoded(method: Method, handler: unknown): EncodedHandler {
    if (typeof handler !== 'function') return handler as EncodedHandler
    if (method.kind === 'unary') return { serve: call => { serveUnary(this.#env.clock, method, handler as UnaryHandler, call) } }
    return { serve: call => { serveStream(method, handler as StreamHandler, call) } }
  }

  /** @param socket  whose next bytes are the HTTP/2 preface */
  accept(socket: Socket): void {
    if (this.#isClosed || socket.destroyed) return void socket.destroy()
    // The preface decides. A client that also offers HTTP/1.1 has negotiated that, and node:http2 would refuse it.
    if ('alpnProtocol' in socket) socket.alpnProtocol = 'h2'
    this.#http2.once('session', session => { this.#open(session, socket) }).emit('connection', socket)
  }

  #open(session: ServerHttp2Session, socket: Socket): void {
    const remote = `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`
    const responses = this.responses.open(remote, () => { disconnect(session, socket) })
    const connection = { env: this.#env, remote, identity: identityOf(socket), requests: this.requests, responses }
    keepAlive(session, socket, this.#keepAliveMs, () => { this.#env.log('info', 'gateway.ping-timeout', { remote }) })
    this.#sessions.add(session)
    session.on('stream', (stream, headers) => { this.#serve(connection, stream, headers) })
    session.once('connect', () => { if (!session.destroyed) session.setLocalWindowSize(windowBytes) })
    session.once('close', () => {
      responses.close()
      this.#sessions.delete(session)
    })
  }

  #serve(connection: CallConnection, stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    if (stream.destroyed || stream.closed) return void stream.on('error', () => {}).resume()
    if (headers['content-type']?.startsWith('application/grpc') !== true) {
      return stream.on('error', () => {}).respond({ ':status': 415 }, { endStream: true })
    }
    const path = headers[':path'] ?? ''
    const handler = this.#handlers.get(path)
    const forwarder = (headers[forwardedHostHeader] ?? '') === '' ? undefined : this.#forwarder
    const identity = connection.identity && callerOf(connection.identity, headers)
    // Clients probe for newer methods, and fall back only on UNIMPLEMENTED.
    const denial = handler === undefined && forwarder === undefined ? undefined : identity?.denial(path)
    if (denial !== undefined) return endStream(stream.on('error', () => {}), new CallError(Status.PERMISSION_DENIED, denial))
    if (forwarder !== undefined) return void forwarder.forward(stream, headers, identity)
    const from = identity === connection.identity ? connection : { ...connection, identity }
    const call = new Http2Call(from, stream, headers, handler?.messageBytesMax ?? limits.frameBytesMax)
    try {
      if (handler === undefined) throw new CallError(Status.UNIMPLEMENTED, `karst does not implement the method ${path}`)
      handler.serve(call)
    } catch (error) {
      call.finish(error)
    }
  }

  close(): void {
    this.#isClosed = true
    this.#forwarder?.close()
    for (const session of this.#sessions) session.destroy()
  }
}
