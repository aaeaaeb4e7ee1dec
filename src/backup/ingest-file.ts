/** Writes the rows of one file to the regions that hold them. */
import { compareBytes } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import { encodeBytes } from '../common/memcomparable.js'
import { PackedRows, rowHeaderBytes } from '../common/rows.js'
import type { Route } from '../client/region-cache.js'
import { readU32 } from '../common/u32.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { FileKind } from './format.js'
import type { Tasks } from './tasks.js'

/** One request is one Raft entry. */
const batchRowsMax = 2_048
const batchBytesMax = 512 << 10
const noRows = PackedRows.of([])

/** Packed rows with ascending keys, cut into batches without a copy. */
class SortedRows {
  readonly #bytes: Uint8Array
  /** Where each row starts, and where the last one ends. */
  readonly #offsets: Uint32Array

  constructor({ bytes, length }: PackedRows) {
    this.#bytes = bytes
    this.#offsets = new Uint32Array(length + 1)
    for (let row = 0, at = 0; row < length; row++) {
      at += rowHeaderBytes + readU32(bytes, at) + readU32(bytes, at + 4)
      this.#offsets[row + 1] = at
    }
  }

  engineKey(row: number): Uint8Array {
    const at = this.#offsets[row]!
    return encodeBytes(this.#bytes.subarray(at + rowHeaderBytes, at + rowHeaderBytes + readU32(this.#bytes, at)))
  }

  /** The rows from `first` on that fit one request to its region; at least one. */
  batch(first: number, { region: { endKey } }: Route): PackedRows {
    const offsets = this.#offsets
    const fits = (row: number): boolean =>
      offsets[row + 1]! - offsets[first]! <= batchBytesMax && (endKey.length === 0 || compareBytes(this.engineKey(row), endKey) < 0)
    let [end, limit] = [first + 1, Math.min(first + batchRowsMax, offsets.length - 1)]
    while (end < limit) {
      const middle = (end + limit) >>> 1
      if (fits(middle)) end = middle + 1
      else limit = middle
    }
    return new PackedRows(this.#bytes.subarray(offsets[first], offsets[end]), end - first)
  }
}

export interface Ingest { readonly link: ClusterLink; readonly tasks: Tasks; readonly commitTs: Ts }

export async function ingestFile({ link, tasks, commitTs }: Ingest, kind: FileKind, packed: PackedRows): Promise<void> {
  const sorted = new SortedRows(packed)
  let rows = noRows
  for (let first = 0; first < packed.length; first += rows.length) {
    const key = sorted.engineKey(first)
    // A retry may find another region, so each attempt cuts its own batch.
    const batch = (route: Route): PackedRows => rows = sorted.batch(first, route)
    if (kind === 'raw') await link.call('RawIngest', 'idempotentWrite', key, (context, route) => ({ context, rows: batch(route) }))
    else {
      const { value: { errors: [error] } } = await link.call('KvIngest', 'idempotentWrite', key, (context, route) => kind === 'put'
        ? { context, commitTs, rows: batch(route), deletes: [], isRangeUnused: true }
        : { context, commitTs, rows: noRows, deletes: batch(route).unpack().map(row => row.key) })
      const reason = error?.kind === 'Abort' ? error.detail : error?.kind
      if (reason !== undefined) throw new BackupError('TargetMismatch', `a store refused the backup's rows: ${reason}`)
    }
    await tasks.pace(rows.bytes.length)
  }
}
