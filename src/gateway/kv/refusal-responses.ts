import type { RegionError, ServerError } from '../../common/errors.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import { responseOut } from '../keys/v1-calls.js'
import type { V1Keys } from '../keys/v1-keys.js'
import type { Command } from '../methods.js'
import { encodedResponse } from './batch-message.js'
import { lateOut, regionErrorOut } from './region-errors.js'
import { inRegionError, inText } from './store-calls.js'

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

const failureText = 'the store is overloaded and did not run the request: try again later'
/** The commands that have a text for errors. client-go logs a warning for each final region error, so they use that. */
const withText: ReadonlySet<unknown> = new Set(['RawGet', 'RawPut', 'RawDelete', 'RawBatchPut', 'RawBatchDelete'])
const failures = new Map<Command, Uint8Array>()

/** A refusal that clients do not retry. */
export function failureOf(row: Command): Uint8Array {
  if (!failures.has(row)) {
    const response = withText.has(row.batch) ? inText(failureText) : inRegionError(failureText)
    failures.set(row, encodedResponse({ [row.batch as string]: response }))
  }
  return failures.get(row)!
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

/** The regions whose last error is kept, and the largest response that is. */
const regionsMax = 8_192
const keptBytesMax = 512

/** The responses with other region errors. The requests for a region mostly get the same one, so each region's last is kept encoded. */
export class RegionErrorResponses {
  readonly #v1Keys: V1Keys | undefined
  readonly #last = new Map<number, { readonly error: RegionError; readonly byCommand: Map<Command, Uint8Array> }>()

  constructor(v1Keys: V1Keys | undefined) {
    this.#v1Keys = v1Keys
  }

  of(row: Command, regionId: number, error: RegionError): Uint8Array {
    let last = this.#last.get(regionId)
    if (last !== undefined && !isSame(last.error, error, 2)) last = undefined
    let response = last?.byCommand.get(row)
    if (response !== undefined) return response
    const plain = { regionError: regionErrorOut(error) }
    // The copy keeps a response from holding a larger buffer.
    response = Uint8Array.from(
      encodedResponse({ [row.batch as string]: this.#v1Keys ? responseOut(plain, this.#v1Keys) : plain }),
    )
    // The key of KeyNotInRegion is a view of its request.
    if (response.length > keptBytesMax || error.kind === 'KeyNotInRegion') return response
    if (this.#last.size >= regionsMax) this.#last.clear()
    if (last === undefined) this.#last.set(regionId, (last = { error, byCommand: new Map() }))
    last.byCommand.set(row, response)
    return response
  }
}

/** Compares to this depth, and by identity below it. That suffices for a Region, which is immutable. */
function isSame(left: unknown, right: unknown, depth: number): boolean {
  if (left === right) return true
  if (depth === 0 || typeof left !== 'object' || typeof right !== 'object' || left === null || right === null)
    return false
  if (Array.isArray(left))
    return Array.isArray(right) && left.length === right.length && left.every((one, at) => one === right[at])
  let fields = 0
  for (const _ in right) fields++
  for (const name in left) {
    if (!isSame(left[name as keyof object], right[name as keyof object], depth - 1)) return false
    fields--
  }
  return fields === 0
}
