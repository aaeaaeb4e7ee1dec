import type { Context } from '../../types/context.js'
import { SqlError } from '../../types/errors.js'
import { resultBytesMax } from '../../types/fit.js'
import type { Bytes } from '../../types/values.js'

/**
 * Accounts for a result before it is built.
 * @param name  the SQL function, for the message
 * @returns false if the result is too large and must be NULL
 */
export function reserve(context: Context, name: string, bytes: number): boolean {
  if (bytes <= resultBytesMax) {
    context.host.allocate(bytes)
    return true
  }
  const message = `Result of ${name}() was larger than max_allowed_packet (${resultBytesMax}) - truncated`
  if (!context.toleratesTruncation) throw new SqlError(1301, message)
  context.warn(1301, message)
  return false
}

/** Accounts for a result that is at most a few times as large as the arguments. */
export function accounted(context: Context, result: Bytes): Bytes {
  context.host.allocate(result.length)
  return result
}

/** Collects the many small pieces of a result in little more memory than their bytes take. */
export class Pieces {
  length = 0
  #joined = ''
  #recent: Bytes[] = []

  constructor(readonly context: Context) {}

  get isTooLarge(): boolean {
    return this.length > resultBytesMax
  }

  add(piece: Bytes): void {
    this.length += piece.length
    if (this.isTooLarge || this.#recent.push(piece) < 4096) return
    this.#joined += this.#recent.splice(0).join('')
    this.context.host.checkpoint()
  }

  finish(name: string): Bytes | null {
    return reserve(this.context, name, this.length) ? this.#joined + this.#recent.join('') : null
  }
}
