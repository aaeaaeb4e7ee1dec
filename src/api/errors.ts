/** Gives every failure one JSON form and an HTTP status. */
import { KarstError, KeyspaceReplacedError, type KarstErrorCode } from '../client/errors.js'
import { PdUnavailableError } from '../pd/api.js'

/** The codes that the client library lacks. */
const ownStatuses = {
  Unauthenticated: 401,
  NotFound: 404,
  MethodNotAllowed: 405,
  RequestTimeout: 408,
  CheckFailed: 409,
  NoSuchRow: 409,
  IdempotencyKeyReused: 422,
  TooManyRequests: 429,
  Internal: 500,
  Unavailable: 503,
} as const

/** A conflict is a 503, because the server has retried it until its time limit, and the same request may succeed later. */
const clientStatuses = {
  InvalidArgument: 400,
  PermissionDenied: 403,
  TableDropped: 404,
  KeyExists: 409,
  InvalidValue: 409,
  TooOld: 410,
  MissedIngest: 410,
  LimitExceeded: 413,
  Unsupported: 501,
  Timeout: 503,
  PdUnavailable: 503,
  ClusterMismatch: 503,
  Refused: 503,
  Closed: 503,
  WriteConflict: 503,
  Deadlock: 503,
  LockTimeout: 503,
  TxnLost: 503,
  TableChanged: 503,
  Undetermined: 504,
} as const satisfies Partial<Record<KarstErrorCode, number>>

export const statuses = { ...ownStatuses, ...clientStatuses }
export type ErrorCode = keyof typeof statuses

export interface Failure {
  readonly code: ErrorCode
  readonly message: string
  readonly isUndetermined: boolean
  /** The part of the request that has failed, such as `checks[2]`. */
  readonly at?: string
}

/** A failure that has written nothing. */
export class ApiError extends Error {
  override readonly name = 'ApiError'
  constructor(
    readonly code: ErrorCode,
    message: string,
    readonly at?: string,
  ) {
    super(message)
  }
}

export const invalid = (message: string): ApiError => new ApiError('InvalidArgument', message)

/** An error that names the part of the request which has caused it. */
class PartError extends Error {
  constructor(
    readonly at: string,
    override readonly cause: unknown,
  ) {
    super(at)
  }
}

/** Runs one part of a request. An error that `transact` would retry passes unchanged. */
export async function inPart<T>(list: string, index: number, run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    throw statuses[failureOf(error).code] < 500 ? new PartError(`${list}[${index}]`, error) : error
  }
}

/** @param mayHaveWritten  the request is a write, so nothing is known about its outcome after an unexpected error */
export function failureOf(error: unknown, mayHaveWritten = false): Failure {
  const definite = (code: ErrorCode, message: string): Failure => ({ code, message, isUndetermined: false })
  if (error instanceof PartError) return { ...failureOf(error.cause), at: error.at }
  if (error instanceof ApiError)
    return { ...definite(error.code, error.message), ...(error.at !== undefined && { at: error.at }) }
  if (error instanceof PdUnavailableError) return definite('PdUnavailable', error.message)
  if (error instanceof KeyspaceReplacedError)
    return definite('Unavailable', 'the keyspace was replaced or removed: send the request again')
  if (error instanceof KarstError) {
    if (error.isUndetermined) {
      const advice = 'Repeat the call if it has an Idempotency-Key. Otherwise read the data to find out'
      return {
        code: 'Undetermined',
        message: `the write may or may not have been applied. ${advice}`,
        isUndetermined: true,
      }
    }
    // The server aborts a call only at the request's time limit.
    if (error.code === 'Aborted') return definite('Timeout', 'the request reached its time limit: read less, or retry')
    if (error.code in clientStatuses) return definite(error.code as ErrorCode, error.message)
  }
  return { code: 'Internal', message: "an unexpected error: see the server's log", isUndetermined: mayHaveWritten }
}
