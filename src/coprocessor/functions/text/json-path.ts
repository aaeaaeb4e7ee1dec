// JSON path expressions, such as `$.a[last - 1]**.b`.
import { SqlError } from '../../types/errors.js'
import { isValidJson, unquoteJson } from '../../types/json-text.js'
import type { Json } from '../../types/json.js'
import type { Bytes } from '../../types/values.js'

/** A negative index counts from the end: -1 is `last`. */
export type Leg =
  | { readonly step: 'member'; readonly key: Bytes }
  | { readonly step: 'index' | 'range'; readonly first: number; readonly last: number }
  | { readonly step: 'elements' | 'descendants' }

export interface JsonPath {
  readonly legs: readonly Leg[]
  /** The path has a wildcard or a range, so it can select several values. */
  readonly isMultiple: boolean
}

export const pathLegsMax = 10_000

// TiDB tests each byte for being white space, which includes two that are not ASCII.
const spaces = /[\t-\r \x85\xa0]*/y
const bareKey = /[^\t-\r \x85\xa0.[*]*/y
const identifier = /^[a-zA-Z_$\x80-\xff][\w$\x80-\xff]*$/

class PathParser {
  #at = 0
  #isMultiple = false
  constructor(readonly text: Bytes) {}

  parse(): JsonPath {
    this.#take(spaces)
    if (this.text[this.#at++] !== '$') this.#fail(1)
    const legs: Leg[] = []
    for (this.#take(spaces); this.#at < this.text.length; this.#take(spaces)) {
      const mark = this.#take(/[.[*]/y) ?? this.#fail()
      if (
        legs.push(mark === '.' ? this.#member() : mark === '[' ? this.#subscript() : this.#descendants()) > pathLegsMax
      ) {
        throw new SqlError(3143, `Invalid JSON path expression. It has more than ${pathLegsMax} steps.`)
      }
    }
    if (legs.at(-1)?.step === 'descendants') this.#fail()
    return { legs, isMultiple: this.#isMultiple }
  }

  #member(): Leg {
    this.#take(spaces)
    if (this.#wildcard()) return { step: 'member', key: '*' }
    const start = this.#at
    const isQuoted = this.text[start] === '"'
    if (isQuoted) {
      for (this.#at++; this.text[this.#at] !== '"'; this.#at += this.text[this.#at] === '\\' ? 2 : 1) {
        if (this.#at >= this.text.length) this.#fail()
      }
    }
    const quoted = isQuoted ? this.text.slice(start, ++this.#at) : `"${this.#take(bareKey)!}"`
    const key = isValidJson(quoted) ? unquoteJson(quoted) : this.#fail()
    return isQuoted || identifier.test(key) ? { step: 'member', key } : this.#fail()
  }

  #subscript(): Leg {
    this.#take(spaces)
    const leg: Leg = this.#wildcard() ? { step: 'elements' } : this.#indexes()
    this.#take(spaces)
    this.#expect(']')
    return leg
  }

  #indexes(): Leg {
    const first = this.#index()
    const isRange = this.#take(spaces) !== '' && this.#take(/to(?=[^])/y) !== undefined && this.#take(spaces) !== ''
    if (!isRange) return { step: 'index', first, last: first }
    const last = this.#index()
    if (first < 0 === last < 0 && first > last) this.#fail()
    this.#isMultiple = true
    return { step: 'range', first, last }
  }

  #index(): number {
    const start = this.#at
    const isFromEnd = this.#take(/last(?=[^])/y) !== undefined
    if (isFromEnd) {
      this.#take(spaces)
      if (this.#take(/-/y) === undefined) return -1
      this.#take(spaces)
    }
    const index = Number(this.#take(/\d+/y))
    if (!(index < 2 ** 32) || this.#at === this.text.length) this.#fail(start)
    return isFromEnd ? -1 - index : index
  }

  #descendants(): Leg {
    this.#expect('*')
    if (this.text[this.#at] === '*') this.#fail()
    this.#isMultiple = true
    return { step: 'descendants' }
  }

  #wildcard(): boolean {
    const isFound = this.#take(/\*/y) !== undefined
    this.#isMultiple ||= isFound
    return isFound
  }

  #expect(mark: string): void {
    if (this.#at >= this.text.length || this.text[this.#at++] !== mark) this.#fail()
  }

  #take(pattern: RegExp): Bytes | undefined {
    pattern.lastIndex = this.#at
    const taken = pattern.exec(this.text)?.[0]
    this.#at += taken?.length ?? 0
    return taken
  }

  #fail(position = this.#at): never {
    throw new SqlError(3143, `Invalid JSON path expression. The error is around character position ${position}.`)
  }
}

/** @throws SqlError */
export const parsePath = (text: Bytes): JsonPath => new PathParser(text).parse()

export const fromStart = (index: number, array: Json): number => (index < 0 ? array.count + index : index)

/** Adds what one leg selects below `json`. A value that was found before keeps its place. */
function follow(json: Json, leg: Leg, found: Map<number, Json>): void {
  const add = (value: Json | undefined): void => {
    if (value !== undefined) found.set(value.at, value)
  }
  switch (leg.step) {
    case 'member':
      if (json.isObject) (leg.key === '*' ? json.children() : [json.member(leg.key)]).forEach(add)
      return
    case 'elements':
      if (json.isArray) json.children().forEach(add)
      return
    case 'descendants':
      if (found.has(json.at)) return
      add(json)
      if (json.isContainer) for (const child of json.children()) follow(child, leg, found)
      return
    default: {
      // A value that is not an array is treated as a one-element array.
      if (!json.isArray) return add(leg.first === 0 && leg.last >= -1 ? json : undefined)
      const first = fromStart(leg.first, json)
      const last = Math.min(fromStart(leg.last, json), json.count - 1)
      for (let index = first; first >= 0 && index <= last; index++) add(json.child(index))
    }
  }
}

/** The values that the legs select, each once. A leg visits a value at most once, so wildcards cannot multiply the work. */
export function select(document: Json, legs: readonly Leg[], checkpoint: () => void): Json[] {
  let current = [document]
  for (const leg of legs) {
    if (current.length > 1) checkpoint()
    const found = new Map<number, Json>()
    for (const json of current) follow(json, leg, found)
    current = [...found.values()]
  }
  return current
}
