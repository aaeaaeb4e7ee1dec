/**
 * Lets the reads that arrive in one event-loop iteration share a snapshot. They then need one timestamp, and their keys go to each region
 * in one request, which saves the server and the stores most of their work for a key.
 */
import { setImmediate } from 'node:timers/promises'
import type { KarstClient } from '../client/client.js'
import type { Deadline, TxnCalls } from '../client/txn/calls.js'
import type { Found } from '../client/txn/get-options.js'
import { toTxnKey } from '../client/txn/keys.js'
import { Snapshot } from '../client/txn/snapshot.js'
import type { PendingGet, SnapshotReads } from '../client/txn/snapshot-reads.js'
import { historyText } from '../client/txn/watch-position.js'
import { apiLimits } from './limits.js'

export class SharedSnapshot {
  /** The field `snapshot` of the responses. */
  readonly text: string
  #pending: PendingGet[] = []

  constructor(
    readonly snapshot: Snapshot,
    readonly history: string,
    readonly keyspace: number,
    readonly reads: SnapshotReads,
    readonly deadline: Deadline,
  ) {
    this.text = `${reads.ts}@${history}`
  }

  /** What the wait for the timestamp has left of the requests' time limit. */
  get leftMs(): number {
    return this.deadline.atMs - this.reads.calls.nowMs
  }

  /** Reads a key with its commit timestamp. @throws LimitExceededError */
  get(userKey: Uint8Array): Promise<Found> {
    const key = toTxnKey(this.keyspace, userKey)
    return new Promise((resolve, reject) => {
      // The other requests continue in the same run of microtasks, and the tick follows it.
      if (this.#pending.push({ key, resolve, reject }) === 1) process.nextTick(this.#send)
    })
  }

  readonly #send = (): void => {
    const gets = this.#pending
    this.#pending = []
    this.reads.getEach(gets, this.deadline)
  }
}

export class SharedSnapshots {
  #next: Promise<SharedSnapshot | undefined> | undefined
  #waiting = 0
  #calls: TxnCalls | undefined

  constructor(readonly client: KarstClient) {}

  /**
   * The timestamp is requested after this call, so the snapshot has every commit that was acknowledged before it.
   * @returns undefined if the request is alone and PD is far. It then saves a round trip by letting a store obtain its timestamp
   */
  next(): Promise<SharedSnapshot | undefined> {
    this.#waiting++
    return (this.#next ??= this.#open())
  }

  async #open(): Promise<SharedSnapshot | undefined> {
    await setImmediate()
    const isAlone = this.#waiting === 1
    this.#next = undefined
    this.#waiting = 0
    // PD also looks far to a busy server, which needs the sharing most.
    if (isAlone && this.#calls?.isPdFar === true) return undefined
    const snapshot = this.client.snapshot()
    const access = Snapshot.accessOf(snapshot)
    const options = { timeoutMs: apiLimits.requestMs }
    const deadline = access.deadline(options)
    const reads = await access.reads(options)
    this.#calls = reads.calls
    const history = historyText(await reads.calls.history(access.keyspace, deadline))
    return new SharedSnapshot(snapshot, history, access.keyspace, reads, deadline)
  }
}
