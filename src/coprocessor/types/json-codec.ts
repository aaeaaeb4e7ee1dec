import { DecodeError } from './errors.js'
import { headerBytes, Json, JsonType, keyEntryBytes, uint16At, uint32At, valueEntryBytes } from './json.js'
import type { Bytes } from './values.js'

/** TiDB limits most documents to 100 levels, but JSON_MERGE can exceed that. */
export const storedJsonDepthMax = 256

/** Encodes a value in TiDB's binary JSON format: the type byte, then the body. */
export const encodeJson = (json: Json): Bytes => String.fromCharCode(json.type) + json.body

/**
 * Decodes and validates the document whose type byte is at `at`. It takes `1 + size` bytes; more may follow.
 * @throws DecodeError
 */
export function decodeJson(data: Bytes, at = 0): Json {
  const json = new Json(data.charCodeAt(at), data, at + 1)
  validate(json, data.length, 0)
  return json
}

const knownTypes = new Set<number>(Object.values(JsonType))

function corrupt(problem: string): never {
  throw new DecodeError(`a binary JSON value is corrupt: ${problem}`)
}

/** Values must not overlap, so that the work of any later traversal is linear in the size. @returns the end of the value */
function validate(json: Json, limit: number, depth: number): number {
  if (!knownTypes.has(json.type)) corrupt(`type ${json.type} is unknown`)
  const { data, at } = json
  const end = at + json.size
  if (!(end <= limit)) corrupt('it is truncated')
  if (json.type === JsonType.literal && data.charCodeAt(at) > 2) corrupt('a literal is unknown')
  if (!json.isContainer) return end
  if (depth >= storedJsonDepthMax)
    throw new DecodeError(`a JSON value is nested more than ${storedJsonDepthMax} levels deep`)
  const { count } = json
  const keyCount = json.isObject ? count : 0
  let used = at + headerBytes + keyCount * keyEntryBytes + count * valueEntryBytes
  for (let index = 0; index < keyCount && used <= end; index++) {
    const entry = at + headerBytes + index * keyEntryBytes
    const start = at + uint32At(data, entry)
    if (start < used) corrupt('keys overlap')
    used = start + uint16At(data, entry + 4)
  }
  if (used > end) corrupt('its entries exceed its size')
  for (let index = 0; index < count; index++) {
    const child = json.child(index)
    const isInline = child.type === JsonType.literal
    if (!isInline && child.at < used) corrupt('values overlap')
    const childEnd = validate(child, end, depth + 1)
    if (!isInline) used = childEnd
  }
  return end
}
