/** The number of keys and the sum of their hashes. It identifies a set of keys, however that was divided. */
export interface KeyDigest { keys: number; sum: number }

export const emptyDigest = (): KeyDigest => ({ keys: 0, sum: 0 })

export function addKey(digest: KeyDigest, key: Uint8Array): void {
  // FNV-1a, with a final mix so that the sum depends on every byte.
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key[at]!, 0x01000193)
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b)
  digest.keys++
  digest.sum = digest.sum + (hash ^ hash >>> 13) >>> 0
}

export const sumDigests = (digests: readonly KeyDigest[]): KeyDigest =>
  digests.reduce((total, { keys, sum }) => ({ keys: total.keys + keys, sum: total.sum + sum >>> 0 }), emptyDigest())

export const sameDigest = (left: KeyDigest, right: KeyDigest): boolean => left.keys === right.keys && left.sum === right.sum
