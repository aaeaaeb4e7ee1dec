import { ByteSlab } from '../common/encoding/byte-slab.js'
import { copyBytes, textKey, textKeyAt } from '../common/encoding/bytes.js'
import { unlessBadRecord } from '../common/errors.js'
import type { Ts } from '../common/ids.js'
import type { KeyRange } from '../common/keys/key-range.js'
import { laterTs, readTs, tsNext, tsPrevious, tsZero } from '../common/keys/ts-codec.js'
import { readU32 } from '../common/encoding/u32.js'
import { knob } from '../common/knobs.js'
import { BatchOp, Cf } from '../engine/api.js'
import { asyncMinCommitTsOf, decodeLock, floorTsOf, lockStartTsAt, LockType, type Lock } from './lock.js'
import { userKey } from './keys.js'
import { typeOf } from './record-bytes.js'

/** A transaction with this many locks in one region is large, and its further locks are not tracked individually. */
export const largeLocks = knob('mvcc.lock-index.large-locks', { usual: 1_024, least: 1 })
/** Once a store's indexes track this many locks together, a transaction is large from `scarceLargeLocksMin` locks in a region on. */
export const storeLocks = knob('mvcc.lock-index.store-locks', { usual: 131_072, least: 0 })
const scarceLargeLocksMin = 64
const recordHeaderBytes = 12
/** The slab is small, because an abandoned transaction keeps its sample lock, and so the whole slab, alive for a long time. */
const slab = new ByteSlab(4 << 10)

/** The number of locks that a store's indexes may still track. It can fall below 0. */
export interface LockBudget {
  left: number
}

/** A transaction that has prewritten keys in this region and is not known to have finished. */
export interface OpenTxn {
  readonly startTs: Ts
  /** The key and the record of the transaction's first lock that the index saw. */
  readonly sampleKey: Uint8Array
  readonly sampleLock: Uint8Array
  /** The number of its locks that are tracked individually. */
  locks: number
  /** Whether it has untracked locks. Only an engine scan can then show that all are released. */
  isLarge: boolean
  /** Counts the transaction's lock writes, so that a scan can detect those that were applied while it ran. */
  more: number
  /** A lower bound of its commit timestamp: its start, or later after `noteIssued` or a push of its primary lock. */
  commitsAbove: Ts
  /** One of its locks is guarded. It may commit that lock just above the floor, whatever its primary key shows. */
  isGuarded: boolean
  /** One of its locks has no floor, so raising the floors does not bound the transaction. */
  hasUnguarded: boolean
}

/** Records that a transaction's primary key rules out a commit at or below `ts`. Guarded locks need txn/stream/floor-raiser.ts. */
export function raiseBound(txn: OpenTxn, ts: Ts): void {
  if (!txn.isGuarded) txn.commitsAbove = laterTs(txn.commitsAbove, ts)
}

/**
 * Tracks a region's prewritten locks as its log is applied, for the resolved timestamp. A transaction commits above its start
 * timestamp, so all commits up to the oldest start in this index are already in the log. Locks that change no data are ignored.
 */
export class LockIndex {
  /** The transaction that holds each tracked lock, by engine key (a string with one character per byte). */
  readonly #byKey = new Map<string, OpenTxn>()
  /** The open transactions, sorted by start timestamp. */
  readonly #open: OpenTxn[] = []
  /** Set during the initial scan: the keys for which an applied entry supersedes what the scan finds. */
  #newer: Set<string> | undefined = new Set()
  #goneRanges: { readonly start: string; readonly end: string }[] = []

  #issuedTs = tsZero
  #budget: LockBudget

  constructor(
    readonly largeLocksMin = largeLocks.usual,
    budget: LockBudget = { left: storeLocks.usual },
  ) {
    this.#budget = budget
  }

  /** Returns the index's locks to the store's budget. Later changes, as by a scan that is still running, do not count there. */
  leaveBudget(): void {
    this.#budget.left += this.size
    this.#budget = { left: 0 }
  }

  /** Whether the initial scan of existing locks has finished. */
  get isComplete(): boolean {
    return this.#newer === undefined
  }
  get oldest(): OpenTxn | undefined {
    return this.#open[0]
  }
  /** The open transactions, oldest first. */
  get open(): readonly OpenTxn[] {
    return this.#open
  }
  get size(): number {
    return this.#byKey.size
  }
  get large(): readonly OpenTxn[] {
    return this.#open.filter(({ isLarge }) => isLarge)
  }

  /** The engine keys in a range that the selected transactions have locked. Undefined if the index does not know all of them. */
  keysIn({ start, end }: KeyRange, isSelected: (txn: OpenTxn) => boolean): Uint8Array[] | undefined {
    if (!this.isComplete || this.large.some(isSelected)) return undefined
    const range = { start: textKey(start), end: textKey(end) }
    const keys: Uint8Array[] = []
    for (const [name, txn] of this.#byKey)
      if (isIn(range, name) && isSelected(txn)) keys.push(Uint8Array.from(name, char => char.charCodeAt(0)))
    return keys
  }

  /**
   * Updates the index from a Raft entry's records, which are borrowed and packed as in engine/api.ts.
   * @returns whether any record is transactional
   */
  // Hot path: measure changes with bench put, bench txn.
  apply(records: Uint8Array): boolean {
    let isTxn = false
    for (let at = 0; at < records.length;) {
      const keyAt = at + recordHeaderBytes
      const valueAt = keyAt + readU32(records, at + 4)
      const end = valueAt + readU32(records, at + 8)
      const cf = records[at + 1]
      if (cf === Cf.Lock) this.#apply(records[at]!, records, keyAt, valueAt, end)
      if (cf !== Cf.Default) isTxn = true
      at = end
    }
    return isTxn
  }

  #apply(op: number, records: Uint8Array, keyAt: number, valueAt: number, end: number): void {
    const name = textKeyAt(records, keyAt, valueAt)
    if (op === BatchOp.DeleteRange) return this.#forgetRange(name, textKeyAt(records, valueAt, end))
    this.#newer?.add(name)
    const value = op === BatchOp.Put ? records.subarray(valueAt, end) : undefined
    if (value !== undefined && hasData(value)) this.#track(name, records.subarray(keyAt, valueAt), value)
    else this.#forget(name)
  }

