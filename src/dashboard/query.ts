import { fromHex } from '../common/bytes.js'
import { afterAllKeys, keyText } from '../pd/core/key-text.js'
import { minutesKeptMs, stepMs, stepsKeptMs } from '../pd/core/heat/heat-history.js'

/** A question that has no answer; the message says what is allowed. */
export class QueryError extends Error {
  override readonly name = 'QueryError'
  constructor(message: string, readonly code = 400) { super(message) }
}

/** The parameters of a request. Each method throws QueryError. */
export class Query {
  constructor(readonly given: URLSearchParams) {}

  /** @param fallback  undefined: it must be given */
  integer(name: string, { min, max = Number.MAX_SAFE_INTEGER, fallback }: { min: number; max?: number; fallback?: number }): number {
    const text = this.given.get(name)
    const value = text === null ? fallback : /^\d{1,16}$/.test(text) ? Number(text) : undefined
    if (value === undefined || value < min || value > max) throw new QueryError(`${name} must be a whole number from ${min} to ${max}`)
    return value
  }

  choice<T extends string>(name: string, choices: readonly T[]): T {
    const found = choices.find(one => one === this.given.get(name))
    if (found === undefined) throw new QueryError(`${name} must be one of ${choices.join(', ')}`)
    return found
  }

  /** `start` and `end`, as texts of keys. */
  keys(): { readonly start: string; readonly end: string } {
    const [start, end] = [this.#key('start'), this.#key('end') || afterAllKeys]
    if (start >= end) throw new QueryError('start must be below end; an empty end is no bound')
    return { start, end }
  }

  #key(name: string): string {
    const bytes = fromHex(this.given.get(name) ?? '')
    if (bytes === undefined) throw new QueryError(`${name} must be an engine key in hex, or empty`)
    return keyText(bytes)
  }

  /** So many `seconds` up to `until`. */
  period(latestMs: number): { readonly fromMs: number; readonly toMs: number } {
    const toMs = Math.min(latestMs, this.integer('until', { min: 0, fallback: latestMs }))
    const seconds = this.integer('seconds', { min: stepMs / 1_000, max: minutesKeptMs / 1_000, fallback: stepsKeptMs / 1_000 })
    return { fromMs: toMs - 1_000 * seconds, toMs }
  }
}
