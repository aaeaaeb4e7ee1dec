/** Typed keys (`txnKeys` and `rawKeys`) on the command line, spelled as in the client's errors: `seat("A", 12)`. */
import { codes, pushDouble, pushInteger, pushTerminated, typedKeyText } from '../../client/tuple-encoding.js'
import { concatBytes, equalBytes, fromHex, utf8 } from '../../common/encoding/bytes.js'
import { safe } from '../output.js'

const elementPattern = /\s*("(?:[^"\\]|\\.)*"|[^\s,"]+)\s*(?:,|$)/gsy

function jsonString(text: string): Uint8Array | undefined {
  try {
    return utf8(JSON.parse(text) as string)
  } catch {
    return undefined
  }
}

/** @returns false if the text is not an element */
function pushElement(text: string, into: number[]): boolean {
  const hex = /^x'(.*)'$/.exec(text)?.[1]
  const bytes = text.startsWith('"') ? jsonString(text) : hex === undefined ? undefined : fromHex(hex)
  if (bytes !== undefined) pushTerminated(hex === undefined ? codes.text : codes.bytes, bytes, into)
  else if (text === 'true' || text === 'false') into.push(codes[text])
  else if (/^-?\d+$/.test(text)) {
    if (BigInt(text.replace('-', '')) >= 2n ** 64n) return false
    pushInteger(BigInt(text), into)
  } else if (/^-?(\d+(\.\d+)?(e[-+]?\d+)?|Infinity)$/.test(text)) pushDouble(Number(text), into)
  else return false
  return true
}

/** @returns undefined if the text is not a typed key */
export function parseTypedKey(text: string): Uint8Array | undefined {
  const [, name, list = ''] = /^([^(]*)\((.*)\)$/s.exec(text) ?? []
  const key: number[] = []
  if (name === undefined || !pushElement(`"${name}"`, key)) return undefined
  const elements = [...list.matchAll(elementPattern)]
  const isWhole = elements.reduce((length, [matched]) => length + matched.length, 0) === list.length
  return isWhole && elements.every(([, element]) => pushElement(element!, key)) ? Uint8Array.from(key) : undefined
}

/** @returns undefined unless `parseTypedKey` reads the text back as this key. Other binary keys can look like typed ones */
export function showTypedKey(key: Uint8Array): string | undefined {
  const text = typedKeyText(key)
  const parsed = text === undefined ? undefined : parseTypedKey(text)
  return parsed !== undefined && equalBytes(parsed, key) ? safe(text!) : undefined
}

/** The keys that begin with the elements of `head`. A prefix would also match longer strings that continue with a zero byte. */
export const typedRange = (head: Uint8Array): { readonly start: Uint8Array; readonly end: Uint8Array } => ({
  start: head,
  end: concatBytes(head, Uint8Array.of(0xff)),
})

/** The typed keys that begin with the elements in `seat("A")`, or else those whose name begins with the text. */
export function typedRangeOfPrefix(text: string): ReturnType<typeof typedRange> {
  return typedRange(parseTypedKey(text) ?? concatBytes(Uint8Array.of(codes.text), utf8(text)))
}
