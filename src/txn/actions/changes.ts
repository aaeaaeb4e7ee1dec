import { assert } from '../../common/assert.js'
import type { Ts } from '../../common/ids.js'
import { Cf } from '../../engine/api.js'
import type { MemoryLock } from '../../mvcc/concurrency-manager.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { versionKey } from '../../mvcc/keys.js'
import { encodeLock } from '../../mvcc/lock.js'
import type { Lock } from '../../mvcc/lock.js'
import { encodeWrite } from '../../mvcc/write.js'
import type { Write } from '../../mvcc/write.js'

/** One engine mutation. Those of a command form one atomic batch. Pessimistic locks may be kept in memory instead. */
export interface Modify {
  readonly cf: Cf
  readonly key: Uint8Array
  /** The value to write; undefined deletes the key. */
  readonly value: Uint8Array | undefined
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

/** Collects a command's changes while it runs. If the command fails, all are discarded. */
export class Changes {
  readonly modifies: Modify[] = []
  readonly released: ReleasedLock[] = []
  readonly acquired: AcquiredLock[] = []
  readonly memoryLocks: MemoryLock[] = []

  putLock(view: KeyView, lock: Lock): void {
    assert(view.lock === undefined || view.lock.startTs === lock.startTs, "a lock never replaces another transaction's")
    if (view.lock === undefined) this.acquired.push({ key: view.key, startTs: lock.startTs })
    this.modifies.push({ cf: Cf.Lock, key: view.engineKey, value: encodeLock(lock) })
  }

  /** @param commitTs  0 for a rollback */
  unlock(view: KeyView, startTs: Ts, commitTs: Ts): void {
    assert(view.lock?.startTs === startTs, 'a key is unlocked only for the transaction that holds its lock')
    this.released.push({ key: view.key, startTs, commitTs })
    this.modifies.push({ cf: Cf.Lock, key: view.engineKey, value: undefined })
  }

  putWrite(view: KeyView, commitTs: Ts, write: Write): void {
    this.modifies.push({ cf: Cf.Write, key: versionKey(view.engineKey, commitTs), value: encodeWrite(write) })
  }

  deleteWrite(view: KeyView, commitTs: Ts): void {
    this.modifies.push({ cf: Cf.Write, key: versionKey(view.engineKey, commitTs), value: undefined })
  }

  /** Stores a value that is too long to be inline in the lock. */
  putValue(view: KeyView, startTs: Ts, value: Uint8Array): void {
    this.modifies.push({ cf: Cf.Default, key: versionKey(view.engineKey, startTs), value })
  }

  deleteValue(view: KeyView, startTs: Ts): void {
    this.modifies.push({ cf: Cf.Default, key: versionKey(view.engineKey, startTs), value: undefined })
  }

  clear(): void {
    this.modifies.length = this.released.length = this.acquired.length = this.memoryLocks.length = 0
  }
}
