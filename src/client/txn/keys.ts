import { rawMode } from '../../rawkv/codec.js'
import { toWireKey, toWireRange, type Bytes, type KeyRangeInput } from '../arguments.js'

/** Transactional keys begin with `x`, and raw keys with `r`, so the two never collide within a keyspace. */
const txnMode = 0x78

/** Converts a raw wire key in place. It also works for the end of the last keyspace, which is just the next mode byte. */
export function inTxnMode(key: Uint8Array): Uint8Array {
  key[0] = key[0]! + txnMode - rawMode
  return key
}

/** @throws InvalidArgumentError, LimitExceededError */
export const toTxnKey = (keyspace: number, input: Bytes): Uint8Array => inTxnMode(toWireKey(keyspace, input))

export function toTxnRange(
  keyspace: number,
  range: KeyRangeInput,
): { readonly start: Uint8Array; readonly end: Uint8Array } {
  const { start, end } = toWireRange(keyspace, range)
  return { start: inTxnMode(start), end: inTxnMode(end) }
}
