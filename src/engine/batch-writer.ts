import { assert } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { rowHeaderBytes, type PackedRows } from '../common/encoding/rows.js'
import { BatchOp, batchRecordHeaderBytes, type Cf } from './api.js'

const initialBytes = 256
const keptBytesMax = 4 << 20

/** Builds a packed batch in the record format of engine/api.ts. */
export class BatchWriter {
  #buffer = new Uint8Array(initialBytes)
  #view = new DataView(this.#buffer.buffer)
  #length = 0
  #count = 0

  /** The size of the batch so far. */
  get bytes(): number {
    return this.#length
  }
  /** The number of operations so far. */
  get count(): number {
    return this.#count
  }

  put(cf: Cf, key: Uint8Array, value: Uint8Array): this {
    return this.add(BatchOp.Put, cf, key, value)
  }
  del(cf: Cf, key: Uint8Array): this {
    return this.add(BatchOp.Delete, cf, key, emptyBytes)
  }
  /** Deletes [start, end). An empty end is unbounded. */
  deleteRange(cf: Cf, start: Uint8Array, end: Uint8Array): this {
    return this.add(BatchOp.DeleteRange, cf, start, end)
  }

  /** Adds a record with any op, including the state machine's (16 and up). It copies the key and the value. */
  add(op: number, cf: Cf, key: Uint8Array, value: Uint8Array): this {
    const at = this.#length
    const end = at + batchRecordHeaderBytes + key.length + value.length
    if (end > this.#buffer.length) this.#grow(end)
    const view = this.#view
    view.setUint16(at, op | (cf << 8), true)
    view.setUint16(at + 2, 0, true)
    view.setUint32(at + 4, key.length, true)
    view.setUint32(at + 8, value.length, true)
    this.#buffer.set(key, at + batchRecordHeaderBytes)
    this.#buffer.set(value, at + batchRecordHeaderBytes + key.length)
    this.#length = end
    this.#count++
    return this
  }

  /** Adds `count` records that are already packed. */
  append(records: Uint8Array, count: number): this {
    const end = this.#length + records.length
    if (end > this.#buffer.length) this.#grow(end)
    this.#buffer.set(records, this.#length)
    this.#length = end
    this.#count += count
    return this
  }

  /** The batch, borrowed until the next change. It avoids a copy for callers that consume it at once. */
  view(): Uint8Array {
    return this.#buffer.subarray(0, this.#length)
  }

  /** Empties the writer. It keeps its buffer unless that has grown too large. */
  clear(): void {
    if (this.#buffer.length > keptBytesMax) {
      this.#buffer = new Uint8Array(keptBytesMax)
      this.#view = new DataView(this.#buffer.buffer)
    }
    this.#length = 0
    this.#count = 0
  }

  /** Empties the writer. @returns the batch, as owned bytes */
  finish(): Uint8Array {
    const bytes = this.#buffer.subarray(0, this.#length)
    this.#buffer = new Uint8Array(Math.max(initialBytes, Math.min(this.#length, 1 << 20)))
    this.#view = new DataView(this.#buffer.buffer)
    this.#length = 0
    this.#count = 0
    return bytes
  }

  #grow(bytes: number): void {
    // Small records usually follow a large one, and must not cause a second copy of it.
    const larger = new Uint8Array(Math.max(bytes + (bytes >>> 4), this.#buffer.length * 2))
    larger.set(this.#buffer.subarray(0, this.#length))
    this.#buffer = larger
    this.#view = new DataView(larger.buffer)
  }
}

/**
 * Converts packed rows to a packed batch of puts without creating an object per row: a record is a row with a four-byte prefix.
 * @returns owned bytes; `lastKey` is a view of them
 */
export function putsOf(cf: Cf, rows: PackedRows): { readonly batch: Uint8Array; readonly lastKey: Uint8Array } {
  const prefixBytes = batchRecordHeaderBytes - rowHeaderBytes
  let from = prefixBytes * rows.length
  const batch = new Uint8Array(from + rows.bytes.length)
  const view = new DataView(batch.buffer)
  batch.set(rows.bytes, from)
  let keyAt = 0
  let keyBytes = 0
  for (let to = 0; from < batch.length;) {
    keyAt = to + batchRecordHeaderBytes
    keyBytes = view.getUint32(from, true)
    const rowBytes = rowHeaderBytes + keyBytes + view.getUint32(from + 4, true)
    view.setUint32(to, BatchOp.Put | (cf << 8), true)
    batch.copyWithin(to + prefixBytes, from, from + rowBytes)
    from += rowBytes
    to += prefixBytes + rowBytes
  }
  return { batch, lastKey: batch.subarray(keyAt, keyAt + keyBytes) }
}

/** Cuts a batch into views of whole records. Like a scan's page, each has up to `bytesMax` of keys and values, or one record. */
export function splitBatch(
  batch: Uint8Array,
  { bytesMax, rowsMax }: { readonly bytesMax: number; readonly rowsMax: number },
): Uint8Array[] {
  const view = new DataView(batch.buffer, batch.byteOffset, batch.length)
  const parts: Uint8Array[] = []
  for (let at = 0; at < batch.length;) {
    const start = at
    for (let rows = 0, bytes = 0; at < batch.length && rows < rowsMax; rows++) {
      const rowBytes = view.getUint32(at + 4, true) + view.getUint32(at + 8, true)
      bytes += rowBytes
      if (rows > 0 && bytes > bytesMax) break
      at += batchRecordHeaderBytes + rowBytes
    }
    parts.push(batch.subarray(start, at))
  }
  return parts
}

export interface BatchRecord {
  readonly op: number
  readonly cf: Cf
  /** Borrowed views of the batch. */
  readonly key: Uint8Array
  readonly value: Uint8Array
}

/** Whether the bytes are a sequence of complete records. Engines and the wire protocol reject anything else. */
export function isBatch(bytes: Uint8Array): boolean {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let at = 0
  while (at < bytes.length) {
    if (bytes.length - at < batchRecordHeaderBytes || bytes[at + 1]! > 3) return false
    at += batchRecordHeaderBytes + view.getUint32(at + 4, true) + view.getUint32(at + 8, true)
  }
  return at === bytes.length
}

/** Iterates over a packed batch; keys and values are views. A malformed batch fails an assertion, so check untrusted ones with isBatch. */
export function* readBatch(bytes: Uint8Array): Generator<BatchRecord> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let at = 0
  while (at < bytes.length) {
    assert(bytes.length - at >= batchRecordHeaderBytes, 'batch: cut record header')
    const keyBytes = view.getUint32(at + 4, true)
    const valueBytes = view.getUint32(at + 8, true)
    const keyAt = at + batchRecordHeaderBytes
    const end = keyAt + keyBytes + valueBytes
    assert(end <= bytes.length, 'batch: record longer than the batch')
    yield {
      op: bytes[at]!,
      cf: bytes[at + 1]! as Cf,
      key: bytes.subarray(keyAt, keyAt + keyBytes),
      value: bytes.subarray(keyAt + keyBytes, end),
    }
    at = end
  }
}
