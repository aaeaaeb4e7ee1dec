import assert from 'node:assert/strict'
import type { History, Value } from './history.js'

/** The model of one transaction: what it must read, and the conditions under which it may commit. */
export class TxnModel {
  readonly #history: History
  readonly #isReadCommitted: boolean
  /** The newest commit that was acknowledged before the transaction began. */
  readonly #beganAfter: bigint
  readonly #writes = new Map<string, Value>()
  readonly #inserted = new Set<string>()
  /** The values under its pessimistic locks. */
  readonly #locked = new Map<string, Value>()
  /** Locked keys, with the version that must still be the newest at the commit. */
  readonly #guarded = new Map<string, bigint>()
  #readTs: bigint | undefined

  constructor(history: History, isReadCommitted: boolean) {
    this.#history = history
    this.#isReadCommitted = isReadCommitted
    this.#beganAfter = history.lastTs
  }

  /** The changes that a commit makes. An insert that was deleted again makes none. */
  get changes(): Map<string, Value> {
    return new Map([...this.#writes].filter(([key, value]) => value !== undefined || !this.#inserted.has(key)))
  }

  /** @param ts  the timestamp that the read sent to a store; undefined if the client answered it from a lock */
  read(key: string, ts: bigint | undefined): Value {
    if (this.#writes.has(key)) return this.#writes.get(key)
    if (this.#locked.has(key)) return this.#locked.get(key)
    if (ts === undefined) return this.#history.at(key)
    this.#readTs ??= ts
    assert.ok(
      ts >= (this.#isReadCommitted ? this.#history.lastTs : this.#beganAfter),
      'a read misses an acknowledged commit',
    )
    if (!this.#isReadCommitted) assert.equal(ts, this.#readTs, 'two reads use different snapshots')
    this.#history.markRead(key, ts)
    return this.#history.at(key, ts)
  }

  /** Whether an insert of this key may fail, now or at the commit. */
  mayExist(key: string): boolean {
    return (this.#writes.get(key) ?? this.#locked.get(key) ?? this.#history.at(key)) !== undefined
  }

  write(key: string, value: Value, isInsert: boolean): void {
    if (isInsert) assert.equal(this.#writes.get(key), undefined, 'an insert overwrites an own write')
    if (isInsert && !this.#writes.has(key)) this.#inserted.add(key)
    this.#writes.set(key, value)
  }

  lock(key: string, isPessimistic: boolean): void {
    if (this.#guarded.has(key)) return
    this.#guarded.set(key, this.#history.changedAt(key))
    if (isPessimistic) this.#locked.set(key, this.#history.at(key))
  }

  /** An add locks a key that is not yet written or locked. @returns the sum */
  add(key: string, amount: number, ts: bigint | undefined): number {
    if (!this.#writes.has(key)) this.lock(key, true)
    const sum = Number(this.read(key, ts) ?? 0) + amount
    this.write(key, String(sum), false)
    return sum
  }

  /** Checks snapshot isolation, locks and inserts. @param commitTs  undefined if it changes nothing */
  commit(commitTs: bigint | undefined): void {
    const history = this.#history
    for (const [key, version] of this.#guarded)
      assert.equal(history.changedAt(key), version, `it committed although locked key ${key} changed`)
    for (const key of this.#inserted)
      assert.equal(history.at(key), undefined, `it committed although inserted key ${key} exists`)
    for (const key of [...this.#writes.keys(), ...this.#guarded.keys()]) {
      if (this.#locked.has(key) || this.#readTs === undefined) continue
      assert.ok(history.changedAt(key) <= this.#readTs, `it committed although ${key} changed after its snapshot`)
    }
    if (commitTs !== undefined) history.commit(this.changes, commitTs)
  }
}
