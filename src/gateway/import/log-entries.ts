/** Converts entries in TiKV's MVCC encoding to the rows of KvReplay. All functions throw Refused or LogFormatError. */
import { compareBytes, concatBytes, emptyBytes, startsWith, toHex } from '../../common/encoding/bytes.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import type { Row } from '../../common/encoding/rows.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { replayedRow, ReplayKind } from '../../meta/files/replayed-rows.js'
import { damaged } from '../../logbackup/format/codec.js'
import { decodeCommitRecord, splitVersionKey } from '../../logbackup/format/entries.js'
import type { KVMeta, RewriteRule } from '../../kvproto/generated/import_sstpb.js'
import { importCodecOf } from '../keys/import-keys.js'
import type { V1Keys } from '../keys/v1-keys.js'

/** The fields that may follow the start timestamp of a commit record, by tag: their fixed size, and whether a varint follows. */
const taggedFields: Readonly<Record<string, readonly [number, boolean]>> = {
  R: [0, false],
  F: [8, false],
  l: [8, true],
  S: [0, true],
}

function afterVarint(bytes: Uint8Array, from: number): number {
  let at = from
  while ((bytes[at] ?? 0) >= 0x80) at++
  return at + 1
}

/** Whether a commit record consists of known fields. BR writes a short value of over 255 bytes with a wrong length. */
export function isWholeRecord(record: Uint8Array): boolean {
  let at = afterVarint(record, 1)
  if (record[at] === 0x76) at += 2 + (record[at + 1] ?? 0)
  while (at < record.length) {
    const field = taggedFields[String.fromCharCode(record[at]!)]
    if (field === undefined) return false
    at = field[1] ? afterVarint(record, at + 1 + field[0]) : at + 1 + field[0]
  }
  return at === record.length
}

/** The client's key in an entry's key; undefined if that is not a memcomparable key with a timestamp. */
export function clientKeyOf(versionKey: Uint8Array): Uint8Array | undefined {
  const decoded = decodeBytes(versionKey)
  return decoded?.taken === versionKey.length - 8 ? decoded.plain : undefined
}

export type PartKind = Pick<KVMeta, 'cf' | 'isDelete'>

/** @returns undefined for an entry that changes no row: a Lock or Rollback record, its removal, or an empty value */
export function replayedEntry(v1Keys: V1Keys | undefined, { cf, isDelete }: PartKind, entry: Row): Row | undefined {
  const clientKey = clientKeyOf(entry.key)
  if (clientKey === undefined)
    throw damaged(`${toHex(entry.key.subarray(0, 64))} is not an encoded key with a timestamp`)
  const [key, { ts }] = [importCodecOf(v1Keys, clientKey).toStored(clientKey), splitVersionKey(entry.key)]
  if (isDelete) return cf === 'write' ? undefined : replayedRow({ kind: ReplayKind.removeValue, key, ts, startTs: ts })
  if (entry.value.length === 0) return undefined
  if (cf !== 'write') return replayedRow({ kind: ReplayKind.value, key, ts, startTs: ts, value: entry.value })
  const { type, startTs, shortValue } = decodeCommitRecord(entry.value)
  if (type === 'delete') return replayedRow({ kind: ReplayKind.delete, key, ts, startTs })
  if (type !== 'put') return undefined
  const kind = shortValue === undefined ? ReplayKind.longPut : ReplayKind.put
  return replayedRow({ kind, key, ts, startTs, value: shortValue })
}

/** Rewrites the key of a part's entry. @returns undefined if it is outside the part's interval or key range */
export function selectedEntry(meta: KVMeta, rule: RewriteRule | undefined, { key, value }: Row): Row | undefined {
  const { ts } = splitVersionKey(key)
  if (ts < meta.startTs || ts > meta.restoreTs) return undefined
  const { oldKeyPrefix = emptyBytes, newKeyPrefix = emptyBytes } = rule ?? {}
  if (!startsWith(key, oldKeyPrefix))
    throw damaged(`the key ${toHex(key.subarray(0, 64))} lacks the prefix ${toHex(oldKeyPrefix)} of its rewrite rule`)
  const rewritten = concatBytes(newKeyPrefix, key.subarray(oldKeyPrefix.length))
  // All versions of a key are in one region, so the timestamp takes no part in the comparison.
  const encoded = splitVersionKey(rewritten).key
  const isInside = compareBytes(encoded, meta.startKey) >= 0 && isBeforeEnd(encoded, meta.endKey)
  return isInside ? { key: rewritten, value } : undefined
}
