import { Server, ServerCredentials, status } from '@grpc/grpc-js'
import type {
  sendUnaryData, ServerDuplexStream, ServerInterceptor, ServerUnaryCall, ServiceDefinition, UntypedServiceImplementation,
} from '@grpc/grpc-js'
import type { Env } from '../../common/env.js'
import { limits } from '../../common/limits.js'
import { ResponseBudget } from './response-budget.js'
import type { ResponseClaim } from './response-budget.js'
import { ServingStatus } from '../generated/grpc.js'
import type { HealthService } from '../generated/grpc.js'
import type { OversizedMessages, ReceivingCall } from './oversized-messages.js'
import { methodsOf } from './proto-codec.js'
import type { Method, Sent } from './proto-codec.js'

export interface Caller {
  readonly remote: string
  /** Monotonic ms. */
  readonly arrivedAtMs: number
  /** Of the request as it came; of one in a batch its share. */
  readonly bytes: number
  /** Room for the answer. Absent: as much as it takes. */
  readonly claim?: ResponseClaim
}

interface Call { readonly request: unknown; readonly response: unknown; readonly isStream: boolean }
type NamesOf<Service, IsStream extends boolean> =
  { readonly [Name in keyof Service]: Service[Name] extends { readonly isStream: IsStream } ? Name : never }[keyof Service]

/** What answers the calls of a service that are no streams. */
export type UnaryCalls<Service> = {
  readonly [Name in NamesOf<Service, false>]: Service[Name] extends Call
    ? (request: Service[Name]['request'], caller: Caller) => Promise<Sent<Service[Name]['response']>> : never
}
type Connection = Parameters<ReturnType<Server['createConnectionInjector']>['injectConnection']>[0]
export type Stream = ServerDuplexStream<Uint8Array, Uint8Array>
/** What answers its streams. */
export type StreamCalls<Service> = { readonly [Name in NamesOf<Service, true>]: (stream: Stream, remote: string) => void }

/** Ends a call with a gRPC status instead of an answer. */
export class CallError extends Error {
  override readonly name = 'CallError'
  constructor(readonly code: status, message: string) { super(message) }
}

const windowBytes = 1 << 20
/** Of one connection, as TiKV has it. */
const streamsMax = 1_024
const asIs = (bytes: Buffer): Buffer => bytes

/** gRPC in clear text: services are added, then it takes connections. Health is answered as long as it does. */
export class GrpcServer {
  readonly #env: Env
  readonly #server: Server
  readonly #injector: ReturnType<Server['createConnectionInjector']>
  readonly #services = new Set([''])
  readonly #oversizedByPath = new Map<string, OversizedMessages>()

  constructor(env: Env, readonly answers = new ResponseBudget(env)) {
    this.#env = env
    this.#server = new Server({
      'grpc.max_receive_message_length': limits.frameBytesMax, 'grpc.max_send_message_length': -1,
      'grpc-node.flow_control_window': windowBytes, 'grpc.max_concurrent_streams': streamsMax,
      interceptors: [this.#interceptor],
    })
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure())
    this.add<HealthService>('grpc.health.v1.Health', {
      Check: ({ service }) => this.#services.has(service) ? Promise.resolve({ status: ServingStatus.SERVING })
        : Promise.reject(new CallError(status.NOT_FOUND, `unknown service "${service}": leave it empty to check the server`)),
    }, {})
  }

  /** Raises the size limit of request messages for one method. */
  allowMessages(path: string, oversized: OversizedMessages): void { this.#oversizedByPath.set(path, oversized) }

  readonly #interceptor: ServerInterceptor = (method, call) => {
    this.#oversizedByPath.get(method.path)?.allow(call as unknown as ReceivingCall)
    return this.answers.interceptor(method, call)
  }

  /** @param name  with its package */
  add<Service>(name: string, calls: UnaryCalls<Service>, streams: StreamCalls<Service>): void {
    const methods = methodsOf(name)
    this.#services.add(name)
    const definition: ServiceDefinition = Object.fromEntries(methods.map(({ name: method, path, isStream }) => [method, {
      path, requestStream: isStream, responseStream: isStream, requestSerialize: asIs, requestDeserialize: asIs,
      responseSerialize: asIs, responseDeserialize: asIs,
    }]))
    const implementation: UntypedServiceImplementation = Object.fromEntries(methods.map(method => {
      if (!method.isStream) return [method.name, this.#unary(method, (calls as Record<string, Answer>)[method.name]!)]
      const serve = (streams as Record<string, (stream: Stream, remote: string) => void>)[method.name]!
      return [method.name, (stream: Stream) => { serve(stream, stream.getPeer()) }]
    }))
    this.#server.addService(definition, implementation)
  }

  #unary({ name, request, response }: Method, answer: Answer) {
    return (call: ServerUnaryCall<Buffer, Buffer>, done: sendUnaryData<Buffer>): void => {
      const remote = call.getPeer()
      const claim = this.answers.claim(remote)
      const caller = { remote, arrivedAtMs: this.#env.clock.monotonicMs(), bytes: call.request.length, claim }
      const answered = async (): Promise<Buffer> => response.encode(await answer(decoded(request, call.request), caller))
      answered().finally(() => { claim.end() })
        .then(bytes => { done(null, bytes) }, (error: unknown) => { done(statusOf(this.#env, name, error)) })
    }
  }

  /** @param connection  on which the other side begins to speak HTTP/2 */
  accept(connection: Connection): void { this.#injector.injectConnection(connection) }

  close(): void { this.#server.forceShutdown() }
}

type Answer = (request: unknown, caller: Caller) => Promise<Sent<unknown>>

export function decoded<Message>(codec: { decode(bytes: Uint8Array): Message }, bytes: Uint8Array): Message {
  try {
    return codec.decode(bytes)
  } catch (error) {
    throw new CallError(status.INVALID_ARGUMENT, `cannot decode the request: ${(error as Error).message}`)
  }
}

/** What is nobody's refusal is a bug: it is logged, and costs this call alone. */
export function statusOf(env: Env, call: string, error: unknown): { readonly code: status; readonly details: string } {
  if (error instanceof CallError) return { code: error.code, details: error.message }
  env.log('error', 'gateway.call-failed', { call, reason: error instanceof Error ? error.stack ?? error.message : String(error) })
  return { code: status.INTERNAL, details: `a bug: ${error instanceof Error ? error.message : String(error)}` }
}
