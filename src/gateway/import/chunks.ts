/** Staged rows, in chunks that each become one Raft entry. */
import type { Ts } from '../../common/ids.js'
import { PackedRows } from '../../common/rows.js'
import type { Row } from '../../common/rows.js'

/** The row limit is small enough that one chunk does not hold up the store's event loop. */
const rowsMax = 1_024
const bytesMax = 512 << 10
/** u64 commit timestamp, u32 puts, u32 bytes of puts, u32 deletes. The packed puts and deletes follow. */
const headerBytes = 20

export interface Chunk { readonly commitTs: Ts; readonly rows: PackedRows; readonly deletes: readonly Uint8Array[] }

export class ChunkWriter {
  #puts: Row[] = []
  #deletes: Row[] = []
  #bytes = 0
  #commitTs = 0n

  /** @returns the preceding rows, if this one starts a new chunk */
  add(row: Row, isDelete: boolean, commitTs: bigint): Uint8Array | undefined {
    const bytes = row.key.length + row.value.length
    const isFull = this.#puts.length + this.#deletes.length >= rowsMax || this.#bytes + bytes > bytesMax
    const finished = isFull || commitTs !== this.#commitTs ? this.finish() : undefined
    const rows = isDelete ? this.#deletes : this.#puts
    rows.push(row)
    this.#bytes += bytes
    this.#commitTs = commitTs
    return finished
  }

  finish(): Uint8Array | undefined {
    const [puts, deletes] = [PackedRows.of(this.#puts), PackedRows.of(this.#deletes)]
    if (puts.length + deletes.length === 0) return undefined
    const header = Buffer.alloc(headerBytes)
    header.writeBigUInt64LE(this.#commitTs)
    header.writeUInt32LE(puts.length, 8)
    header.writeUInt32LE(puts.bytes.length, 12)
    header.writeUInt32LE(deletes.length, 16)
    this.#puts = []
    this.#deletes = []
    this.#bytes = 0
    return Buffer.concat([header, puts.bytes, deletes.bytes])
  }
}

export function readChunk(bytes: Buffer): Chunk {
  const deletesAt = headerBytes + bytes.readUInt32LE(12)
  return {
    commitTs: bytes.readBigUInt64LE() as Ts, rows: new PackedRows(bytes.subarray(headerBytes, deletesAt), bytes.readUInt32LE(8)),
    deletes: new PackedRows(bytes.subarray(deletesAt), bytes.readUInt32LE(16)).unpack().map(({ key }) => key),
  }
}
