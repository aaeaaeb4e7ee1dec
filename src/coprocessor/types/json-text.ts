import { Duration } from './duration.js'
import { SqlError } from './errors.js'
import {
  jsonArray,
  jsonBoolean,
  jsonDepthMax,
  jsonDouble,
  jsonInt,
  jsonNull,
  jsonObject,
  jsonString,
  JsonType,
  tooDeep,
  type Json,
} from './json.js'
import { encodeCodePoint, isValidUtf8, mapCharacters, replacementCharacter, wellFormed } from './utf8.js'
import { arrayOf, int64Max, int64Min, uint64Max, type Bytes } from './values.js'

const needsEscape = /["\\\x00-\x1f]|\xe2\x80[\xa8\xa9]/
const endOfPlainText = /["\\\x00-\x1f]/g

const escapes: Readonly<Record<number, string>> = { 0x22: '\\"', 0x5c: '\\\\', 0x0a: '\\n', 0x0d: '\\r', 0x09: '\\t' }
const unescapes: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' }

function quote(text: Bytes, checkpoint?: () => void): Bytes {
  if (!needsEscape.test(text) && isValidUtf8(text)) return `"${text}"`
  return `"${mapCharacters(
    text,
    (point, at, width) => {
      const isUnsafe =
        point < 0x20 || point === 0x2028 || point === 0x2029 || (point === replacementCharacter && width === 1)
      return escapes[point] ?? (isUnsafe ? `\\u${point.toString(16).padStart(4, '0')}` : text.slice(at, at + width))
    },
    checkpoint,
  )}"`
}

/** The text of a value as TiDB prints it. It calls `checkpoint` regularly in a large document. */
export function formatJson(json: Json, checkpoint?: () => void): Bytes {
  switch (json.type) {
    case JsonType.literal:
      return String(json.literal)
    case JsonType.int:
    case JsonType.unsigned:
    case JsonType.double:
      return Object.is(json.number, -0) ? '-0' : String(json.number)
    case JsonType.string:
      return quote(json.bytes, checkpoint)
    case JsonType.opaque:
      return `"base64:type${json.opaqueType}:${arrayOf(json.bytes).toString('base64')}"`
    case JsonType.array:
    case JsonType.object: {
      const parts = Array.from({ length: json.count }, (_, index) => {
        if (index % 1024 === 1023) checkpoint?.()
        return (json.isObject ? `${quote(json.key(index))}: ` : '') + formatJson(json.child(index), checkpoint)
      })
      return json.isObject ? `{${parts.join(', ')}}` : `[${parts.join(', ')}]`
    }
    case JsonType.duration:
      return `"${new Duration(json.duration.nanos, 6).toString()}"`
    default:
      return `"${json.time(6).toString()}"`
  }
}

/** @throws SqlError */
export function parseJson(text: Bytes, checkpoint?: () => void): Json {
  if (text === '') throw new SqlError(3140, 'Invalid JSON text: The document is empty')
  if (!isValidJson(text, checkpoint))
    throw new SqlError(3140, 'Invalid JSON text: The document root must not be followed by other values.')
  const tokens = new Tokens(wellFormed(text, checkpoint), checkpoint)
  return build(tokens, tokens.next(), 0)
}

/** Text that is nested deeper is invalid, as in TiDB. */
const validDepthMax = 10_000

/** Checks the syntax without recursion. */
export function isValidJson(text: Bytes, checkpoint?: () => void): boolean {
  const tokens = new Tokens(text, checkpoint)
  const closers: string[] = []
  for (let token = tokens.next(); ;) {
    if (closers.at(-1) === '}') {
      if (token[0] !== '"' || tokens.next() !== ':') return false
      token = tokens.next()
    }
    if (token === '[' || token === '{') {
      if (closers.push(token === '[' ? ']' : '}') > validDepthMax) return false
      token = tokens.next()
      if (token !== closers.at(-1)) continue
    } else {
      if (!/^["\-\dtfn]/.test(token)) return false
      token = tokens.next()
    }
    for (; token === closers.at(-1); token = tokens.next()) closers.pop()
    if (closers.length === 0 || token !== ',') return closers.length === 0 && token === ''
    token = tokens.next()
  }
}

const simpleToken = /[ \t\n\r]*([[\]{}:,"]|true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|$)/y
const escapeSequence = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y

class Tokens {
  #at = 0
  #steps = 0
  constructor(
    readonly text: Bytes,
    readonly checkpoint?: () => void,
  ) {}

  /** @returns the text of the next token, an empty string at the end, or `?` for an invalid one */
  next(): Bytes {
    this.#step()
    const token = this.#match(simpleToken)?.[1] ?? '?'
    if (token !== '"') return token
    for (const start = this.#at - 1; ; this.#step()) {
      const stop = this.#match(endOfPlainText)?.[0]
      if (stop === '"') return this.text.slice(start, this.#at)
      this.#at--
      if (stop !== '\\' || this.#match(escapeSequence) === null) return '?'
    }
  }

  #step(): void {
    if (++this.#steps % 4096 === 0) this.checkpoint?.()
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at
    const match = pattern.exec(this.text)
    if (match !== null) this.#at = pattern.lastIndex
    return match
  }
}

/** Builds the JSON value that starts at `token`. The syntax must already have been checked. */
function build(tokens: Tokens, token: Bytes, depth: number): Json {
  if (depth > jsonDepthMax) throw tooDeep()
  if (token === '[') {
    const elements: Json[] = []
    for (let next = tokens.next(); next !== ']'; next = tokens.next())
      if (next !== ',') elements.push(build(tokens, next, depth + 1))
    return jsonArray(elements)
  }
  if (token === '{') {
    const members = new Map<Bytes, Json>()
    for (let next = tokens.next(); next !== '}'; next = tokens.next()) {
      if (next !== ',' && tokens.next() === ':') members.set(unquoteJson(next), build(tokens, tokens.next(), depth + 1))
    }
    return jsonObject(members)
  }
  if (token[0] === '"') return jsonString(unquoteJson(token))
  if (token === 'null') return jsonNull
  return token === 'true' || token === 'false' ? jsonBoolean(token === 'true') : numberOf(token)
}

/** The content of a valid string literal. */
export function unquoteJson(token: Bytes): Bytes {
  return token
    .slice(1, -1)
    .replace(/\\u([dD][89abAB]..)\\u([dD][c-fC-F]..)|\\u(....)|\\(.)/g, (...groups: (string | undefined)[]) => {
      const [, high, low, single, letter] = groups
      if (letter !== undefined) return unescapes[letter] ?? letter
      if (single === undefined)
        return encodeCodePoint(String.fromCharCode(parseInt(high!, 16), parseInt(low!, 16)).codePointAt(0)!)
      const point = parseInt(single, 16)
      return encodeCodePoint(point >= 0xd800 && point <= 0xdfff ? replacementCharacter : point)
    })
}

function numberOf(token: string): Json {
  if (/^-?\d{1,20}$/.test(token)) {
    const value = BigInt(token)
    if (value >= int64Min && value <= uint64Max) return jsonInt(value, value > int64Max)
  }
  const value = Number(token)
  if (!Number.isFinite(value))
    throw new SqlError(3140, `Invalid JSON text: strconv.ParseFloat: parsing "${token}": value out of range`)
  return jsonDouble(value)
}
