import { copyBytes } from '../common/encoding/bytes.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import type { EngineReader, Row, ScanOptions, ScanPage, ValuesPage } from './api.js'

const flagMore = 1
const flagResume = 2
const pageHeaderBytes = 8

/** A scan page, created from either row objects or packed rows. The other form is built on demand. */
export class Page implements ScanPage {
  #rows: readonly Row[] | undefined
  #packed: PackedRows | undefined

  constructor(
    rows: readonly Row[] | PackedRows,
    readonly more: boolean,
    readonly resume: Uint8Array | undefined = undefined,
  ) {
    if (rows instanceof PackedRows) this.#packed = rows
    else this.#rows = rows
  }

  get rows(): readonly Row[] {
    return (this.#rows ??= this.packed.unpack())
  }
  get packed(): PackedRows {
    return (this.#packed ??= PackedRows.of(this.rows))
  }
}

/** @param bytes  an owned packed page (native/LAYOUT.md) */
export function decodePage(bytes: Uint8Array): ScanPage {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const count = view.getUint32(0, true)
  const flags = view.getUint32(4, true)
  const more = (flags & flagMore) !== 0
  if ((flags & flagResume) === 0) return new Page(new PackedRows(bytes.subarray(pageHeaderBytes), count), more)
  let at = pageHeaderBytes
  for (let i = 0; i < count; i++) at += rowHeaderBytes + view.getUint32(at, true) + view.getUint32(at + 4, true)
  const resume = bytes.subarray(at + 4, at + 4 + view.getUint32(at, true))
  return new Page(new PackedRows(bytes.subarray(pageHeaderBytes, at), count), more, resume)
}

/** @param bytes  an owned packed multi-get result (native/LAYOUT.md) */
export function decodeValues(bytes: Uint8Array): ValuesPage {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const count = view.getUint32(0, true)
  const values = new Array<Uint8Array | undefined>(count)
  let at = 8
  for (let i = 0; i < count; i++) {
    const length = view.getInt32(at, true)
    at += 4
    values[i] = length < 0 ? undefined : bytes.subarray(at, at + Math.max(0, length))
    at += Math.max(0, length)
  }
  return { values, more: view.getUint32(4, true) !== 0 }
}

export const copyOut = (arena: Uint8Array, length: number): Uint8Array => copyBytes(arena.subarray(0, length))

/**
 * Reads a page on a read thread. It continues through runs of deleted keys, so the page is empty only if the range is.
 * @returns undefined if the read queue is full
 * @throws StorageError
 */
export async function scannedPage(
  reader: EngineReader,
  options: Omit<ScanOptions, 'reverse'>,
): Promise<ScanPage | undefined> {
  const page = await new Promise<ScanPage | undefined>((resolve, reject) => {
    const pending = reader.scanLater(options, result => {
      if (result.ok) resolve(result.value)
      else reject(result.error)
    })
    if (pending === undefined) resolve(undefined)
  })
  if (page?.resume === undefined || page.rows.length > 0) return page
  return await scannedPage(reader, { ...options, start: page.resume })
}
