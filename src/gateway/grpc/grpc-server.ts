import type { Socket } from 'node:net'
import type { Env } from '../../common/env.js'
import { limits } from '../../common/flow/limits.js'
import type { Client } from '../../common/flow/quota.js'
import { identityOf } from '../../common/roles.js'
import { ServingStatus, type HealthService } from '../../kvproto/generated/grpc.js'
import { methodDenial } from '../tenant-rules.js'
import { CallError, Status } from './call.js'
import { callerOf, forwardedHostHeader, Forwarder, type ForwarderTls } from './forwarder.js'
import { endStream, Http2Call, type CallConnection } from './http2-call.js'
import { Http2Connection } from './http2-connection.js'
import { packFields, type Fields, type Http2Stream } from './http2-stream.js'
import { keepAlive } from './keep-alive.js'
import type { RequestBudgets } from './message-reader.js'
import { MethodTable } from './method-table.js'
import { RequestBudget } from './request-budget.js'
import { ResponseBudget } from './response-budget.js'
import { StreamBudgets, StreamMemory, type StreamLimits } from './stream-memory.js'

export { CallError, Status } from './call.js'
export type { Caller, StreamCalls, UnaryCalls } from './call.js'

export interface GrpcServerOptions extends StreamLimits {
  readonly responses?: ResponseBudget
  readonly requestBytesMax?: number
  /** The memory budget for messages above 16 MiB. */
  readonly oversizedBytesMax?: number
  readonly keepAliveMs?: number
  /** The addresses to which calls may be forwarded. Absent: the forwarding header is ignored. */
  readonly forwardTo?: (() => Promise<readonly string[]>) | undefined
  /** The TLS settings for forwarded calls. Absent: plaintext. */
  readonly tls?: ForwarderTls | undefined
  /** Receives each client that checks the whole server's health. */
  readonly onHealthCheck?: (client: Client) => void
}

/** A gRPC server. It does not listen: its owner passes it connections, in clear text or after a TLS handshake. */
export class GrpcServer extends MethodTable {
  readonly responses: ResponseBudget
  readonly requests: RequestBudgets
  readonly streams: StreamBudgets
  readonly #env: Env
  readonly #keepAliveMs: number
  readonly #forwarder: Forwarder | undefined
  readonly #connections = new Set<Http2Connection>()
  #isClosed = false

  constructor(env: Env, options: GrpcServerOptions = {}) {
    super(env.clock)
    const { responses = new ResponseBudget(env), requestBytesMax = 512 << 20, oversizedBytesMax = 0 } = options
    this.#env = env
    this.#keepAliveMs = options.keepAliveMs ?? 10_000
    this.#forwarder = options.forwardTo && new Forwarder(env, options.forwardTo, this.#keepAliveMs, options.tls)
    this.responses = responses
    this.requests = {
      usual: new RequestBudget(env.clock, requestBytesMax),
      oversized: new RequestBudget(env.clock, oversizedBytesMax, false),
    }
    this.streams = new StreamBudgets(env.clock, options)
    this.add<HealthService>(
      'grpc.health.v1.Health',
      {
        Check: ({ service }, { remote, call }) => {
          if (service === '') options.onHealthCheck?.({ remote, identity: call?.identity })
          return service === '' || this.hasService(service)
            ? Promise.resolve({ status: ServingStatus.SERVING })
            : Promise.reject(
                new CallError(Status.NOT_FOUND, `unknown service "${service}": leave it empty to check the server`),
              )
        },
      },
      {},
    )
  }

  /** @param socket  whose next bytes are the HTTP/2 preface */
  accept(socket: Socket): void {
    if (this.#isClosed || socket.destroyed) return void socket.destroy()
    const remote = `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`
    const identity = identityOf(socket)
    const disconnect = (): void => {
      http2.close()
    }
    const responses = this.responses.open({ remote, identity }, disconnect, () => http2.bytesWritten)
    const connection = { env: this.#env, remote, identity, requests: this.requests, responses }
    const http2: Http2Connection = new Http2Connection(socket, {
      onRequest: (stream, headers) => {
        this.#serve(connection, stream, headers, disconnect)
      },
      onClose: () => {
        stopPinging()
        responses.close()
        this.#connections.delete(http2)
      },
    })
    const stopPinging = keepAlive(http2, this.#keepAliveMs, () => {
      this.#env.log('info', 'gateway.ping-timeout', { remote })
      http2.close()
    })
    this.#connections.add(http2)
  }

  #serve(connection: CallConnection, stream: Http2Stream, headers: Fields, disconnect: () => void): void {
    if (headers.get('content-type')?.startsWith('application/grpc') !== true)
      return stream.respond(packFields({ ':status': 415 }), true)
    const path = headers.get(':path') ?? ''
    const handler = this.handlerOf(path)
    const forwarder = (headers.get(forwardedHostHeader) ?? '') === '' ? undefined : this.#forwarder
    const identity = connection.identity && callerOf(connection.identity, headers)
    const notYet = identity?.tenant?.notYet
    if (notYet !== undefined) return endStream(stream, new CallError(Status.UNAVAILABLE, notYet))
    // Clients probe for newer methods, and fall back only on UNIMPLEMENTED.
    const denial =
      handler === undefined && forwarder === undefined ? undefined : identity && methodDenial(identity, path)
    if (denial !== undefined) return endStream(stream, new CallError(Status.PERMISSION_DENIED, denial))
    const from = identity === connection.identity ? connection : { ...connection, identity }
    try {
      stream.account = new StreamMemory(this.streams, from, stream, disconnect)
    } catch (error) {
      return endStream(stream, error as CallError)
    }
    if (forwarder !== undefined) return void forwarder.forward(stream, headers, from)
    const call = new Http2Call(from, stream, headers, handler?.messageBytesMax ?? limits.frameBytesMax)
    try {
      if (handler === undefined)
        throw new CallError(Status.UNIMPLEMENTED, `karst does not implement the method ${path}`)
      handler.serve(call)
    } catch (error) {
      call.finish(error)
    }
  }

  close(): void {
    this.#isClosed = true
    this.#forwarder?.close()
    for (const connection of this.#connections) connection.close()
  }
}
