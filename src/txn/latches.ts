import { InFlightMap } from '../common/flow/in-flight.js'
import { assert } from '../common/assert.js'
import { hashBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'

/** A command's claim on its keys, held from before it reads until its changes are visible. */
export interface Latch {
  readonly slots: number[]
  /** The number of slots in which another command is ahead. */
  blockedBy: number
  readonly run: (latch: Latch) => void
  /** For a contender: the line that moves on when it is released. */
  line: string | undefined
}

/** A command in a slot's line. It has not joined any queue yet. */
interface Contender {
  readonly keys: readonly Uint8Array[]
  readonly run: Latch['run']
  readonly txn: string
  readonly line: Set<Contender>
}

/**
 * Serializes commands per key, in arrival order (TiKV's latches). A command joins all of its queues at once, so there can be no
 * deadlock. Keys with the same hash share a queue, which is safe and only rarely causes a needless wait.
 *
 * A *contender* tries to take a key's transaction lock, or checks on the lock's holder. A hot key gets hundreds of them every second,
 * and each may read from the disk. If they all queued here, each command of the holder would wait for all of them, so that more waiters
 * would mean fewer commits. Contenders for a busy slot therefore form a line, and join its queue one at a time.
 * Each kind of command has its own line, or the lock would stay free while hundreds of checks on its last holder run.
 */
export class Latches {
  /** By slot: the first command of its queue. */
  readonly #holders = new InFlightMap<number, Latch>()
  /** By slot: the commands behind its holder. Most slots have none, and no entry. */
  readonly #waiters = new InFlightMap<number, Latch[]>()
  /** By kind and slot. A line exists while one of its contenders is in the queues. */
  readonly #lines = new InFlightMap<string, Set<Contender>>()
  readonly #contendersByTxn = new InFlightMap<string, Set<Contender>>()
  readonly #ready: Latch[] = []
  #isRunning = false

  /** The number of slots that are held. */
  get held(): number {
    return this.#holders.size
  }

  /**
   * Acquires the latches of `keys`.
   * @param run  called, now or later, when all are held. It must lead to exactly one `release`.
   * @param isNext  queue directly behind the holder, for a command that has already waited. Ignored for several keys: it could deadlock.
   */
  acquire(keys: readonly Uint8Array[], run: (latch: Latch) => void, isNext = false): void {
    this.#join(keys, run, isNext)
    this.#runReady()
  }

  /** Like `acquire`, for a contender. Commands that arrive later may run before it. */
  contend(keys: readonly Uint8Array[], run: Latch['run'], kind: string, startTs: Ts): void {
    const busy = keys.map(key => hashBytes(key)).filter(slot => this.#holders.has(slot))
    if (busy.length === 0) return this.acquire(keys, run)
    const names = busy.map(slot => `${kind} ${slot}`)
    const name = names.find(one => this.#lines.has(one)) ?? names[0]!
    const line = this.#lines.get(name)
    if (line === undefined) {
      this.#lines.set(name, new Set())
      this.#join(keys, run).line = name
      return
    }
    const txn = String(startTs)
    const contender: Contender = { keys, run, txn, line }
    line.add(contender)
    this.#contendersByTxn.set(txn, (this.#contendersByTxn.get(txn) ?? new Set<Contender>()).add(contender))
  }

  /** Moves a transaction's contenders into their queues, so that its next command cannot overtake them. */
  admitContenders(startTs: Ts): void {
    for (const contender of this.#contendersByTxn.get(String(startTs)) ?? []) this.#admit(contender)
    this.#runReady()
  }

  #admit(contender: Contender): Latch {
    const ofTxn = this.#contendersByTxn.get(contender.txn)!
    ofTxn.delete(contender)
    if (ofTxn.size === 0) this.#contendersByTxn.delete(contender.txn)
    contender.line.delete(contender)
    return this.#join(contender.keys, contender.run)
  }

  #advanceLine(name: string): void {
    const [next] = this.#lines.get(name)!
    if (next === undefined) this.#lines.delete(name)
    else this.#admit(next).line = name
  }

  #join(keys: readonly Uint8Array[], run: Latch['run'], isNext = false): Latch {
    const latch: Latch = { slots: [], blockedBy: 0, run, line: undefined }
    for (const key of keys) {
      const slot = hashBytes(key)
      const holder = this.#holders.get(slot)
      if (holder === undefined) this.#holders.set(slot, latch)
      else {
        const waiters = this.#waiters.get(slot)
        if ((waiters?.at(-1) ?? holder) === latch) continue
        if (waiters === undefined) this.#waiters.set(slot, [latch])
        else if (isNext && keys.length === 1) waiters.unshift(latch)
        else waiters.push(latch)
        latch.blockedBy++
      }
      latch.slots.push(slot)
    }
    if (latch.blockedBy === 0) this.#ready.push(latch)
    return latch
  }

  release(latch: Latch): void {
    for (const slot of latch.slots) {
      // A second release would let two commands work on the key at once.
      assert(this.#holders.get(slot) === latch, 'only its holder releases a latch')
      const waiters = this.#waiters.get(slot)
      if (waiters === undefined) this.#holders.delete(slot)
      else {
        const next = waiters.shift()!
        if (waiters.length === 0) this.#waiters.delete(slot)
        this.#holders.set(slot, next)
        if (--next.blockedBy === 0) this.#ready.push(next)
      }
    }
    if (latch.line !== undefined) this.#advanceLine(latch.line)
    this.#runReady()
  }

  /** Runs the unblocked commands in a loop. One that finishes at once unblocks the next, and recursion could overflow the stack. */
  #runReady(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      for (let latch = this.#ready.shift(); latch !== undefined; latch = this.#ready.shift()) latch.run(latch)
    } finally {
      this.#isRunning = false
    }
  }
}
