import { createServer } from 'node:http2'
import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { clearInterval, setInterval } from 'node:timers'
import type { TLSSocket } from 'node:tls'
import type { Env } from '../../common/env.js'
import { limits } from '../../common/limits.js'
import { ServingStatus } from '../generated/grpc.js'
import type { HealthService } from '../generated/grpc.js'
import { CallError, Status } from './call.js'
import type { EncodedHandler, MessageStream, StreamCalls, TlsIdentity, UnaryCalls } from './call.js'
import { Http2Call } from './http2-call.js'
import type { CallConnection } from './http2-call.js'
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
/** A connection is pinged after one silent interval, and closed after this many. */
const silentIntervalsMax = 3

export interface GrpcServerOptions {
  readonly responses?: ResponseBudget
  readonly requestBytesMax?: number
  /** For messages above 16 MiB. */
  readonly oversizedBytesMax?: number
  readonly keepAliveMs?: number
  /** Sees each call before its handler. @returns true: it has taken over the call */
  readonly intercept?: (call: MessageStream) => boolean
}

/** A gRPC server on node:http2. It does not listen: its owner passes it connections, in clear text or after a TLS handshake. */
export class GrpcServer {
  readonly responses: ResponseBudget
  readonly requests: RequestBudgets
  readonly #env: Env
  readonly #options: GrpcServerOptions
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
    this.#options = options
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
    this.#http2.once('session', session => { this.#open(session, socket) }).emit('connection', socket)
  }

  #open(session: ServerHttp2Session, socket: Socket): void {
    const remote = `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`
    const responses = this.responses.open(remote, () => { destroy(session, socket) })
    const connection = { env: this.#env, remote, identity: identityOf(socket), requests: this.requests, responses }
    const keepAlive = this.#keepAlive(session, socket, remote)
    this.#sessions.add(session)
    session.on('stream', (stream, headers) => { this.#serve(connection, stream, headers) })
    session.once('connect', () => { if (!session.destroyed) session.setLocalWindowSize(windowBytes) })
    session.once('close', () => {
      clearInterval(keepAlive)
      responses.close()
      this.#sessions.delete(session)
    })
  }

  /** Counts intervals, not time, so that a stall of this process does not close healthy connections. */
  #keepAlive(session: ServerHttp2Session, socket: Socket, remote: string): NodeJS.Timeout {
    let bytesRead = 0
    let silentIntervals = 0
    return setInterval(() => {
      silentIntervals = socket.bytesRead === bytesRead ? silentIntervals + 1 : 0
      bytesRead = socket.bytesRead
      if (silentIntervals === 1 && !session.destroyed) session.ping(() => {})
      if (silentIntervals !== silentIntervalsMax) return
      this.#env.log('info', 'gateway.ping-timeout', { remote })
      destroy(session, socket)
    }, this.#options.keepAliveMs ?? 10_000).unref()
  }

  #serve(connection: CallConnection, stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    if (stream.destroyed || stream.closed) return void stream.on('error', () => {}).resume()
    if (headers['content-type']?.startsWith('application/grpc') !== true) {
      return stream.on('error', () => {}).respond({ ':status': 415 }, { endStream: true })
    }
    const path = headers[':path'] ?? ''
    const handler = this.#handlers.get(path)
    const call = new Http2Call(connection, stream, headers, handler?.messageBytesMax ?? limits.frameBytesMax)
    try {
      if (handler === undefined) throw new CallError(Status.UNIMPLEMENTED, `karst does not implement the method ${path}`)
      if (this.#options.intercept?.(call) !== true) handler.serve(call)
    } catch (error) {
      call.finish(error)
    }
  }

  close(): void {
    this.#isClosed = true
    for (const session of this.#sessions) session.destroy()
  }
}

/** A session alone would wait for its socket to drain. */
function destroy(session: ServerHttp2Session, socket: Socket): void {
  session.destroy()
  socket.destroy()
}

function identityOf(socket: Socket | TLSSocket): TlsIdentity | undefined {
  if (!('authorized' in socket) || !socket.authorized) return undefined
  const { subject } = socket.getPeerCertificate() as { readonly subject?: { readonly CN?: unknown } }
  return { commonName: typeof subject?.CN === 'string' ? subject.CN : '' }
}
