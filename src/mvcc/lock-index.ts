import { ByteSlab } from '../common/byte-slab.js'
import { copyBytes, textKey, textKeyAt } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import { readTs } from '../common/ts-codec.js'
import { readU32 } from '../common/u32.js'
import { BatchOp, Cf } from '../engine/api.js'
import { decodeLock, lockStartTsAt, LockType } from './lock.js'
import type { Lock } from './lock.js'
import { userKey } from './keys.js'
import { typeOf } from './record-bytes.js'

/** Of one transaction, in one region: more are not remembered one by one. */
export const largeLocksMin = 1_024
const recordHeaderBytes = 12
/** Small, because an abandoned transaction keeps its sample for long. */
const slab = new ByteSlab(4 << 10)

/** A transaction that has prewritten keys here and is not known to be over. */
export interface OpenTxn {
  readonly startTs: Ts
  /** Of the first key that was seen of it. */
  readonly sampleKey: Uint8Array
  readonly sampleLock: Uint8Array
  /** Locks that are remembered. */
  locks: number
  /** It has more than that: whether they are gone the engine knows. */
  isLarge: boolean
  /** Counts those that were written since. */
  more: number
  /** It commits above this: its start, or later if a watcher has pushed its primary lock. */
  commitsAbove: Ts
}

/**
 * The prewritten locks of a region, in the order of its log: whoever has none is committed or rolled back. A transaction commits above
 * its start, so up to the oldest start here everything that is committed is in the log already. Locks that carry no data do not count.
 */
export class LockIndex {
  /** Engine keys as text: a character a byte. */
  readonly #byKey = new Map<string, OpenTxn>()
  /** Oldest first. */
  readonly #open: OpenTxn[] = []
  /** While the locks from before are read: keys of which newer is known. */
  #newer: Set<string> | undefined = new Set()
  #goneRanges: { readonly start: string; readonly end: string }[] = []

  /** Those from before are not all here yet. */
  get isComplete(): boolean { return this.#newer === undefined }
  get oldest(): OpenTxn | undefined { return this.#open[0] }
  /** Oldest first. */
  get open(): readonly OpenTxn[] { return this.#open }
  get size(): number { return this.#byKey.size }
  get large(): readonly OpenTxn[] { return this.#open.filter(({ isLarge }) => isLarge) }

  /**
   * Records of an entry, packed as engine/api.ts has it; borrowed.
   * @returns does any belong to a transaction?
   */
  // hot path: bench put, bench txn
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

  /** A lock that stood before the first entry that was applied here. */
  found(engineKey: Uint8Array, record: Uint8Array): void {
    const name = textKey(engineKey)
    if (this.#newer?.has(name) !== false || this.#goneRanges.some(range => isIn(range, name)) || !hasData(record)) return
    this.#track(name, engineKey, record)
  }

  /** All that stood before was told. */
  complete(): void {
    this.#newer = undefined
    this.#goneRanges = []
  }

  /** The engine has no lock of this transaction any more, and none was applied since it was asked. */
  isOver(txn: OpenTxn): void {
    for (const [name, holder] of this.#byKey) if (holder === txn) this.#byKey.delete(name)
    this.#remove(txn)
  }

  /** What does not lie in [start, end) any more; empty end: no bound. */
  keep(start: Uint8Array, end: Uint8Array): void {
    const range = { start: textKey(start), end: textKey(end) }
    for (const name of this.#byKey.keys()) if (!isIn(range, name)) this.#forget(name)
  }

  #track(name: string, engineKey: Uint8Array, record: Uint8Array): void {
    const startTs = readTs(record, lockStartTsAt)
    const holder = this.#byKey.get(name)
    if (holder?.startTs === startTs) return
    if (holder !== undefined) this.#forget(name)
    const txn = this.#txnOf(startTs, engineKey, record)
    txn.more++
    if (txn.isLarge) return
    this.#byKey.set(name, txn)
    txn.isLarge = ++txn.locks >= largeLocksMin
  }

  #forget(name: string): void {
    const txn = this.#byKey.get(name)
    if (txn === undefined) return
    this.#byKey.delete(name)
    if (--txn.locks === 0 && !txn.isLarge) this.#remove(txn)
  }

  #forgetRange(start: string, end: string): void {
    if (this.#newer !== undefined) this.#goneRanges.push({ start, end })
    for (const name of this.#byKey.keys()) if (isIn({ start, end }, name)) this.#forget(name)
  }

  /** New ones are nearly always the youngest. */
  #txnOf(startTs: Ts, engineKey: Uint8Array, record: Uint8Array): OpenTxn {
    let at = this.#open.length
    while (at > 0 && this.#open[at - 1]!.startTs > startTs) at--
    const known = this.#open[at - 1]
    if (known?.startTs === startTs) return known
    const txn = {
      startTs, sampleKey: copyBytes(engineKey), sampleLock: slab.copy(record), locks: 0, isLarge: false, more: 0,
      commitsAbove: startTs,
    }
    this.#open.splice(at, 0, txn)
    return txn
  }

  #remove(txn: OpenTxn): void {
    const at = this.#open.indexOf(txn)
    if (at >= 0) this.#open.splice(at, 1)
  }
}

export const sampleOf = ({ sampleKey, sampleLock }: OpenTxn): { readonly key: Uint8Array; readonly lock: Lock } =>
  ({ key: userKey(sampleKey), lock: decodeLock(sampleLock) })

const hasData = (lock: Uint8Array): boolean => typeOf(lock) === LockType.Put || typeOf(lock) === LockType.Delete

const isIn = ({ start, end }: { readonly start: string; readonly end: string }, name: string): boolean =>
  name >= start && (end === '' || name < end)

