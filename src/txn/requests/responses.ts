import type { ServerError } from '../../common/errors.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { ok, type Result } from '../../common/result.js'
import type { RpcName, RpcResult } from '../../wire/messages.js'
import type { Outcome } from '../actions/decide.js'

export type Respond<N extends RpcName> = (result: RpcResult<N>) => void
export type RespondErrors = (result: Result<{ readonly errors: readonly KeyError[] }, ServerError>) => void
export type Done<Value> = (result: Result<Outcome<Value>, ServerError>) => void

/** Converts a command's outcome to a response. Key errors are part of a successful response. */
export const reply =
  <Value, Fields extends object>(
    respond: (result: Result<Fields & { readonly errors: readonly KeyError[] }, ServerError>) => void,
    nothing: Fields,
    fields: (value: Value) => Fields,
  ): Done<Value> =>
  result => {
    if (!result.ok) respond(result)
    else
      respond(
        ok(
          result.value.ok ? { errors: [], ...fields(result.value.value) } : { errors: result.value.error, ...nothing },
        ),
      )
  }

const noErrors = ok({ errors: [] })
export const replyErrors =
  (respond: RespondErrors): Done<undefined> =>
  result => {
    respond(!result.ok ? result : result.value.ok ? noErrors : ok({ errors: result.value.error }))
  }
