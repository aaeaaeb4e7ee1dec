import { assert } from '../common/assert.js'
import { compareBytes, toHex } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { knob, knobValues, type KnobValues } from '../common/knobs.js'
import { Cf } from '../engine/api.js'
import { userKey } from './keys.js'
import { decodeLock, LockType, type Lock } from './lock.js'
import type { RecordSource } from './source.js'
import { TsSet } from './ts-set.js'

/** The range and filters of a lock scan. */
export interface LockScan {
  /** [start, end) in engine keys; empty end: no bound. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** Selects only locks whose start timestamp is at or below this. */
  readonly maxTs: Ts
  /** If set, only locks of these transactions. */
  readonly startTs: readonly Ts[] | undefined
  /** If set, only pessimistic locks whose forUpdateTs is at or below this. */
  readonly forUpdateTsMax: Ts | undefined
  readonly locksMax: number
}

export interface FoundLock {
  readonly key: Uint8Array
  readonly lock: Lock
}

export interface LockPage {
  /** The matching locks of this page. There may be none even if more pages follow. */
  readonly locks: readonly FoundLock[]
  /** The start of the next page, or undefined at the end of the range. */
  readonly resume: Uint8Array | undefined
}

export const lockScanKnobs = {
  /** The locks that one call to the engine returns. */
  pageRows: knob('mvcc.lock-scan.engine-rows', { usual: 256, least: 1 }),
  /** Maximum locks examined for one page, matching or not. A selective scan may get an empty page and continue. */
  scannedMax: knob('mvcc.lock-scan.examined', { usual: 4_096, least: 1 }),
}
export type LockScanLimits = KnobValues<typeof lockScanKnobs>
const usualLimits = knobValues(lockScanKnobs, undefined)

const pageBytes = 1 << 20
/** Maximum bytes of lock records in one page. One async commit lock may list thousands of secondary keys. */
const lockBytesMax = limits.responseBytesMax

/** Scans the locks in the engine. The caller adds those that exist only in memory (`withUnwritten`). */
export function scanLocks(source: RecordSource, scan: LockScan, { pageRows, scannedMax } = usualLimits): LockPage {
  assert(scan.locksMax >= 1, 'a scan asks for at least one lock')
  const isWanted = lockFilter(scan)
  const locks: FoundLock[] = []
  let scanned = 0
  let bytes = 0
  for (let start = scan.start; ;) {
    const page = source.scan({ cf: Cf.Lock, start, end: scan.end, rowsMax: pageRows, bytesMax: pageBytes })
    for (const row of page.rows) {
      if (scanned++ === scannedMax) return { locks, resume: row.key }
      const lock = decodeLock(row.value)
      if (!isWanted(lock)) continue
      bytes += row.value.length
      if (locks.length === scan.locksMax || (locks.length > 0 && bytes > lockBytesMax))
        return { locks, resume: row.key }
      locks.push({ key: userKey(row.key), lock })
    }
    if (!page.more) return { locks, resume: undefined }
    const last = page.rows.at(-1)!.key
    start = new Uint8Array(last.length + 1)
    start.set(last)
  }
}

/** The predicate that selects a scan's locks, apart from the key range. */
export function lockFilter({ maxTs, startTs, forUpdateTsMax }: LockScan): (lock: Lock) => boolean {
  const txns = startTs && new TsSet(startTs)
  return lock =>
    lock.startTs <= maxTs &&
    txns?.has(lock.startTs) !== false &&
    (forUpdateTsMax === undefined || (lock.type === LockType.Pessimistic && lock.forUpdateTs <= forUpdateTsMax))
}

/** Merges the scan's in-memory locks into a page. If the engine has a lock on the same key by now, that one is newer and wins. */
export function withUnwritten(page: LockPage, unwritten: readonly FoundLock[], locksMax: number): LockPage {
  if (unwritten.length === 0) return page
  const { resume } = page
  const found = new Map(page.locks.map(one => [toHex(one.key), one]))
  for (const one of unwritten) {
    const name = toHex(one.key)
    if (!found.has(name) && (resume === undefined || compareBytes(encodeBytes(one.key), resume) < 0))
      found.set(name, one)
  }
  const locks = [...found.values()].sort((left, right) => compareBytes(left.key, right.key))
  const next = locks[locksMax]
  return next === undefined ? { locks, resume } : { locks: locks.slice(0, locksMax), resume: encodeBytes(next.key) }
}
