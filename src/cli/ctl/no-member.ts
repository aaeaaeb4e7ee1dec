import { oldServerError } from '../../client/errors.js'
import { PdUnavailableError } from '../../pd/api.js'
import type { CallFailure } from '../../transport/api.js'
import { tlsCause } from '../../transport/tls/tls-errors.js'

/** The error of a command that has polled PD's members itself, and got no response. @param failures  by address */
export function noMemberError(text: string, failures: ReadonlyMap<string, CallFailure>): Error {
  for (const [address, { refusal, reason }] of failures)
    if (refusal === 'TooOld') return oldServerError(address, reason)
  return new PdUnavailableError(`${text}${tlsCause([...failures.values()])}`)
}
