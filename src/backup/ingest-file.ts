/** Sends the rows of one file to the regions that hold them, where the stores cannot download it. */
import { KarstError } from '../client/errors.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import type { Route } from '../client/routing/route.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { readU32 } from '../common/encoding/u32.js'
import { refusalCodeOf } from './cluster-link.js'
import type { ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { FileKind } from './format.js'
import type { Tasks } from './tasks.js'

/** The row limit of one ingest request. */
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

  get length(): number {
    return this.#offsets.length - 1
  }

  engineKey(row: number): Uint8Array {
    const at = this.#offsets[row]!
    return encodeBytes(this.#bytes.subarray(at + rowHeaderBytes, at + rowHeaderBytes + readU32(this.#bytes, at)))
  }

  /** The rows from `first` on that fit one request to its region; at least one. */
  batch(first: number, { region: { endKey } }: Route): PackedRows {
    const offsets = this.#offsets
    const fits = (row: number): boolean =>
      offsets[row + 1]! - offsets[first]! <= batchBytesMax && isBeforeEnd(this.engineKey(row), endKey)
    let [end, limit] = [first + 1, Math.min(first + batchRowsMax, offsets.length - 1)]
    while (end < limit) {
      const middle = (end + limit) >>> 1
      if (fits(middle)) end = middle + 1
      else limit = middle
    }
    return new PackedRows(this.#bytes.subarray(offsets[first], offsets[end]), end - first)
  }
}

export interface Ingest {
  readonly link: ClusterLink
  readonly tasks: Tasks
  readonly commitTs: Ts
}

export async function ingestFile(ingest: Ingest, kind: FileKind, packed: PackedRows): Promise<void> {
  const { link } = ingest
  const sorted = new SortedRows(packed)
  for (let first = 0, untilMs = link.router.nowMs + link.timeoutMs; first < packed.length; ) {
    try {
      first = await ingestRegion(ingest, kind, sorted, first)
      untilMs = link.router.nowMs + link.timeoutMs
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      const code = refusalCodeOf(error)
      // A store of an earlier release has no staged files. A resumed restore writes old versions under its own deletes, which an ingest
      // refuses once GC has passed them: it is safe here, because the deletes are written again.
      if (error.code === 'Unsupported' || code === 'UnderCollectedDelete')
        return await writeThroughLog(ingest, kind, sorted, first)
      if (!(error instanceof StartAgain || code === 'FileNotStaged') || link.router.nowMs >= untilMs) throw error
      await link.router.sleep(50, undefined)
    }
  }
}

class StartAgain extends KarstError {
  constructor() {
    super('Timeout', 'the leader of a region changed, or was busy, whenever a file was sent to it')
  }
}

/** Stages the rows from `first` on that are in one region, on its leader, and ingests them. @returns the first row after them */
async function ingestRegion(
  { link, tasks, commitTs }: Ingest,
  kind: FileKind,
  sorted: SortedRows,
  first: number,
): Promise<number> {
  const [fileId, key] = [link.env.random.bytes(16), sorted.engineKey(first)]
  let end = first
  let target: Route | undefined
  for (let sequence = 0, isLast = false; !isLast; sequence++) {
    let rows = noRows
    let isRepeated = false
    await link
      .call('StageRows', 'idempotentWrite', key, (context, route) => {
        // Only the first request can be repeated, or go to another store.
        isRepeated = sequence > 0 && rows !== noRows
        if (isRepeated) return undefined
        if (sequence === 0) target = route
        const { endKey } = target!.region
        rows = sorted.batch(end, target!)
        const next = end + rows.length
        isLast = next === sorted.length || !isBeforeEnd(sorted.engineKey(next), endKey)
        const isDelete = kind === 'delete' ? new Uint8Array(rows.length).fill(1) : emptyBytes
        return { context, fileId, sequence, commitTs: kind === 'raw' ? tsZero : commitTs, rows, isDelete, isLast }
      })
      .catch((error: unknown) => {
        throw isRepeated ? new StartAgain() : error
      })
    end += rows.length
    await tasks.pace(rows.bytes.length)
  }
  await link.call('IngestFiles', 'idempotentWrite', key, context => ({ context, fileIds: [fileId] }))
  return end
}

/** Like `ingestFile`, through the Raft log. That suits few rows in many regions. */
export const writeRows = (ingest: Ingest, kind: FileKind, packed: PackedRows): Promise<void> =>
  writeThroughLog(ingest, kind, new SortedRows(packed), 0)

async function writeThroughLog(
  { link, tasks, commitTs }: Ingest,
  kind: FileKind,
  sorted: SortedRows,
  from: number,
): Promise<void> {
  let rows = noRows
  for (let first = from; first < sorted.length; first += rows.length) {
    const key = sorted.engineKey(first)
    // A retry may find another region, so each attempt cuts its own batch.
    const batch = (route: Route): PackedRows => (rows = sorted.batch(first, route))
    if (kind === 'raw')
      await link.call('RawIngest', 'idempotentWrite', key, (context, route) => ({ context, rows: batch(route) }))
    else {
      const {
        value: {
          errors: [error],
        },
      } = await link.call('KvIngest', 'idempotentWrite', key, (context, route) =>
        kind === 'put'
          ? { context, commitTs, rows: batch(route), deletes: [], isRangeUnused: true }
          : {
              context,
              commitTs,
              rows: noRows,
              deletes: batch(route)
                .unpack()
                .map(row => row.key),
            },
      )
      const reason = error?.kind === 'Abort' ? error.detail : error?.kind
      if (reason !== undefined) throw new BackupError('TargetMismatch', `a store refused the backup's rows: ${reason}`)
    }
    await tasks.pace(rows.bytes.length)
  }
}
