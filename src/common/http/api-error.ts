import { errorText } from '../error-text.js'
import type { ServerError } from '../errors.js'

const statusCodes = {
  InvalidArgument: 400,
  Unauthenticated: 401,
  PermissionDenied: 403,
  NotFound: 404,
  MethodNotAllowed: 405,
  Conflict: 409,
  NotLeader: 503,
  Unavailable: 503,
}

/** Fails a request to PD's HTTP API or the dashboard. `NotLeader` is never sent: the request is forwarded to the leader instead. */
export class ApiError extends Error {
  override readonly name = 'ApiError'
  constructor(
    readonly code: keyof typeof statusCodes,
    message: string,
  ) {
    super(message)
  }
  get status(): number {
    return statusCodes[this.code]
  }
}

export const invalid = (message: string): ApiError => new ApiError('InvalidArgument', message)
export const notFound = (message: string): ApiError => new ApiError('NotFound', message)

const codes: Partial<Record<ServerError['kind'], ApiError['code']>> = {
  InvalidArgument: 'InvalidArgument',
  LimitExceeded: 'InvalidArgument',
  KeyNotInRegion: 'InvalidArgument',
  RegionNotFound: 'NotFound',
  NotLeader: 'NotLeader',
}

export const apiErrorOf = (error: ServerError): ApiError =>
  new ApiError(codes[error.kind] ?? 'Unavailable', errorText(error))
