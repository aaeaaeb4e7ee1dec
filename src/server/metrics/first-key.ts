import { emptyBytes } from '../../common/encoding/bytes.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import { keyHeaderBytes, keyLengthAt, PackedKeys } from '../../common/encoding/packed-keys.js'
import type { Requests, RpcName } from '../../wire/messages.js'

/** The API v2 key that identifies a request: its first key, or the start of its range. @returns a view; empty if it has none */
export function firstKeyOf(name: RpcName, request: Requests[RpcName]): Uint8Array {
  if ('key' in request) return request.key
  if ('start' in request)
    return name.startsWith('Raw') ? request.start : (decodeBytes(request.start)?.plain ?? emptyBytes)
  if ('pairs' in request) return request.pairs[0]?.key ?? emptyBytes
  if ('mutations' in request) return request.mutations[0]?.key ?? emptyBytes
  if (!('keys' in request)) return 'primary' in request ? request.primary : emptyBytes
  const { keys } = request
  if (keys instanceof PackedKeys)
    return keys.bytes.subarray(keyHeaderBytes, keyHeaderBytes + keyLengthAt(keys.bytes, 0))
  const [first = emptyBytes] = keys
  return 'key' in first ? first.key : first
}
