import { assert } from '../common/assert.js'
import { compareBytes } from '../common/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/key-error.js'
import { tsMax, tsZero } from '../common/ts-codec.js'
import { lockInfo } from './lock.js'
import type { Lock } from './lock.js'
import type { Reader } from './visibility.js'

/** A prewritten lock that readers must see before the engine has it. */
export interface MemoryLock {
  readonly key: Uint8Array
  readonly engineKey: Uint8Array
  readonly lock: Lock
}

/**
 * What lets a server choose a commit ts by itself (async commit, 1PC): it must be above every timestamp that anybody has
 * read at, and whoever reads later must see the lock.
 *
 *   reader at r:  raiseMaxTs(r)  →  looks for memory locks  →  takes its engine snapshot
 *   writer:       min commit ts = maxTs + 1 and memory lock, in one go  →  raft  →  visible  →  unlock
 *
 * Whichever comes first, the reader meets the lock or the writer commits above r.
 */
export class ConcurrencyManager {
  #maxTs: Ts
  #maxTsLimit: Ts = tsMax
  /** In the order of engine keys. As many as there are async commits and 1PCs under way. */
  readonly #locks: MemoryLock[] = []

  /** @param maxTs  a timestamp of PD, fetched after this server has become able to write here */
  constructor(maxTs: Ts = tsZero) { this.#maxTs = maxTs }

  get maxTs(): Ts { return this.#maxTs }
  get memoryLocks(): number { return this.#locks.length }

  /** Nothing may read or write further ahead. The owner moves it on with PD's time, plus an allowance for clocks. */
  limitMaxTs(limit: Ts): void { this.#maxTsLimit = limit }

  /** No timestamp of PD: written to a key, it would be in the way of all others for as long. */
  isAhead(ts: Ts): boolean { return ts > this.#maxTsLimit || ts === tsMax }

  /**
   * Remembers that somebody reads at `ts`. "The latest" leaves no trace.
   *
   * @returns false: refused, since all later commits would have to be even further ahead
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

  /** When the engine has the lock, or nobody ever will. */
  unlock(lock: MemoryLock): void {
    // The splice is linear anyway, and comparing references is much cheaper than comparing keys.
    const at = this.#locks.indexOf(lock)
    assert(at >= 0, 'the lock is held')
    this.#locks.splice(at, 1)
  }

  /** In the order of engine keys. */
  get held(): readonly MemoryLock[] { return this.#locks }

  /** The earliest that anything which is under way in [start, end) may commit at; empty end: no bound. */
  earliestCommitTs(start: Uint8Array, end: Uint8Array): Ts | undefined {
    let earliest: Ts | undefined
    for (let at = this.#locks.length === 0 ? 0 : this.#indexOf(start); at < this.#locks.length; at++) {
      const { engineKey, lock: { minCommitTs } } = this.#locks[at]!
      if (end.length > 0 && compareBytes(engineKey, end) >= 0) break
      if (earliest === undefined || minCommitTs < earliest) earliest = minCommitTs
    }
    return earliest
  }

  /** A lock in memory that is in this reader's way. */
  blocking(reader: Reader, engineKey: Uint8Array): KeyError | undefined {
    if (this.#locks.length === 0) return undefined
    const at = this.#indexOf(engineKey)
    return this.#isAt(at, engineKey) ? verdict(reader, this.#locks[at]!) : undefined
  }

  /** The first one in [start, end) of engine keys; empty end: no bound. */
  blockingIn(reader: Reader, start: Uint8Array, end: Uint8Array): KeyError | undefined {
    for (let at = this.#indexOf(start); at < this.#locks.length; at++) {
      const held = this.#locks[at]!
      if (end.length > 0 && compareBytes(held.engineKey, end) >= 0) break
      const error = verdict(reader, held)
      if (error !== undefined) return error
    }
    return undefined
  }

  #isAt(at: number, engineKey: Uint8Array): boolean {
    const found = this.#locks[at]
    return found !== undefined && compareBytes(found.engineKey, engineKey) === 0
  }

  /** Binary search. Keys have long common prefixes, and what the key shares with both bounds is not compared again. */
  // hot path: bench txn-10
  #indexOf(engineKey: Uint8Array): number {
    let low = 0
    let high = this.#locks.length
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

/** Who knows it committed is early by a moment: the engine has it soon. */
function verdict(reader: Reader, { key, lock }: MemoryLock): KeyError | undefined {
  const met = reader.meets(key, lock)
  return met === 'pass' ? undefined : met === 'committed' ? { kind: 'Locked', lock: lockInfo(key, lock) } : met
}
