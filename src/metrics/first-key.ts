import { emptyBytes } from '../common/encoding/bytes.js'
import { decodeBytes } from '../common/encoding/memcomparable.js'
import type { Requests, RpcName } from '../wire/messages.js'
import { keyAt, keyFieldsOf } from '../wire/request-keys.js'

/** The API v2 key that identifies a request: its first key, or the start of its range. @returns a view; empty if it has none */
export function firstKeyOf(name: RpcName, request: Requests[RpcName]): Uint8Array {
  const [plain] = keyFieldsOf(name, 'data', 'lock', 'start')
  if (plain !== undefined) return keyAt(request, plain)
  const [encoded] = keyFieldsOf(name, 'engineStart')
  return (encoded === undefined ? undefined : decodeBytes(keyAt(request, encoded))?.plain) ?? emptyBytes
}
