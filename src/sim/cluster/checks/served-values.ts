/** Reads the values of the workload's keys from a store's response to a raw read. */
import { compareBytes, equalBytes, fromUtf8 } from '../../../common/encoding/bytes.js'
import type { Requests, Responses } from '../../../wire/messages.js'
import type { ServedValues } from '../../history.js'

export type RawRead = 'RawGet' | 'RawBatchGet' | 'RawScan'
export type RawExchange = {
  [N in RawRead]: { readonly name: N; readonly request: Requests[N]; readonly response: Responses[N] }
}[RawRead]

/** A value is a name plus padding. Only the name goes into the history. */
const nameOf = (value: Uint8Array | undefined): string | null =>
  value === undefined ? null : fromUtf8(value).split(';')[0]!

/** @returns undefined if the response says nothing about the key */
function valueOf({ name, request, response }: RawExchange, key: Uint8Array): string | null | undefined {
  if (name === 'RawGet') return equalBytes(request.key, key) ? nameOf(response.value) : undefined
  if (name === 'RawBatchGet') {
    const at = request.keys.unpack().findIndex(one => equalBytes(one, key))
    return at >= 0 && at < response.values.length ? nameOf(response.values[at]) : undefined
  }
  const { start, end, reverse } = request
  if (compareBytes(key, start) < 0 || (end.length > 0 && compareBytes(key, end) >= 0)) return undefined
  const rows = response.rows.unpack()
  const last = response.more ? rows.at(-1) : undefined
  if (last !== undefined && compareBytes(key, last.key) * (reverse ? -1 : 1) > 0) return undefined
  return nameOf(rows.find(row => equalBytes(row.key, key))?.value)
}

/** @param keys  the workload's keys in the region, each with its wire key */
export function servedValues(exchange: RawExchange, keys: ReadonlyMap<string, Uint8Array>): ServedValues {
  const values = new Map<string, string | null>()
  for (const [text, key] of keys) {
    const value = valueOf(exchange, key)
    if (value !== undefined) values.set(text, value)
  }
  return values
}
