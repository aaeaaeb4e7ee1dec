import { utf8 } from '../encoding/bytes.js'
import { encodeBytes } from '../encoding/memcomparable.js'
import type { KeyRange } from './key-range.js'
import { tsBytes } from './ts-codec.js'

/** All transactional engine keys: TiDB's unprefixed ones, and those of every keyspace, which include the V1 view. */
export const txnRanges: readonly KeyRange[] = ['mn', 'tu', 'xy'].map(pair => ({
  start: encodeBytes(utf8(pair[0]!)),
  end: encodeBytes(utf8(pair[1]!)),
}))

/** The prefix under which clients of API V1 keep both raw and transactional keys (gateway/keys/v1-keys.ts). */
export const sharedSpace = Uint8Array.of(0x78, 0xff, 0xff, 0xfe)

/** Whether a wire key or an engine key has the API V1 prefix. Memcomparable encoding leaves the first eight bytes unchanged. */
export const isInSharedSpace = (key: Uint8Array): boolean => sharedSpace.every((byte, at) => key[at] === byte)

/**
 * CF default holds raw values and the long values of transactions, and the key length tells them apart: an engine key consists of
 * groups of nine bytes, and a transaction appends its start timestamp.
 */
export const isTxnValueKey = (keyBytes: number): boolean => keyBytes % 9 === tsBytes
