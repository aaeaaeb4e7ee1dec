import type { ServerError } from '../../common/errors.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import type { Command } from '../methods.js'
import { encodedResponse } from './batch-message.js'
import { lateOut, regionErrorOut } from './region-errors.js'

const waitMs = admissionLimits.overloadedWaitMs.new
/** It is short, because an overloaded store sends several of these for each command that it serves. */
const earlyError = { serverIsBusy: { reason: 'overloaded', backoffMs: BigInt(waitMs), estimatedWaitMs: waitMs } }
const earlyRefusals = new Map<Command, Uint8Array>()

/** The response to a command that is refused before it has entered the admission queue. */
export function earlyRefusalOf(row: Command): Uint8Array {
  if (!earlyRefusals.has(row))
    earlyRefusals.set(row, encodedResponse({ [row.batch as string]: { regionError: earlyError } }))
  return earlyRefusals.get(row)!
}

/** The responses to commands that admission has refused. It gives many requests the same error object, so each is encoded once. */
export class RefusalResponses {
  #error: ServerError | undefined
  readonly #byCommand = new Map<Command, Uint8Array>()

  of(row: Command, error: ServerError): Uint8Array {
    if (error !== this.#error) this.#byCommand.clear()
    this.#error = error
    let response = this.#byCommand.get(row)
    if (response === undefined) {
      const regionError = error.kind === 'ServerIsBusy' ? regionErrorOut(error) : lateOut
      this.#byCommand.set(row, (response = encodedResponse({ [row.batch as string]: { regionError } })))
    }
    return response
  }
}
