/** Sends the rows of one file to the regions that hold them, where the stores cannot download it. */
import { KarstError, OverloadedError } from '../client/errors.js'
import { isOverload } from '../client/flow/flight.js'
import { errorOf } from '../client/routing/region-call.js'
import { peerOnStore, type Region } from '../common/cluster/region.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import { errorText } from '../common/error-text.js'
import { isRegionError } from '../common/errors.js'
import type { StoreId, Ts } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { PackedRows, rowHeaderBytes } from '../common/encoding/rows.js'
import type { Route } from '../client/routing/route.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { tsZero } from '../common/keys/ts-codec.js'
import { readU32 } from '../common/encoding/u32.js'
import type { Requests } from '../wire/messages.js'
import { refusalCodeOf, type ClusterLink } from './cluster-link.js'
import { BackupError } from './errors.js'
import type { FileKind } from './format.js'
import { IngestAttempts } from './ingest-attempts.js'
import type { Tasks } from './tasks.js'

/** The row limit of one ingest request. */
export const batchRowsMax = 2_048
export const batchBytesMax = 512 << 10
const retryMs = 50
/** The pause after a refusal that names none, such as that of a full disk. */
const refusedMs = 1_000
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
  batch(first: number, { endKey }: Region): PackedRows {
    const offsets = this.#offsets
    const fits = (row: number): boolean =>
      offsets[row + 1]! - offsets[first]! <= batchBytesMax && isBeforeEnd(this.engineKey(row), endKey)
    let end = first + 1
    let limit = Math.min(first + batchRowsMax, offsets.length - 1)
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

/** Rows may be written more than once, so no client may write the keys of raw rows meanwhile. */
export async function ingestFile(
  ingest: Ingest,
  kind: FileKind,
  packed: PackedRows,
  attempts = new IngestAttempts(ingest.link, kind),
): Promise<void> {
  const { router, timeoutMs } = ingest.link
  const sorted = new SortedRows(packed)
  // The time limit starts at a region's first failure, because a rate limit can make one attempt take longer.
  let untilMs: number | undefined
  for (let first = 0; first < packed.length;) {
    try {
      const { fileId, end } = await stageRegion(ingest, kind, sorted, first)
      await attempts.ingest(sorted.engineKey(first), fileId)
      first = end
      untilMs = undefined
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      const code = refusalCodeOf(error)
      // A resumed restore writes old versions under its own deletes, which an ingest refuses once GC has passed them. It is safe here,
      // because the deletes are written again.
      if (code === 'UnderCollectedDelete') {
        await writeThroughLog(ingest, kind, sorted, first, attempts)
        break
      }
      untilMs ??= router.nowMs + timeoutMs
      if (!(error instanceof StartAgain || code === 'FileNotStaged') || router.nowMs >= untilMs) throw error
      await router.sleep(error instanceof StartAgain ? error.pauseMs : retryMs, undefined)
    }
  }
  await attempts.finish()
}

/** The store may have lost the file that was being staged, so its rows have to be sent again. */
class StartAgain extends KarstError {
  constructor(
    storeId: StoreId,
    reason: string,
    readonly pauseMs = retryMs,
  ) {
    super(
      'Timeout',
      `a file could not be staged within the time limit. The last attempt, at store ${storeId}: ${reason}`,
    )
  }
}

/**
 * Stages the rows from `first` on that are in one region, on its leader. `end` is the first row after them.
 *
 * The requests bypass the router. Any replica accepts them, so a route that has lost its leader would never learn it again, and would
 * send each part of the file to another store.
 */
async function stageRegion(
  { link, tasks, commitTs: versionTs }: Ingest,
  kind: FileKind,
  sorted: SortedRows,
  first: number,
): Promise<{ readonly fileId: Uint8Array; readonly end: number }> {
  const { region, storeId } = await link.leaderOf(sorted.engineKey(first))
  const { regionId, epoch, endKey } = region
  const { peerId } = peerOnStore(region, storeId)!
  const context = { regionId, epoch, peerId, timeoutMs: link.timeoutMs }
  const fileId = link.env.random.bytes(16)
  const commitTs = kind === 'raw' ? tsZero : versionTs
  let end = first
  for (let sequence = 0, isLast = false; !isLast; sequence++) {
    const rows = sorted.batch(end, region)
    end += rows.length
    isLast = end === sorted.length || !isBeforeEnd(sorted.engineKey(end), endKey)
    const isDelete = kind === 'delete' ? new Uint8Array(rows.length).fill(1) : emptyBytes
    await stagePart(link, storeId, { context, fileId, sequence, commitTs, rows, isDelete, isLast })
    await tasks.pace(rows.bytes.length)
  }
  return { fileId, end }
}

/** Repeats the request only after a refusal for overload, which leaves the staged file as it was. @throws KarstError */
async function stagePart(link: ClusterLink, storeId: StoreId, request: Requests['StageRows']): Promise<void> {
  const { router, timeoutMs } = link
  for (const untilMs = router.nowMs + timeoutMs; ;) {
    const result = await link.callStoreById(storeId, 'StageRows', request)
    if (result === undefined) throw new StartAgain(storeId, 'it did not respond')
    if (result.ok) return
    const { error } = result
    if (!isRegionError(error) && error.kind !== 'Undetermined' && error.kind !== 'DeadlineExceeded')
      throw errorOf(error, timeoutMs, errorText(error))
    const pauseMs = Math.max(retryMs, error.kind === 'ServerIsBusy' ? error.backoffMs : refusedMs)
    if (!isOverload(error)) throw new StartAgain(storeId, errorText(error), pauseMs)
    if (router.nowMs >= untilMs) throw new OverloadedError(timeoutMs, `store ${storeId}`, error.reason)
    await router.sleep(pauseMs, undefined)
  }
}

/** Like `ingestFile`, through the Raft log. That suits few rows in many regions. */
export const writeRows = (ingest: Ingest, kind: FileKind, packed: PackedRows): Promise<void> =>
  writeThroughLog(ingest, kind, new SortedRows(packed), 0)

async function writeThroughLog(
  { link, tasks, commitTs }: Ingest,
  kind: FileKind,
  sorted: SortedRows,
  from: number,
  attempts?: IngestAttempts,
): Promise<void> {
  let rows = noRows
  for (let first = from; first < sorted.length; first += rows.length) {
    await attempts?.beforeLogWrite()
    const key = sorted.engineKey(first)
    // A retry may find another region, so each attempt cuts its own batch.
    const batch = ({ region }: Route): PackedRows => (rows = sorted.batch(first, region))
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
