import { assert } from '../common/assert.js'
import { compareBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/keys/key-error.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { tsMax, tsNext, tsZero } from '../common/keys/ts-codec.js'
import { lockInfo, type Lock } from './lock.js'
import type { Reader } from './visibility.js'

/** A prewritten lock that readers must see before it is written to the engine. */
export interface MemoryLock {
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
  readonly lock: Lock
}

/** From this many locks of one command on, a pass over all locks is cheaper than a splice for each. */
const manyLocks = 64

/**
 * Tracks `max_ts` and memory locks, so that the store can calculate commit timestamps (async commit, 1PC). Such a timestamp
 * must be above every earlier read, and every later read must see the lock.
 *
 *   reader at r:  raiseMaxTs(r)  →  checks memory locks  →  takes its engine snapshot
 *   writer:       min commit ts = maxTs + 1 and memory lock, atomically  →  Raft  →  visible  →  unlock
 *
 * In either order, the reader sees the lock or the writer commits above r.
 */
export class ConcurrencyManager {
  #maxTs: Ts
  #maxTsLimit: Ts = tsMax
  /** The locks of the async commit, 1PC and guarded prewrites in progress, sorted by engine key. */
  #locks: MemoryLock[] = []

  /** @param maxTs  a timestamp from PD, fetched after this store became able to write the keys */
  constructor(maxTs: Ts = tsZero) {
    this.#maxTs = maxTs
  }

  get maxTs(): Ts {
    return this.#maxTs
  }
  get memoryLocks(): number {
    return this.#locks.length
  }

  /** Sets the highest timestamp that requests may use. The caller advances it with PD's time, plus a margin for clock error. */
  limitMaxTs(limit: Ts): void {
    this.#maxTsLimit = limit
  }

  /** Whether PD cannot have issued `ts` yet. A version at such a timestamp would block all other writers until PD reached it. */
  isAhead(ts: Ts): boolean {
    return ts > this.#maxTsLimit || ts === tsMax
  }

  /**
   * Records a read at `ts`. A read of the latest version (tsMax) is not recorded.
   *
   * @returns false if `ts` is ahead of PD. The read is rejected, because all later commits would have to be even further ahead.
   */
  raiseMaxTs(ts: Ts): boolean {
    if (ts === tsMax || ts <= this.#maxTs) return true
    if (this.isAhead(ts)) return false
    this.#maxTs = ts
    return true
  }

  lock(lock: MemoryLock): void {
    const at = this.#indexOf(lock.engineKey)
    assert(!this.#isAt(at, lock.engineKey), 'one command at a time works on a key')
    this.#locks.splice(at, 0, lock)
  }

  /** Call when the engine has the lock, or when the write can no longer be applied. */
  unlock(lock: MemoryLock): void {
    // Find the lock by reference. The splice is linear anyway, and comparing references is much cheaper than comparing keys.
    const at = this.#locks.indexOf(lock)
    assert(at >= 0, 'the lock is held')
    this.#locks.splice(at, 1)
  }

  /** Like `lock` for each. Many locks in ascending order are merged in, because each splice would move all later ones. */
  lockAll(locks: readonly MemoryLock[]): void {
    const isAscending = (lock: MemoryLock, at: number): boolean =>
      at === 0 || compareBytes(locks[at - 1]!.engineKey, lock.engineKey) < 0
    if (locks.length < manyLocks || !locks.every(isAscending)) {
      for (const lock of locks) this.lock(lock)
      return
    }
    const merged: MemoryLock[] = []
    let from = 0
    for (const lock of locks) {
      const at = this.#indexAfter(lock.engineKey, from)
      assert(!this.#isAt(at, lock.engineKey), 'one command at a time works on a key')
      while (from < at) merged.push(this.#locks[from++]!)
      merged.push(lock)
    }
    this.#locks = merged.concat(this.#locks.slice(from))
  }

  /** Like `unlock` for each. One pass removes those that are in ascending order. */
  unlockAll(locks: readonly MemoryLock[]): void {
    let done = 0
    if (locks.length >= manyLocks) {
      const kept: MemoryLock[] = []
      for (const lock of this.#locks) {
        if (lock === locks[done]) done++
        else kept.push(lock)
      }
      this.#locks = kept
    }
    while (done < locks.length) this.unlock(locks[done++]!)
  }

  /** All memory locks, sorted by engine key. */
  get held(): readonly MemoryLock[] {
    return this.#locks
  }

  /** The lowest possible commit timestamp of the memory locks in [start, end). An empty `end` is unbounded. */
  earliestCommitTs(start: Uint8Array, end: Uint8Array): Ts | undefined {
    let earliest: Ts | undefined
    for (let at = this.#locks.length === 0 ? 0 : this.#indexOf(start); at < this.#locks.length; at++) {
      const { engineKey, lock } = this.#locks[at]!
      if (!isBeforeEnd(engineKey, end)) break
      const commitTs = lock.floorTs === undefined ? lock.minCommitTs : tsNext(lock.floorTs)
      if (earliest === undefined || commitTs < earliest) earliest = commitTs
    }
    return earliest
  }

  /** The error for a memory lock on this key that blocks the reader, if any. */
  blocking(reader: Reader, engineKey: Uint8Array): KeyError | undefined {
    if (this.#locks.length === 0) return undefined
    const at = this.#indexOf(engineKey)
    return this.#isAt(at, engineKey) ? verdict(reader, this.#locks[at]!) : undefined
  }

  /**
   * The error for the first memory lock in [start, end) that blocks the reader. The bounds are engine keys; an empty `end` is unbounded.
   */
  blockingIn(reader: Reader, start: Uint8Array, end: Uint8Array): KeyError | undefined {
    for (let at = this.#indexOf(start); at < this.#locks.length; at++) {
      const held = this.#locks[at]!
      if (!isBeforeEnd(held.engineKey, end)) break
      const error = verdict(reader, held)
      if (error !== undefined) return error
    }
    return undefined
  }

  #isAt(at: number, engineKey: Uint8Array): boolean {
    const found = this.#locks[at]
    return found !== undefined && compareBytes(found.engineKey, engineKey) === 0
  }

  /** Like `#indexOf`, for a key that is probably just behind `from`. It doubles its steps, and then searches the last one. */
  #indexAfter(engineKey: Uint8Array, from: number): number {
    for (let low = from, step = 1; ; low += step, step *= 2) {
      const high = Math.min(low + step - 1, this.#locks.length)
      if (high === this.#locks.length || compareBytes(this.#locks[high]!.engineKey, engineKey) >= 0)
        return this.#indexOf(engineKey, low, high)
    }
  }

  /** Binary search. Keys have long common prefixes, and what the key shares with both bounds is not compared again. */
  // Hot path: measure changes with bench txn-10.
  #indexOf(engineKey: Uint8Array, from = 0, end = this.#locks.length): number {
    let low = from
    let high = end
    let sharedLow = 0
    let sharedHigh = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const other = this.#locks[middle]!.engineKey
      const length = Math.min(other.length, engineKey.length)
      let shared = Math.min(sharedLow, sharedHigh)
      while (shared < length && other[shared] === engineKey[shared]) shared++
      if (shared < length ? other[shared]! < engineKey[shared]! : other.length < engineKey.length) {
        low = middle + 1
        sharedLow = shared
      } else {
        high = middle
        sharedHigh = shared
      }
    }
    return low
  }
}

/** A memory lock also blocks a reader that knows that its transaction is committed. The engine will have the lock shortly. */
function verdict(reader: Reader, { key, lock }: MemoryLock): KeyError | undefined {
  // Otherwise a tenant could block GC and backups for ever, with one prewrite after another at an old start timestamp.
  if (lock.floorTs !== undefined && reader.ts <= lock.floorTs && reader.isolation === 'SI') return undefined
  const met = reader.meets(key, lock)
  return met === 'pass' ? undefined : met === 'committed' ? { kind: 'Locked', lock: lockInfo(key, lock) } : met
}
