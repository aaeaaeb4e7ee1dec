/** Which keys a backup holds. A *space* is one keyspace of one kind, or TiDB's unprefixed `m` or `t` keys. */
import { compareBytes, prefixEnd, startsWith, toHex, utf8 } from '../common/encoding/bytes.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { sharedSpace } from '../common/keys/row-kinds.js'
import { metadataPrefixes } from '../gateway/pd/metadata-store.js'
import { keyspaceMax, wireKey } from '../rawkv/codec.js'

export type RowKind = 'txn' | 'raw'

export const prefixRange = (prefix: Uint8Array): KeyRange => ({
  start: encodeBytes(prefix),
  end: encodeBytes(prefixEnd(prefix)),
})

/** API V1 keeps both kinds in one space. */
export const dataRanges: Readonly<Record<RowKind, readonly KeyRange[]>> = {
  txn: [utf8('m'), utf8('t'), utf8('x')].map(prefixRange),
  raw: [utf8('r'), sharedSpace].map(prefixRange),
}

/** The ranges of `dataRanges.txn`, cut so that destroying one leaves the raw rows of API V1 alone. */
export const destroyableRanges: readonly KeyRange[] = dataRanges.txn.flatMap(range =>
  cutRange(range, [prefixRange(sharedSpace).start, prefixRange(sharedSpace).end]),
)

/** The length of a space's prefix, by its first byte. */
export const spaceBytesOf = (first: number | undefined): number => (first === 0x72 || first === 0x78 ? 4 : 1)
export const spaceOf = (key: Uint8Array): Uint8Array => key.subarray(0, spaceBytesOf(key[0]))

/** Where a restore keeps its record, in the last raw keyspace. */
export const restorePrefix = 'karst-restore/'
const internalPrefixes = [restorePrefix, ...metadataPrefixes].map(prefix => wireKey(keyspaceMax, utf8(prefix)))

/** The key range of the last raw keyspace, which holds the cluster's own records. */
export const internalRange = prefixRange(wireKey(keyspaceMax, utf8('')))

/** Whether a raw key describes its own cluster, and must not be copied to another. */
export const isInternal = (key: Uint8Array): boolean =>
  key[3] === 0xff && internalPrefixes.some(prefix => startsWith(key, prefix))

/** Whether clients reach the keys of a space only through a certain key view (docs/design/key-views.md). */
export const dependsOnView = (space: Uint8Array): boolean =>
  space.length === 1 || startsWith(space.subarray(1), sharedSpace.subarray(1))

export function describeSpace(space: Uint8Array): string {
  if (space.length === 1) return `TiDB's \`${String.fromCharCode(space[0]!)}\` keys`
  if (dependsOnView(space)) return 'the keys of API V1 clients and TiDB'
  return `keyspace ${(space[1]! << 16) | (space[2]! << 8) | space[3]!}`
}

export const describeKey = (kind: RowKind, key: Uint8Array): string =>
  `${kind === 'raw' ? kind : 'transactional'} key ${toHex(key.subarray(0, 48))}`

/** @param cuts  ascending */
export function cutRange({ start, end }: KeyRange, cuts: readonly Uint8Array[]): KeyRange[] {
  const inside = cuts.filter(cut => compareBytes(start, cut) < 0 && compareBytes(cut, end) < 0)
  return [start, ...inside].map((from, at) => ({ start: from, end: inside[at] ?? end }))
}
