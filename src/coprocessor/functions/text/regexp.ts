// Regular expressions in RE2's syntax, which TiDB also uses. One search takes time linear in the text.
import type { Matcher, RE2JS } from 're2js'
import { optional, variadic, type Call, type Family, type Signature } from '../../expr/signature.js'
import { loadRe2 } from '../../libraries.js'
import { collationOf } from '../../types/collation.js'
import type { Context, Host } from '../../types/context.js'
import { SqlError } from '../../types/errors.js'
import type { Kind } from '../../types/field-type.js'
import { characterCount, isValidUtf8, skipCharacters } from '../../types/utf8.js'
import { arrayOf, decodeUtf8, wrapInt, type Bytes, type Int, type Values } from '../../types/values.js'
import { Pieces } from './result-size.js'

/** The size limit of a regular expression, because compiling one cannot be cancelled. */
export const patternBytesMax = 65_536
/** The work between two cancellation checks of a search, in bytes of text times instructions of the pattern. */
const stepsPerCheckpoint = 1 << 20
const instructionBytes = 100

function fail(reason: string): never {
  throw new SqlError(1139, `Got error '${[...reason].slice(0, 64).join('')}' from regexp`)
}

function compile(pattern: Bytes, matchType: Bytes, ignoresCase: boolean): RE2JS {
  if (/[^icms]/.test(matchType)) fail('Invalid match type')
  if (pattern.length > patternBytesMax)
    fail(`pattern of ${pattern.length} bytes is over the limit of ${patternBytesMax}`)
  if (!isValidUtf8(pattern)) fail('error parsing regexp: invalid UTF-8')
  const caseOrder = matchType.lastIndexOf('i') - matchType.lastIndexOf('c')
  const isCaseless = caseOrder === 0 ? ignoresCase : caseOrder > 0
  const flags = (isCaseless ? 'i' : '') + ['m', 's'].filter(flag => matchType.includes(flag)).join('')
  const library = loadRe2()
  try {
    return library.RE2JS.compile((flags === '' ? '' : `(?${flags})`) + decodeUtf8(pattern))
  } catch (error) {
    if (error instanceof library.RE2JSException)
      fail(error.message.endsWith('`') ? error.message : `${error.message}: \`\``)
    throw error
  }
}

/**
 * The library has no way to cancel a search, so a long one reads its text through a proxy that calls `checkpoint`. Version 2.14 refuses
 * a proxy, so package.json has an older one.
 */
function inputOf(text: Bytes, regex: RE2JS, host: Host): Uint8Array {
  const readsPerCheckpoint = Math.ceil(stepsPerCheckpoint / regex.programSize())
  if (text.length <= Math.min(readsPerCheckpoint, 4096)) return arrayOf(text)
  let reads = 0
  return new Proxy(arrayOf(text), {
    get(bytes, key) {
      if (++reads % readsPerCheckpoint === 0) host.checkpoint()
      const value: unknown = Reflect.get(bytes, key)
      return typeof value === 'function' ? (value.bind(bytes) as unknown) : value
    },
  })
}

/** A pattern that is ready to search one row's text. */
interface Search {
  readonly test: (text: Bytes) => boolean
  /** Yields the same object for each match. An empty match directly after another match does not count. */
  readonly matches: (text: Bytes) => Generator<Matcher>
}

function searchOf(regex: RE2JS, host: Host): Search {
  return {
    test: text => regex.test(inputOf(text, regex, host)),
    *matches(text) {
      const matcher = regex.matcher(inputOf(text, regex, host))
      for (let end = -1; matcher.find(); end = matcher.end()) {
        host.checkpoint()
        if (matcher.end() !== end) yield matcher
      }
    },
  }
}

/** Whether the call's collation ignores case. Without TiDB's new collation framework, the first argument's collation id decides. */
function ignoresCase({ type, args }: Call): boolean {
  const id = type.collation < 0 ? type.collation : args[0]!.type.collation
  return id < 0 ? collationOf(id).characterKey !== undefined : [28, 33, 45, 192, 224, 255].includes(id)
}

