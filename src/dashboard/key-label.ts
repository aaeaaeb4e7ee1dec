import { equalBytes, fromHex, toHex } from '../common/encoding/bytes.js'
import { ceilDecoded, decodeBytes, encodeBytes } from '../common/encoding/memcomparable.js'
import { afterAllKeys, keyBytes } from '../pd/core/key-text.js'
import type { RegionRecord } from '../pd/core/regions/region-record.js'
import { ceilWireKey, rawMode, sharedSpace, wirePrefixBytes } from '../rawkv/codec.js'
import type { KeyLabel, RangeLabel } from './api.js'
import { clipped, printable } from './format.js'

/** Engine keys are cut to this length, in whole 9-byte groups. A response has hundreds of keys, and two must fit into a URL. */
const labelBytesMax = 9 * 64
const textLengthMax = 120
const txnMode = 0x78
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true })

type Spell = (bytes: Uint8Array) => string

/** @param border  an engine key in the string form of pd/core/key-text.ts */
export function borderLabel(border: string): KeyLabel {
  if (border === '' || border === afterAllKeys) return { hex: '', space: '', text: border === '' ? '-∞' : '∞' }
  return labelOf(keyBytes(border.substring(0, labelBytesMax)), border.length > labelBytesMax, escaped)
}

/** Rebuilds the label of a binary key, formatting its bytes with `spell`. */
export function respelled(label: KeyLabel, spell: Spell): KeyLabel {
  const bytes = fromHex(label.hex)
  if (!bytes?.length || !label.text.includes('\\')) return label
  return labelOf(bytes, bytes.length === labelBytesMax, part => (part.length === 0 ? '' : spell(part)))
}

function labelOf(bytes: Uint8Array, isCut: boolean, spell: Spell): KeyLabel {
  const key = isCut ? ceilWireKey(bytes) : decodeBytes(bytes)?.plain
  const { space, text } = key === undefined ? { space: '', text: spell(bytes) } : decode(key, spell)
  return { hex: toHex(bytes), space, text: clipped(text, textLengthMax) }
}

export const rangeLabel = ({ start, end }: RegionRecord): RangeLabel => ({
  start: borderLabel(start),
  end: borderLabel(end || afterAllKeys),
})

/** @param key  a wire key, with its mode and keyspace prefix */
export const keyLabel = (key: Uint8Array): KeyLabel =>
  borderLabel(String.fromCharCode(...encodeBytes(key.subarray(0, labelBytesMax))))

function decode(key: Uint8Array, spell: Spell): Omit<KeyLabel, 'hex'> {
  const [mode, high = 0, middle = 0, low] = key
  // Without a keyspace, TiDB's keys are stored as they are (common/keys/key-codec.ts).
  const unprefixed = tableText(key, spell) ?? metaText(key, spell)
  if (unprefixed !== undefined) return { space: 'TiDB-v2', text: unprefixed }
  if (low === undefined || (mode !== rawMode && mode !== txnMode)) return { space: '', text: spell(key) }
  const rest = key.subarray(wirePrefixBytes)
  // API version 1 has one space, in which the keys of transactions are encoded once more (gateway/keys/v1-keys.ts).
  const isApiV1 = equalBytes(key.subarray(0, wirePrefixBytes), sharedSpace)
  const ofTxn = isApiV1 ? (decodeBytes(rest)?.plain ?? clippedTableKey(rest)) : mode === txnMode ? rest : undefined
  const keyspace = (high << 16) | (middle << 8) | low
  const ofTable = ofTxn && (tableText(ofTxn, spell) ?? metaText(ofTxn, spell))
  const kind = ofTable !== undefined ? 'TiDB' : ofTxn === undefined ? 'raw' : 'txn'
  // Each layout has a name of its own, so that the search can read a label (pasted-label.ts).
  const suffix = isApiV1 ? (kind === 'TiDB' ? '' : '-v1') : keyspace === 0 && kind !== 'TiDB' ? '' : `:${keyspace}`
  return { space: kind + suffix, text: ofTable ?? spell(ofTxn ?? rest) }
}

/** A label holds only the beginning of a long key, which no longer decodes. */
function clippedTableKey(encoded: Uint8Array): Uint8Array | undefined {
  const key = encoded.length > labelBytesMax / 2 ? ceilDecoded(encoded) : undefined
  return key !== undefined && tableText(key, escaped) !== undefined ? key : undefined
}

/** TiDB's schema and counters: `m`, a memcomparable name, then a type flag in 8 bytes and a field. */
function metaText(key: Uint8Array, spell: Spell): string | undefined {
  const end = key.findIndex((byte, at) => at > 0 && at % 9 === 0 && byte !== 0xff) + 1
  const name =
    key[0] === 0x6d && end > 0 && key.length >= end + 8 ? decodeBytes(key.subarray(1, end))?.plain : undefined
  if (name === undefined) return undefined
  const field = key.subarray(end + 8)
  return `meta ${spell(name)} ${spell(decodeBytes(field)?.plain ?? field)}`.trimEnd()
}

/** TiDB: `t` ‖ table, then `_r` ‖ handle or `_i` ‖ index ‖ values. Numbers have 8 bytes, big-endian, with the sign flipped. */
function tableText(key: Uint8Array, spell: Spell): string | undefined {
  if (key.length < 9 || key[0] !== 0x74 || key[1] !== 0x80) return undefined
  const numberAt = (at: number): bigint => new DataView(key.buffer, key.byteOffset).getBigUint64(at) - 2n ** 63n
  const from = (at: number): string => (at < key.length ? ` ${spell(key.subarray(at))}` : '')
  const table = `table ${numberAt(1)}`
  const marker = String.fromCharCode(...key.subarray(9, 11))
  // A boundary just after a row ends in a zero byte. A clustered key with one integer column is as long, but starts with a type flag.
  const isIntHandle = key.length === 19 || (key.length === 20 && key[19] === 0 && key[11]! > 9)
  if (marker === '_r') return `${table} row${isIntHandle ? ` ${numberAt(11)}${from(19)}` : from(11)}`
  return marker === '_i' && key.length >= 19 ? `${table} index ${numberAt(11)}${from(19)}` : table + from(9)
}

/** Text as it is; other bytes as `\xff`. */
function escaped(bytes: Uint8Array): string {
  const text = utf8.decode(bytes)
  const signOf = (byte: number): string => (byte < 0x80 ? String.fromCharCode(byte) : `\\x${byte.toString(16)}`)
  return printable(text.includes('\ufffd') ? Array.from(bytes, signOf).join('') : text)
}
