/** Converts a search query to an engine key. It accepts the spellings that key-label.ts prints. */
import { concatBytes, emptyBytes, fromHex, utf8 } from '../common/encoding/bytes.js'
import { invalid } from '../common/http/api-error.js'
import { parameter } from '../common/http/input.js'
import { KeyCodec } from '../common/keys/key-codec.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { keyspaceMax, sharedSpace, wireKey } from '../rawkv/codec.js'
import type { KeyKind } from './api.js'

const textLengthMax = 8_192
const tablePattern = /^(?:tidb\s+)?(?:table|t)?[\s_]*(\d+)(?:[\s_]*(row|r|index|i)[\s_]*(-?\d+)?)?$/i

/** @throws ApiError */
export function engineKeyOfQuery(kind: Exclude<KeyKind, 'region'>, query: URLSearchParams): Uint8Array {
  const input = parameter(query, 'key')
  const text = input.text()
  if (text.length > textLengthMax) throw invalid(`the key has ${text.length} characters; the limit is ${textLengthMax}`)
  const given = parameter(query, 'keyspace')
  const keyspace = given.or(0).integer(0, keyspaceMax)
  const ofKeyspace = (key: Uint8Array): Uint8Array =>
    encodeBytes(concatBytes(KeyCodec.keyspace(keyspace).layout.prefix, key))
  switch (kind) {
    case 'raw':
      return encodeBytes(wireKey(keyspace, bytesOf(text)))
    case 'txn':
      return ofKeyspace(bytesOf(text))
    case 'raw-v1':
      return encodeBytes(concatBytes(sharedSpace, bytesOf(text)))
    case 'txn-v1':
      return KeyCodec.v1.toEngine(bytesOf(text))
    case 'tidb':
      return KeyCodec.v1.toEngine(tableKeyOf(text))
    case 'tidb-v2':
      return given.isGiven ? ofKeyspace(tableKeyOf(text)) : KeyCodec.unprefixed.toEngine(tableKeyOf(text))
    case 'engine':
      return input.hex()
  }
}

/** `\xff` is a byte and `\u{202e}` a character. Any other backslash stands for itself. `x'6b00'` is the CLI's spelling of a key. */
function bytesOf(text: string): Uint8Array {
  const digits = /^x'((?:[0-9a-f]{2})*)'$/i.exec(text)?.[1]
  if (digits !== undefined) return fromHex(digits)!
  return concatBytes(
    ...text.split(/(\\x[0-9a-f]{2}|\\u\{(?:10|[0-9a-f])?[0-9a-f]{1,4}\})/i).map((part, at) => {
      if (at % 2 === 0) return utf8(part)
      const code = parseInt(part.replace(/^\\(x|u\{)/i, ''), 16)
      return part.length === 4 ? Uint8Array.of(code) : utf8(String.fromCodePoint(code))
    }),
  )
}

function tableKeyOf(text: string): Uint8Array {
  const [, table, part, id] = tablePattern.exec(text.trim()) ?? []
  if (table === undefined) throw invalid('a TiDB key must look like "table 45", "table 45 row 7" or "table 45 index 2"')
  const marker = part === undefined ? emptyBytes : utf8(`_${part[0]!.toLowerCase()}`)
  return concatBytes(utf8('t'), idBytes(table), marker, id === undefined ? emptyBytes : idBytes(id))
}

function idBytes(digits: string): Uint8Array {
  const id = BigInt(digits)
  if (BigInt.asIntN(64, id) !== id) throw invalid(`${digits.substring(0, 40)} does not fit in a signed 64-bit id`)
  const bytes = new Uint8Array(8)
  new DataView(bytes.buffer).setBigUint64(0, id + 2n ** 63n)
  return bytes
}
