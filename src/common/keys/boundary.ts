import { concatBytes } from '../encoding/bytes.js'
import { limits } from '../flow/limits.js'
import { ceilDecoded, decodeBytes, encodeBytes } from '../encoding/memcomparable.js'
import { isInSharedSpace, sharedSpace } from './row-kinds.js'

/** Mode bytes of API v2: `r` raw keys, `x` keys of transactions; a keyspace of 3 bytes follows. */
const modes: ReadonlySet<number> = new Set([0x72, 0x78])
const prefixBytes = 4

/** TiDB's unprefixed keys start with `m` or `t`. `n` and `u` end these ranges. */
const isTidbBoundary = (key: Uint8Array): boolean =>
  key[0] === 0x6d || key[0] === 0x74 || (key.length === 1 && (key[0] === 0x6e || key[0] === 0x75))

/** Strips any timestamp from a row's key. @returns the engine key, or undefined if it is not a valid region boundary */
export function boundaryOf(row: Uint8Array): Uint8Array | undefined {
  const key = row.subarray(0, decodeBytes(row)?.taken ?? 0)
  return validateBoundary(key) === undefined ? key : undefined
}

/**
 * Validates a region boundary. Clients decode boundaries and continue from them, so each must encode a valid key or the start
 * of a keyspace. An invalid boundary would stay forever.
 * @returns the reason if it is invalid
 */
export function validateBoundary(engineKey: Uint8Array): string | undefined {
  const decoded = decodeBytes(engineKey)
  if (decoded === undefined || decoded.taken !== engineKey.length)
    return 'it is not memcomparable, as region boundaries are'
  const { plain } = decoded
  if (!isTidbBoundary(plain) && (!modes.has(plain[0] ?? 0) || plain.length < prefixBytes))
    return 'it does not start with `r` or `x` and a keyspace of 3 bytes'
  if (plain.length > prefixBytes + limits.keyBytesMax)
    return `it is longer than a key may be (${limits.keyBytesMax} bytes)`
  return undefined
}

/** A repaired boundary is cut to this length, so that it stays a valid key when it is encoded twice. */
const repairedKeyBytesMax = 4_096

/**
 * Transactional API V1 clients decode each boundary of their view. They fail on one that is not memcomparable, and take the encoded
 * empty key for "no bound".
 * @returns `engineKey` itself if they can use it or never see it, else the next boundary that they can use
 */
export function txnBoundaryOf(engineKey: Uint8Array): Uint8Array {
  if (!isInSharedSpace(engineKey)) return engineKey
  const seen = ceilDecoded(engineKey).subarray(sharedSpace.length)
  const decoded = decodeBytes(seen)
  if (seen.length === 0 || (decoded?.taken === seen.length && decoded.plain.length > 0)) return engineKey
  const key = ceilDecoded(seen).subarray(0, repairedKeyBytesMax)
  return encodeBytes(concatBytes(sharedSpace, encodeBytes(key.length === 0 ? Uint8Array.of(0) : key)))
}

/** Validates a region boundary while the API V1 key space holds transactional data. @returns the reason if it is invalid */
export const validateTxnBoundary = (engineKey: Uint8Array): string | undefined =>
  txnBoundaryOf(engineKey) === engineKey
    ? undefined
    : 'the API V1 key space holds transactional data, whose clients fail on such a boundary: use a non-empty key in memcomparable encoding'