/** Defines a REGEXP function. @param kinds  of its arguments: text and pattern first, match type last. Integers are read as signed. */
function searching<Result extends Kind>(
  kinds: readonly Kind[],
  countMin: number,
  result: Result,
  compute: (context: Context, search: () => Search, text: Bytes, ...rest: never[]) => Values[Result] | null,
): Signature {
  return variadic(optional(kinds, countMin), result, call => {
    const { context } = call
    const isCaseless = ignoresCase(call)
    let latest: { pattern: Bytes; matchType: Bytes; search: Search } | undefined
    return values => {
      if (values.includes(null)) return null
      const [text, pattern] = values as [Bytes, Bytes]
      const matchType = (values[kinds.length - 1] ?? '') as Bytes
      if (pattern === '') fail('Empty pattern is invalid')
      const search = (): Search => {
        if (latest?.pattern === pattern && latest.matchType === matchType) return latest.search
        context.host.checkpoint()
        const regex = compile(pattern, matchType, isCaseless)
        context.host.allocate(regex.programSize() * instructionBytes)
        return (latest = { pattern, matchType, search: searchOf(regex, context.host) }).search
      }
      const rest = values
        .slice(2)
        .map(value => (typeof value === 'string' ? value : Number(wrapInt(value as Int, false))))
      return compute(context, search, text, ...(rest as never[]))
    }
  })
}

/** @returns the byte offset of a position, which counts characters from 1 */
function offsetOf(text: Bytes, position: number): number {
  if (position === 1) return 0
  if (position < 1 || position > characterCount(text)) fail('Index out of bounds in regular expression search')
  return skipCharacters(text, position - 1)
}

function nthMatch(search: Search, text: Bytes, occurrence: number): Matcher | undefined {
  let count = 0
  for (const match of search.matches(text)) if (++count >= occurrence) return match
  return undefined
}

function substr(_: Context, search: () => Search, text: Bytes, position = 1, occurrence = 1): Bytes | null {
  const rest = text.slice(offsetOf(text, position))
  const match = nthMatch(search(), rest, occurrence)
  return match === undefined ? null : rest.slice(match.start(), match.end())
}

function instr(_: Context, search: () => Search, text: Bytes, position = 1, occurrence = 1, returnsEnd = 0): number {
  const rest = text === '' && position > 0 ? '' : text.slice(offsetOf(text, position))
  if (returnsEnd !== 0 && returnsEnd !== 1) fail('Incorrect arguments to regexp_instr: return_option must be 1 or 0')
  const match = nthMatch(search(), rest, occurrence)
  return match === undefined
    ? 0
    : position + characterCount(rest.slice(0, returnsEnd === 1 ? match.end() : match.start()))
}

/** In the replacement, a backslash before a digit stands for that group, and before anything else is dropped. */
function addReplacement(pieces: Pieces, replacement: Bytes, text: Bytes, match: Matcher): void {
  for (const [part] of replacement.matchAll(/[^\\]+|\\[^]/g)) {
    if (!/^\\\d/.test(part)) {
      pieces.add(part[0] === '\\' ? part[1]! : part)
      continue
    }
    const group = Number(part[1])
    if (group > match.groupCount()) fail('Substitution number is out of range')
    pieces.add(text.slice(match.start(group), match.end(group)))
  }
}

/** @param occurrence  0 replaces every match */
function replace(
  context: Context,
  search: () => Search,
  text: Bytes,
  replacement: Bytes,
  position = 1,
  occurrence = 0,
): Bytes | null {
  const offset = offsetOf(text, position)
  const rest = text.slice(offset)
  const pieces = new Pieces(context)
  let copied = 0
  let count = 0
  for (const match of search().matches(rest)) {
    if (++count < occurrence) continue
    pieces.add(text.slice(copied, offset + match.start()))
    addReplacement(pieces, replacement, rest, match)
    copied = offset + match.end()
    if (occurrence !== 0 || pieces.isTooLarge) break
  }
  pieces.add(text.slice(copied))
  return pieces.finish('regexp_replace')
}

const regexpLike = searching(['string', 'string', 'string'], 2, 'int', (_, search, text) =>
  search().test(text) ? 1 : 0,
)

export const regexp: Family = {
  RegexpSig: regexpLike,
  RegexpUTF8Sig: regexpLike,
  RegexpLikeSig: regexpLike,
  RegexpSubstrSig: searching(['string', 'string', 'int', 'int', 'string'], 2, 'string', substr),
  RegexpInStrSig: searching(['string', 'string', 'int', 'int', 'int', 'string'], 2, 'int', instr),
  RegexpReplaceSig: searching(['string', 'string', 'string', 'int', 'int', 'string'], 3, 'string', replace),
}
