/** The keys of a change feed in each key view. */
import { emptyBytes, startsWith } from '../../common/encoding/bytes.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { userKey } from '../../mvcc/keys.js'
import { around } from '../keys/hidden-keys.js'
import { boundOf } from '../keys/txn-keys.js'
import type { V1Keys } from '../keys/v1-keys.js'

export interface FeedKeys {
  /** Converts a range of client keys, in which an empty bound is open. The result may hold no key. */
  engineRange(start: Uint8Array, end: Uint8Array): KeyRange
  /** @returns undefined for a key that this view must not show */
  clientKey(engineKey: Uint8Array): Uint8Array | undefined
}

export const v1FeedKeys: FeedKeys = {
  engineRange: (start, end) => KeyCodec.v1.engineRange(start, end),
  clientKey: engineKey => KeyCodec.v1.toClient(userKey(engineKey)),
}

/** Above all transactional keys, which start with `m`, `t` or `x`. */
const txnKeysEnd = Uint8Array.of(0x79)

/** @param hiddenKeys  the V1 view, while its keys are hidden from this port */
export const v2FeedKeys = (hiddenKeys: () => V1Keys | undefined): FeedKeys => ({
  engineRange: (startKey, endKey) => {
    const range = { start: boundOf(startKey), end: boundOf(endKey.length === 0 ? txnKeysEnd : endKey) }
    const hidden = hiddenKeys()
    if (hidden === undefined) return range
    // A range with keys on both sides of the hidden ones stays whole, and `clientKey` drops their rows.
    const parts = around(hidden, range)
    return { start: parts[0]?.start ?? range.end, end: parts.at(-1)?.end ?? range.end }
  },
  clientKey: engineKey => {
    const key = userKey(engineKey)
    const hidden = hiddenKeys()
    return hidden !== undefined && startsWith(key, hidden.raw(emptyBytes)) ? undefined : key
  },
})

function decodedBound(bound: Uint8Array): Uint8Array | undefined {
  if (bound.length === 0) return bound
  const decoded = decodeBytes(bound)
  return decoded?.taken === bound.length ? decoded.plain : undefined
}

/**
 * The client keys that the bounds of a request mean. The protocol wants them memcomparable, and TiKV serves the whole region if either
 * is not. The Java clients send them unencoded. They get exactly their range, because an ingest into any other key of the region,
 * such as an index that TiDB builds, would conflict with a wider subscription.
 *
 * @param mayBeUnencoded  the consumer announces a version as old as the Java clients do
 */
export function clientBounds(
  startKey: Uint8Array,
  endKey: Uint8Array,
  mayBeUnencoded: boolean,
): readonly [start: Uint8Array, end: Uint8Array] {
  const start = decodedBound(startKey)
  const end = decodedBound(endKey)
  if (start !== undefined && end !== undefined) return [start, end]
  return mayBeUnencoded ? [startKey, endKey] : [emptyBytes, emptyBytes]
}
