/** What a gRPC service sees of a call. Nothing here depends on the HTTP/2 implementation. */
import type { LoadHints } from '../../transport/api.js'
import type { Env } from '../../common/env.js'
import type { Identity } from '../../common/roles.js'
import type { MethodKind, Sent } from '../../kvproto/proto-codec.js'
import type { ResponseClaim } from './response-budget.js'

export const Status = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const
export type StatusCode = (typeof Status)[keyof typeof Status]

/** Ends a call with a gRPC status instead of a response. */
export class CallError extends Error {
  override readonly name = 'CallError'
  constructor(
    readonly code: StatusCode,
    message: string,
  ) {
    super(message)
  }
}

export interface CallContext {
  /** The client's `host:port`. */
  readonly remote: string
  /** The client's certificate, whose role allows this method. undefined: the port has no TLS. */
  readonly identity: Identity | undefined
  /** The call's deadline, in monotonic time. Infinity: the client set none. */
  readonly deadlineAtMs: number
  /** Aborted when the call ends for any reason: completion, cancellation, its deadline or a closed connection. */
  readonly signal: AbortSignal
  /** Equals `signal.aborted`, without the cost of creating the signal. */
  readonly isEnded: boolean
  /** Returns a value of the request's gRPC metadata. @param name  in lower case */
  metadata(name: string): string | undefined
}

/** The sender of one unary request, or of one command in a batch. */
export interface Caller {
  readonly remote: string
  /** When the call arrived, in monotonic ms. */
  readonly arrivedAtMs: number
  /** The encoded size of the request. */
  readonly bytes: number
  /** Memory for the response. Absent: unlimited. */
  readonly claim?: ResponseClaim
  /** The commands of a batch share the context of their stream. Absent for a request from inside the process. */
  readonly call?: CallContext
  /** Set by the service `tikvpb.Tikv`. */
  hints?: LoadHints | undefined
}

export interface ResponseStream<Response> {
  readonly call: CallContext
  /**
   * Queues a response. Await the result for backpressure. It never rejects: once the call has ended, responses are dropped.
   * @returns resolves when the client has capacity for more, or the call has ended
   */
  send(response: Sent<Response>): Promise<void>
}

/**
 * The server reads from the client only as fast as this is iterated. Iteration finishes when the client half-closes. It throws a
 * CallError for a malformed message, and CANCELLED if the call ends first.
 */
export interface RequestStream<Request> extends AsyncIterable<Request> {
  readonly call: CallContext
}

export interface BidiStream<Request, Response> extends RequestStream<Request>, ResponseStream<Response> {
  /** Ends the call before its handler settles. @param error  absent: OK */
  finish(error?: unknown): void
}

export interface MessageReceiver {
  /** The handler does nothing until the client half-closes. */
  readonly needsEnd?: boolean
  onMessage(message: Buffer): void
  /** If present, it receives the messages that lie within one chunk of input, which saves a view for each. */
  onMessageIn?(chunk: Buffer, start: number, end: number): void
  /** The client has half-closed. */
  onEnd(): void
  /** The call has ended, for any reason. Nothing is delivered afterwards. */
  onClose(): void
}

/** A call as encoded messages and callbacks, for hot paths. */
export interface MessageStream extends CallContext {
  /** Must be called before the handler returns. An exception from `onMessage` or `onEnd` ends the call. */
  receive(receiver: MessageReceiver): void
  /** Messages that have already been read from the network may still be delivered while paused. */
  setPaused(isPaused: boolean): void
  /** The messages delivered so far no longer count against the request budget. */
  release(): void
  /**
   * Sets how much memory the receiver keeps for work that waits, beyond what the request budget and claims count. If the server lacks
   * that memory, the call ends before this returns.
   */
  retain(bytes: number): void
  /** Reserves memory for one response. */
  claim(): ResponseClaim
  /** Queues a response. @param onWritten  called once it has been sent; possibly never, if the call ends first */
  write(message: Uint8Array, onWritten?: () => void): void
  /** Queues one response that is in several parts, without copying them all at once. Write nothing else until `onWritten`. */
  writeParts?(parts: readonly Uint8Array[], onWritten: () => void): void
  /** Sends without waiting for other output. @returns true: the message has left, and `onWritten` will not be called */
  writeNow(message: Uint8Array, onWritten: () => void): boolean
  /** Runs `run` after the other input of this event-loop iteration has been handled. */
  defer(run: () => void): void
  /** Ends the call after the queued messages. @param error  absent: OK. Anything but a CallError is logged as a bug. */
  finish(error?: unknown): void
}

interface MethodTypes {
  readonly request: unknown
  readonly response: unknown
  readonly kind: MethodKind
}
type NamesOf<Service, Kind extends MethodKind> = {
  readonly [Name in keyof Service]: Service[Name] extends { readonly kind: Kind } ? Name : never
}[keyof Service]

/** The handlers of a service's unary methods. */
export type UnaryCalls<Service> = {
  readonly [Name in NamesOf<Service, 'unary'>]: Service[Name] extends MethodTypes
    ? (request: Service[Name]['request'], caller: Caller) => Promise<Sent<Service[Name]['response']>>
    : never
}

interface StreamHandlers<Request, Response> {
  readonly unary: never
  readonly serverStream: (request: Request, stream: ResponseStream<Response>) => Promise<void>
  readonly clientStream: (stream: RequestStream<Request>) => Promise<Sent<Response>>
  /** A handler that returns no promise must call `finish`. */
  readonly bidiStream: (stream: BidiStream<Request, Response>) => Promise<void> | undefined
}

/** The heap that a waiting message or command takes beside its bytes. */
export const messageOverheadBytes = 256

/** Handles a method of any kind without the codec. */
export interface EncodedHandler {
  /** The largest message. Default: 16 MiB. */
  readonly messageBytesMax?: number
  serve(stream: MessageStream): void
}

/** The handlers of its streaming methods. A call ends when its handler settles: with OK, or with the status of a CallError. */
export type StreamCalls<Service> = {
  readonly [Name in NamesOf<Service, Exclude<MethodKind, 'unary'>>]: Service[Name] extends MethodTypes
    ? StreamHandlers<Service[Name]['request'], Service[Name]['response']>[Service[Name]['kind']] | EncodedHandler
    : never
}

/** @throws CallError */
export function decoded<Message>(codec: { decode(bytes: Uint8Array): Message }, bytes: Uint8Array): Message {
  try {
    return codec.decode(bytes)
  } catch (error) {
    if (error instanceof CallError) throw error
    throw new CallError(Status.INVALID_ARGUMENT, `cannot decode the request: ${(error as Error).message}`)
  }
}

export function logBug(env: Env, call: string, error: unknown): void {
  env.log('error', 'gateway.call-failed', {
    call,
    reason: error instanceof Error ? (error.stack ?? error.message) : String(error),
  })
}

/** Any exception but a CallError is a bug: it is logged, and fails only this call. */
export function statusOf(env: Env, call: string, error: unknown): CallError {
  if (error instanceof CallError) return error
  logBug(env, call, error)
  return new CallError(Status.INTERNAL, `a bug: ${error instanceof Error ? error.message : String(error)}`)
}
