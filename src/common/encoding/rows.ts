import { emptyBytes } from './bytes.js'

export interface Row {
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/** The size of a row's header: u32 key bytes, u32 value bytes, little-endian. The key and the value follow. */
export const rowHeaderBytes = 8

/** Rows packed into one buffer, in the format of the addon and the wire protocol, so that a scan page needs no object per row. */
export class PackedRows {
  /** @param bytes  exactly `length` rows; the caller must have validated them */
  constructor(
    readonly bytes: Uint8Array,
    readonly length: number,
  ) {}

  static of(rows: readonly Row[]): PackedRows {
    let size = 0
    for (const { key, value } of rows) size += rowHeaderBytes + key.length + value.length
    const bytes = new Uint8Array(size)
    const view = new DataView(bytes.buffer)
    let at = 0
    for (const { key, value } of rows) {
      view.setUint32(at, key.length, true)
      view.setUint32(at + 4, value.length, true)
      bytes.set(key, at + rowHeaderBytes)
      bytes.set(value, at + rowHeaderBytes + key.length)
      at += rowHeaderBytes + key.length + value.length
    }
    return new PackedRows(bytes, rows.length)
  }

  /** @param prefixBytes  how many bytes to strip from the start of each key @returns views of `bytes` */
  unpack(prefixBytes = 0): Row[] {
    const { buffer, byteOffset, byteLength } = this.bytes
    const view = new DataView(buffer, byteOffset, byteLength)
    const rows = new Array<Row>(this.length)
    let at = 0
    for (let i = 0; i < rows.length; i++) {
      const keyBytes = view.getUint32(at, true)
      const valueBytes = view.getUint32(at + 4, true)
      const keyAt = byteOffset + at + rowHeaderBytes
      const skipped = keyBytes < prefixBytes ? keyBytes : prefixBytes
      rows[i] = {
        key: new Uint8Array(buffer, keyAt + skipped, keyBytes - skipped),
        value: valueBytes === 0 ? emptyBytes : new Uint8Array(buffer, keyAt + keyBytes, valueBytes),
      }
      at += rowHeaderBytes + keyBytes + valueBytes
    }
    return rows
  }
}
