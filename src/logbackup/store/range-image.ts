/** Reads what a range holds at a timestamp. The log needs that after a write that bypassed transactions. */
import type { Region } from '../../common/cluster/region.js'
import { emptyBytes, equalBytes, toHex } from '../../common/encoding/bytes.js'
import { errorText } from '../../common/error-text.js'
import type { ServerError } from '../../common/errors.js'
import { peerId, type Ts } from '../../common/ids.js'
import { afterKey, type KeyRange } from '../../common/keys/key-range.js'
import { singleKey } from '../../common/keys/request-range.js'
import { readTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { knob, type KnobValues } from '../../common/knobs.js'
import { ok, type Result } from '../../common/result.js'
import { Cf, type ScanPage, type ValuesPage } from '../../engine/api.js'
import { isIngestedAfter } from '../../meta/files/ingest-history.js'
import { engineKeyOfVersion, versionBound, versionKey } from '../../mvcc/keys.js'
import { packedNewerRows, type NewerRows } from '../../mvcc/packed-changes.js'
import { decodeWrite, isBehindFence, isData, WriteType } from '../../mvcc/write.js'
import { readLater, type RegionStore, type RegionView } from '../../store/api.js'
import { readPacked, readValues } from '../../txn/records.js'
import type { LoggedChange } from '../format/entries.js'

export const imageKnobs = {
  pageRows: knob('logbackup.image.page-rows', { usual: 4_096, least: 1 }),
  pageBytes: knob('logbackup.image.page-bytes', { usual: 2 << 20, least: 1 }),
  /** The long values that one read requests. Each read costs a round trip to a quorum, and the checkpoint waits for all of them. */
  pageValues: knob('logbackup.image.page-values', { usual: 2_048, least: 1 }),
}
const readTimeoutMs = 10_000

export interface ImageRequest {
  readonly store: RegionStore
  readonly region: Region
  /** Inside the region. */
  readonly range: KeyRange
  /** Must be resolved in the region, because the read ignores locks. */
  readonly ts: Ts
  /** Keys whose last change is older are left out. */
  readonly oldestTs: Ts
  /** Keys whose last change is a transaction's are left out. */
  readonly isStamped?: boolean
}

type Read<T> = (view: RegionView, done: (result: Result<T, ServerError>) => void) => void

function read<T>({ store, region, ts }: ImageRequest, run: Read<T>): Promise<T> {
  const context = { regionId: region.regionId, epoch: region.epoch, peerId: peerId(0), timeoutMs: readTimeoutMs }
  return new Promise((resolve, reject) => {
    const done = (result: Result<T, ServerError>): void => {
      if (!result.ok) reject(new Error(errorText(result.error)))
      else if (ts < store.safePoint) reject(new Error(`GC has passed the timestamp ${ts}`))
      else resolve(result.value)
    }
    store.read(context, singleKey(region.startKey), viewed => {
      if (viewed.ok) run(viewed.value, done)
      else done(viewed)
    })
  })
}

type Limits = KnobValues<typeof imageKnobs>
type Records = Pick<NewerRows, 'rows' | 'resume'>

/**
 * Reads a page of CF write that has at least the records from `oldestTs` on. A few ingested rows may span a whole region, so the engine's
 * indexes skip the older ones. A plain scan is cheaper if all are wanted, because it passes over a destroyed range.
 */
const recordsFrom =
  (start: Uint8Array, { range, oldestTs }: ImageRequest, { pageRows: rowsMax, pageBytes }: Limits): Read<Records> =>
  (view, done) => {
    const end = versionBound(range.end)
    if (oldestTs > tsZero)
      return readPacked(view, packedNewerRows({ start, end, afterTs: tsPrevious(oldestTs), rowsMax }), done)
    readLater<ScanPage>(
      view,
      then => view.reader.scanLater({ cf: Cf.Write, start, end, rowsMax, bytesMax: pageBytes, isOnce: true }, then),
      ({ rows, more, resume }) => done(ok({ rows, resume: resume ?? (more ? afterKey(rows.at(-1)!.key) : undefined) })),
      done,
    )
  }

/**
 * Yields pages with the last put or delete of each key, under its engine key. A page may be empty. Versions that are known to have been
 * ingested after the timestamp do not count.
 * @throws Error
 */
export async function* rangeImage(
  request: ImageRequest,
  limits: Limits,
): AsyncGenerator<readonly LoggedChange[], void> {
  const { store, region, range, ts, oldestTs, isStamped = false } = request
  const { pageBytes, pageValues } = limits
  /** The key whose last change has been found. Its older versions are skipped. */
  let found: Uint8Array = emptyBytes
  for (let from: Uint8Array | undefined = range.start; from !== undefined;) {
    const page: Records = await read(request, recordsFrom(from, request, limits))
    // After a split, this history would lack the ingests of some rows.
    const current = store.regionAt(region.startKey)
    if (current?.regionId !== region.regionId || current.epoch.version !== region.epoch.version)
      throw new Error('the region has changed')
    const history = store.ingestHistory(region.regionId)
    const [complete, long]: [LoggedChange[], Omit<LoggedChange, 'value'>[]] = [[], []]
    for (const row of page.rows) {
      const key = engineKeyOfVersion(row.key)
      const commitTs = readTs(row.key, key.length)
      if (commitTs > ts || equalBytes(key, found)) continue
      const write = decodeWrite(row.value)
      if (!isData(write) || (write.startTs === commitTs && isIngestedAfter(history, key, commitTs, ts))) continue
      found = key
      if (commitTs < oldestTs || (isStamped && write.startTs !== commitTs)) continue
      const isDelete = write.type === WriteType.Delete || isBehindFence(write, ts)
      const change = { key, startTs: write.startTs, commitTs, isDelete }
      const value = isDelete ? emptyBytes : write.shortValue
      if (value === undefined) long.push(change)
      else complete.push({ ...change, value })
    }
    yield complete
    while (long.length > 0) {
      const keys = long.slice(0, pageValues).map(({ key, startTs }) => versionKey(key, startTs))
      const { values } = await read<ValuesPage>(request, (view, done) => {
        readValues(view, Cf.Default, keys, pageBytes, done)
      })
      yield long.splice(0, values.length).map((change, at) => {
        const value = values[at]
        if (value === undefined) throw new Error(`the value of the key ${toHex(change.key.subarray(0, 48))} is missing`)
        return { ...change, value }
      })
    }
    from = page.resume
  }
}
