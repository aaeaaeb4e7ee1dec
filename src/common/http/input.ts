import { fromHex } from '../encoding/bytes.js'
import { isObject } from '../encoding/json.js'
import { invalid, type ApiError } from './api-error.js'

/** Undoes Go's url.QueryEscape. URLSearchParams would not do: keys are not UTF-8. */
export function unescaped(text: string): Buffer {
  const bytes = Buffer.from(text).toString('latin1').replaceAll('+', ' ')
  return Buffer.from(
    bytes.replace(/%([0-9a-f]{2})/gi, (_all, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    'latin1',
  )
}

/** One value of a request: from its path, query or body. Each reader throws an ApiError that says what is allowed. */
export class Input {
  constructor(
    readonly name: string,
    readonly value: unknown,
  ) {}

  get isGiven(): boolean {
    return this.value !== undefined && this.value !== null
  }
  or(otherwise: unknown): Input {
    return this.isGiven ? this : new Input(this.name, otherwise)
  }

  wrong(allowed: string): ApiError {
    return invalid(
      `${this.name} must be ${allowed}, not ${this.isGiven ? JSON.stringify(this.value).substring(0, 80) : 'absent'}`,
    )
  }

  get #number(): number {
    const { value } = this
    return typeof value === 'number' || (typeof value === 'string' && /^-?\d+(\.\d+)?$/.test(value))
      ? Number(value)
      : Number.NaN
  }

  number(min: number, max: number): number {
    if (this.#number >= min && this.#number <= max) return this.#number
    throw this.wrong(`a number from ${min} to ${max}`)
  }

  integer(min: number, max = Infinity): number {
    if (Number.isSafeInteger(this.#number) && this.#number >= min && this.#number <= max) return this.#number
    throw this.wrong(`a whole number from ${min} ${max === Infinity ? 'on' : `to ${max}`}`)
  }

  id(): number {
    return this.integer(1)
  }

  text(): string {
    if (typeof this.value === 'string') return this.value
    throw this.wrong('a string')
  }

  hex(): Uint8Array {
    const bytes = fromHex(this.text())
    if (bytes === undefined) throw this.wrong('hex')
    return bytes
  }

  choice<T extends string>(choices: readonly T[]): T {
    const found = choices.find(one => one === this.value)
    if (found === undefined) throw this.wrong(`one of ${choices.join(', ')}`)
    return found
  }

  /** The entry of `table` whose key is this value. */
  pick<T>(table: Readonly<Record<string, T>>): T {
    return table[this.choice(Object.keys(table))]!
  }

  list(lengthMax: number): readonly Input[] {
    if (!Array.isArray(this.value) || this.value.length > lengthMax) throw this.wrong(`a list of at most ${lengthMax}`)
    return this.value.map((one, at) => new Input(`${this.name}[${at}]`, one))
  }

  object(): Record<string, unknown> {
    if (isObject(this.value)) return this.value
    throw this.wrong('a JSON object')
  }

  field(name: string): Input {
    return new Input(name, this.object()[name])
  }
  fields(): readonly Input[] {
    return Object.keys(this.object()).map(name => this.field(name))
  }
}

export const parameter = (query: URLSearchParams, name: string): Input => new Input(name, query.get(name))
