/** Reads the SST files that stores have exported (docs/design/export.md). */
import { BadRecordError } from '../common/errors.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import { tsBytes } from '../common/keys/ts-codec.js'
import { wireKeyLength, writeWireKey } from '../rawkv/codec.js'

/** What encoding adds to a row: its prefix, timestamp and commit record, and the padding of its key. */
const rowOverheadBytes = 64
const shortValueTag = 0x76

/** A position in packed rows. */
class Cursor {
  keyAt = 0
  valueAt = 0
  end = 0

  constructor(readonly bytes: Buffer) {}

  get isAtEnd(): boolean {
    return this.end === this.bytes.length
  }

  next(): void {
    if (this.isAtEnd) throw new BadRecordError('it has too few rows')
    this.keyAt = this.end + rowHeaderBytes
    this.valueAt = this.keyAt + this.bytes.readUInt32LE(this.end)
    this.end = this.valueAt + this.bytes.readUInt32LE(this.end + 4)
  }

  /** For a commit record: the offset of its inline value, or -1 if it has none. */
  get shortValueAt(): number {
    let at = this.valueAt + 1
    while (this.bytes[at++]! >= 0x80) continue
    return at < this.end && this.bytes[at] === shortValueTag ? at + 2 : -1
  }
}

export interface SstFiles {
  readonly kind: 'put' | 'delete' | 'raw'
  readonly keys: Uint8Array
  /** The long values of puts. */
  readonly values: Uint8Array | undefined
  /** The number of rows in the result. */
  readonly rows: number
  readonly bytes: number
}

/** @returns rows with wire keys, and raw values in their stored form @throws StorageError if the files do not hold what is expected */
export async function readSstFiles({ kind, keys, values, rows, bytes }: SstFiles): Promise<PackedRows> {
  // Imported lazily, so that backups without such files do not need the addon.
  const { sstRows } = await import('../engine/sst-export.js')
  const read = async (file: Uint8Array | undefined): Promise<Cursor> =>
    new Cursor(file === undefined ? Buffer.alloc(0) : await sstRows(file, 2 * bytes + rows * rowOverheadBytes))
  const [main, long] = await Promise.all([read(keys), read(values)])
  const packed = Buffer.allocUnsafeSlow(bytes)
  let at = 0
  for (let row = 0; row < rows; row++) {
    main.next()
    const shortValueAt = kind === 'put' ? main.shortValueAt : kind === 'raw' ? main.valueAt : main.end
    if (shortValueAt < 0) long.next()
    const source = shortValueAt < 0 ? long : main
    const valueAt = shortValueAt < 0 ? long.valueAt : shortValueAt
    const keyBytes = wireKeyLength(main.bytes, main.keyAt + 1, main.valueAt - tsBytes)
    if (at + rowHeaderBytes + keyBytes + source.end - valueAt > bytes) throw new BadRecordError('its rows are too long')
    at = packed.writeUInt32LE(source.end - valueAt, packed.writeUInt32LE(keyBytes, at))
    at = writeWireKey(packed, at, main.bytes, keyBytes, main.keyAt + 1)
    at += source.bytes.copy(packed, at, valueAt, source.end)
  }
  if (at < bytes || !main.isAtEnd || !long.isAtEnd) throw new BadRecordError('its rows differ from the manifest')
  return new PackedRows(packed, rows)
}
