import { assert } from '../../common/assert.js'
import { ByteSlab } from '../../common/encoding/byte-slab.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { Cf } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { MemoryLock } from '../../mvcc/concurrency-manager.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { versionKey } from '../../mvcc/keys.js'
import { encodeLock, LockType, type Lock } from '../../mvcc/lock.js'
import { scratchBytes, typeOf } from '../../mvcc/record-bytes.js'
import { encodeWrite, WriteType, type Write } from '../../mvcc/write.js'

/** A change of a key's lock. Pessimistic locks may be kept in memory instead of in the engine. */
export interface LockChange {
  readonly engineKey: Uint8Array
  /** The encoded lock; undefined removes it. */
  readonly record: Uint8Array | undefined
}

/** What a command writes. */
export interface Batch {
  /** All changes, as one atomic engine batch. Empty if there are none. */
  readonly records: Uint8Array
  /** Those of them that change locks. */
  readonly lockChanges: readonly LockChange[]
  /** Whether there are others. */
  readonly changesVersions: boolean
  /** Whether one of them stores a value. */
  readonly storesValue: boolean
}

/** A lock that a command released, for waking the key's waiters. */
export interface ReleasedLock {
  readonly key: Uint8Array
  readonly startTs: Ts
  /** 0 if the transaction was rolled back, which leaves the key unchanged. */
  readonly commitTs: Ts
}

/** A lock that a command acquired on a previously unlocked key. */
export interface AcquiredLock {
  readonly key: Uint8Array
  readonly startTs: Ts
}

const writer = new BatchWriter()
const slab = new ByteSlab()
const keyScratch = scratchBytes()
const recordScratch = scratchBytes()

/**
 * Collects a command's changes while it runs. If the command fails, all are discarded.
 *
 * Records go straight into the batch. Objects for each of them would live until Raft has applied it, which is long enough for the
 * garbage collector to copy them. All instances share one writer, so create and `finish` one without yielding.
 */
// Hot path: measure changes with bench txn.
export class Changes {
  readonly released: ReleasedLock[] = []
  readonly acquired: AcquiredLock[] = []
  readonly memoryLocks: MemoryLock[] = []
  readonly #lockChanges: LockChange[] = []
  #storesValue = false

  constructor() {
    writer.clear()
  }

  get isEmpty(): boolean {
    return writer.count === 0
  }

  putLock(view: KeyView, lock: Lock): void {
    assert(view.lock === undefined || view.lock.startTs === lock.startTs, "a lock never replaces another transaction's")
    if (view.lock === undefined) this.acquired.push({ key: view.key, startTs: lock.startTs })
    this.changeLock(view.engineKey, encodeLock(lock))
  }

  /** @param commitTs  0 for a rollback */
  unlock(view: KeyView, startTs: Ts, commitTs: Ts): void {
    assert(view.lock?.startTs === startTs, 'a key is unlocked only for the transaction that holds its lock')
    this.released.push({ key: view.key, startTs, commitTs })
    this.changeLock(view.engineKey, undefined)
  }

  /** Writes or removes an encoded lock, without reporting it as acquired or released. */
  changeLock(engineKey: Uint8Array, record: Uint8Array | undefined): void {
    this.#lockChanges.push({ engineKey, record })
    if (record === undefined) writer.del(Cf.Lock, engineKey)
    else {
      this.#storesValue ||= typeOf(record) === LockType.Put
      writer.put(Cf.Lock, engineKey, record)
    }
  }

  putWrite(view: KeyView, commitTs: Ts, write: Write): void {
    this.#storesValue ||= write.type === WriteType.Put
    writer.put(Cf.Write, versionKey(view.engineKey, commitTs, keyScratch), encodeWrite(write, recordScratch))
  }

  deleteWrite(view: KeyView, commitTs: Ts): void {
    writer.del(Cf.Write, versionKey(view.engineKey, commitTs, keyScratch))
  }

  /** Stores a value that is too long to be inline in the lock. */
  putValue(view: KeyView, startTs: Ts, value: Uint8Array): void {
    this.#storesValue = true
    writer.put(Cf.Default, versionKey(view.engineKey, startTs, keyScratch), value)
  }

  deleteValue(view: KeyView, startTs: Ts): void {
    writer.del(Cf.Default, versionKey(view.engineKey, startTs, keyScratch))
  }

  clear(): void {
    this.#lockChanges.length = this.released.length = this.acquired.length = this.memoryLocks.length = 0
    this.#storesValue = false
    writer.clear()
  }

  finish(): Batch {
    const batch = {
      records: this.isEmpty ? emptyBytes : slab.copy(writer.view()),
      lockChanges: this.#lockChanges,
      changesVersions: writer.count > this.#lockChanges.length,
      storesValue: this.#storesValue,
    }
    writer.clear()
    return batch
  }
}
