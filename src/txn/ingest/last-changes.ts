/**
 * Locks, and Lock and Rollback records, send readers straight to the last change that they know of, so a version that
 * arrives below them would stay hidden. These functions erase such pointers.
 */
import { compareBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { afterKey } from '../../common/keys/key-range.js'
import { err, type Result } from '../../common/result.js'
import { readTs, tsBytes } from '../../common/keys/ts-codec.js'
import { Cf, type EngineReader, type Row, type ScanPage } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import { afterVersions, engineKeyOfVersion } from '../../mvcc/keys.js'
import { unknownChange } from '../../mvcc/last-change.js'
import { decodeLock, encodeLock } from '../../mvcc/lock.js'
import { decodeWrite, encodeWrite, lastChangeAt } from '../../mvcc/write.js'
import { readFailure, readLater, type RegionView } from '../../store/api.js'

/** The puts that erase the pointers of locks, or of the commit records above `oldestTs`. @throws BadRecordError */
export function withoutPointers(cf: Cf, rows: readonly Row[], oldestTs: Ts): Uint8Array {
  const writer = new BatchWriter()
  for (const { key, value } of rows) {
    if (cf === Cf.Lock) {
      const lock = decodeLock(value)
      if (lock.lastChange.versions > 0) writer.put(cf, key, encodeLock({ ...lock, lastChange: unknownChange }))
    } else if (lastChangeAt(value) >= 0 && readTs(key, key.length - tsBytes) > oldestTs) {
      writer.put(cf, key, encodeWrite({ ...decodeWrite(value), lastChange: unknownChange }))
    }
  }
  return writer.view()
}

export interface Erasure {
  readonly view: RegionView
  /** A pinned state of the region, which accepts no transactional command meanwhile. */
  readonly reader: EngineReader
  /** Ascending engine keys. */
  readonly keys: readonly Uint8Array[]
  readonly oldestTs: Ts
  /** Proposes records, and calls `then` if they were written. */
  readonly write: (records: Uint8Array, then: () => void) => void
  readonly fail: (failure: Result<never, ServerError>) => void
}

const pageLimits = { rowsMin: 4, rowsMax: 256, bytesMax: 256 << 10 } as const
/** The number of cached pages that are read in one event-loop iteration. */
const hotPagesMax = 128

/**
 * Erases the pointers of some keys in one column family. It seeks from one key to the next, and reads larger pages where
 * the keys are dense, so the work follows their number and not the size of the region.
 */
export function erasePointers(erasure: Erasure, cf: Cf, done: () => void): void {
  const { view, reader, keys, oldestTs, write, fail } = erasure
  const end = afterVersions(keys.at(-1)!)
  let next = 0
  let start = keys[0]!
  let hotPages = 0
  let rowsMax: number = pageLimits.rowsMin
  /** Moves `start` behind a page. @returns false if no key is left */
  const advance = ({ rows, more, resume }: ScanPage): boolean => {
    if (!more && resume === undefined) return false
    const last = rows.at(-1)?.key
    const isOld = cf === Cf.Write && last !== undefined && readTs(last, last.length - tsBytes) <= oldestTs
    start = resume ?? (isOld ? afterVersions(engineKeyOfVersion(last)) : afterKey(last!))
    const first = next
    while (next < keys.length && compareBytes(afterVersions(keys[next]!), start) <= 0) next++
    if (next === keys.length) return false
    if (compareBytes(start, keys[next]!) < 0) start = keys[next]!
    rowsMax = next - first === 1 ? pageLimits.rowsMin : Math.min(pageLimits.rowsMax, 2 * rowsMax)
    return true
  }
  const read = (cold?: ScanPage): void => {
    let records: Uint8Array
    let hasMore: boolean
    try {
      for (let page = cold; ; page = undefined) {
        const scan = { cf, start, end, rowsMax, bytesMax: pageLimits.bytesMax }
        const found = page ?? (++hotPages % hotPagesMax === 0 ? 'cold' : reader.tryScan(scan))
        if (found === 'cold') return readLater<ScanPage>(view, take => reader.scanLater(scan, take), read, fail)
        records = withoutPointers(cf, found.rows, oldestTs)
        hasMore = advance(found)
        if (!hasMore || records.length > 0) break
      }
    } catch (error) {
      return fail(err(readFailure(view, error)))
    }
    if (records.length === 0) done()
    else write(records, hasMore ? () => read() : done)
  }
  read()
}
