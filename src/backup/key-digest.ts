import type { Ts } from '../common/ids.js'
import { tsBytes, writeTs } from '../common/keys/ts-codec.js'

/** The number of keys and the sum of their hashes. It identifies a set of keys, however that was divided. */
export interface KeyDigest {
  keys: number
  sum: number
  /** A checksum of the keys with their commit timestamps. Absent if a key was added without one, or a stored part has none. */
  versions?: number | undefined
}

export const emptyDigest = (): KeyDigest => ({ keys: 0, sum: 0, versions: 0 })

function fnv(seed: number, bytes: Uint8Array): number {
  let hash = seed
  for (let at = 0; at < bytes.length; at++) hash = Math.imul(hash ^ bytes[at]!, 0x01000193)
  return hash
}

/** A final mix, so that the sum depends on every byte. */
function withHash(sum: number, hash: number): number {
  const mixed = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (sum + (mixed ^ (mixed >>> 13))) >>> 0
}

export function addKey(digest: KeyDigest, key: Uint8Array, commitTs?: Ts): void {
  const hash = fnv(0x811c9dc5, key)
  digest.keys++
  digest.sum = withHash(digest.sum, hash)
  if (commitTs === undefined || digest.versions === undefined) digest.versions = undefined
  else {
    const stored = new Uint8Array(tsBytes)
    writeTs(stored, 0, commitTs)
    digest.versions = withHash(digest.versions, fnv(hash, stored))
  }
}

export const sumDigests = (digests: readonly KeyDigest[]): KeyDigest =>
  digests.reduce(
    (total, { keys, sum, versions }) => ({
      keys: total.keys + keys,
      sum: (total.sum + sum) >>> 0,
      versions: total.versions === undefined || versions === undefined ? undefined : (total.versions + versions) >>> 0,
    }),
    emptyDigest(),
  )

export const sameDigest = (left: KeyDigest, right: KeyDigest): boolean =>
  left.keys === right.keys && left.sum === right.sum

/** Compares two digests. If both cover the versions, this also detects a value that an ingest has replaced. */
export const sameVersions = (left: KeyDigest, right: KeyDigest): boolean =>
  sameDigest(left, right) && (left.versions ?? right.versions) === (right.versions ?? left.versions)