  /** Adds a lock from the initial scan, unless an entry applied since then supersedes it. */
  found(engineKey: Uint8Array, record: Uint8Array): void {
    const name = textKey(engineKey)
    if (this.#newer?.has(name) !== false || this.#goneRanges.some(range => isIn(range, name)) || !hasData(record))
      return
    this.#track(name, engineKey, record)
  }

  /**
   * Records a timestamp that PD has issued. A transaction whose first lock is applied later commits above it, however long ago it began,
   * because a two-phase commit gets its timestamp after its prewrites.
   */
  noteIssued(ts: Ts): void {
    if (this.isComplete && ts > this.#issuedTs) this.#issuedTs = ts
  }

  #commitsAbove(startTs: Ts, record: Uint8Array): Ts {
    if (this.#issuedTs <= startTs) return startTs
    const minCommitTs = asyncMinCommitTsOf(record)
    const isCalculatedEarlier = minCommitTs !== undefined && minCommitTs <= this.#issuedTs
    return isCalculatedEarlier ? tsPrevious(laterTs(minCommitTs, tsNext(startTs))) : this.#issuedTs
  }

  /** Ends the initial scan. */
  complete(): void {
    this.#newer = undefined
    this.#goneRanges = []
  }

  /** Removes a transaction without tracked locks, after a scan found none in the engine, and none was applied during the scan. */
  isOver(txn: OpenTxn): void {
    this.#remove(txn)
  }

  /** Forgets the locks outside [start, end). An empty `end` is unbounded. */
  keep(start: Uint8Array, end: Uint8Array): void {
    const range = { start: textKey(start), end: textKey(end) }
    for (const name of this.#byKey.keys()) if (!isIn(range, name)) this.#forget(name)
  }

  #track(name: string, engineKey: Uint8Array, record: Uint8Array): void {
    const startTs = readTs(record, lockStartTsAt)
    const holder = this.#byKey.get(name)
    const isKnown = holder?.startTs === startTs
    if (holder !== undefined && !isKnown) this.#forget(name)
    const floorTs = floorTsOf(record)
    const txn = isKnown ? holder : this.#txnOf(startTs, engineKey, record, floorTs)
    if (floorTs !== undefined) {
      txn.isGuarded = true
      if (floorTs < txn.commitsAbove) txn.commitsAbove = floorTs
    } else if (!txn.hasUnguarded) {
      txn.hasUnguarded = true
      if (txn.isGuarded) txn.commitsAbove = startTs
    }
    if (isKnown) return
    txn.more++
    if (txn.isLarge) return
    this.#byKey.set(name, txn)
    this.#budget.left--
    txn.locks++
    txn.isLarge = txn.locks >= this.largeLocksMin || (this.#budget.left <= 0 && txn.locks >= scarceLargeLocksMin)
  }

  #forget(name: string): void {
    const txn = this.#byKey.get(name)
    if (txn === undefined) return
    this.#byKey.delete(name)
    this.#budget.left++
    if (--txn.locks === 0 && !txn.isLarge) this.#remove(txn)
  }

  #forgetRange(start: string, end: string): void {
    if (this.#newer !== undefined) this.#goneRanges.push({ start, end })
    for (const name of this.#byKey.keys()) if (isIn({ start, end }, name)) this.#forget(name)
  }

  /** Searches from the end, because a new transaction nearly always has the highest start timestamp. */
  #txnOf(startTs: Ts, engineKey: Uint8Array, record: Uint8Array, floorTs: Ts | undefined): OpenTxn {
    let at = this.#open.length
    while (at > 0 && this.#open[at - 1]!.startTs > startTs) at--
    const known = this.#open[at - 1]
    if (known?.startTs === startTs) return known
    const txn = {
      startTs,
      sampleKey: copyBytes(engineKey),
      sampleLock: slab.copy(record),
      locks: 0,
      isLarge: false,
      more: 0,
      commitsAbove: floorTs ?? this.#commitsAbove(startTs, record),
      isGuarded: false,
      hasUnguarded: false,
    }
    this.#open.splice(at, 0, txn)
    return txn
  }

  #remove(txn: OpenTxn): void {
    const at = this.#open.indexOf(txn)
    if (at >= 0) this.#open.splice(at, 1)
  }
}

/** One of the transaction's locks. Undefined if it is malformed: only a request that reads it fails for that. */
export const sampleOf = (txn: OpenTxn): { readonly key: Uint8Array; readonly lock: Lock } | undefined =>
  unlessBadRecord(() => ({ key: userKey(txn.sampleKey), lock: decodeLock(txn.sampleLock) }))

/** Whether a lock record may become a version. */
export const hasData = (lock: Uint8Array): boolean => typeOf(lock) === LockType.Put || typeOf(lock) === LockType.Delete

const isIn = ({ start, end }: { readonly start: string; readonly end: string }, name: string): boolean =>
  name >= start && (end === '' || name < end)
