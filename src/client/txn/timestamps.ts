import type { Ts } from '../../common/ids.js'
import type { Deadline } from './calls.js'
import { FirstRead } from './first-read.js'
import type { TxnContext } from './snapshot.js'
import { SnapshotReads, type Reads } from './snapshot-reads.js'
import type { TxnOptions } from './txn-options.js'

export const otherCallWaits = 'another call of this transaction is still waiting for a lock'

/** The timestamps of one transaction, which are chosen on first use, and its reads at them. */
export class Timestamps {
  readonly #context: TxnContext
  readonly #options: TxnOptions
  readonly #lockFirst: ((deadline: Deadline) => Promise<void>) | undefined
  startTs: Ts | undefined
  /** The snapshot's timestamp. It is the start timestamp, unless keys were locked first. */
  readTs: Ts | undefined
  /** A read has let a store obtain its timestamp. */
  hasRead = false
  /** A key was locked at its latest version. A snapshot that is taken afterwards must not be older. */
  hasLocked = false
  /** See `Transaction.meter`. */
  onFetched: ((bytes: number) => void) | undefined
  #starting: Promise<void> | undefined
  #reads: SnapshotReads | undefined

  /** @param lockFirst  locks the contended keys, before the snapshot is taken */
  constructor(context: TxnContext, options: TxnOptions, lockFirst?: (deadline: Deadline) => Promise<void>) {
    this.#context = context
    this.#options = options
    this.#lockFirst = lockFirst
  }

  async start(deadline: Deadline): Promise<Ts> {
    if (this.startTs !== undefined) return this.startTs
    const ts = await this.#context.calls.timestamp(deadline)
    return (this.startTs ??= ts)
  }

  /** The snapshot's timestamp. */
  async snapshot(deadline: Deadline): Promise<Ts> {
    const startTs = await this.start(deadline)
    if (this.#lockFirst === undefined && !this.hasLocked) return (this.readTs ??= startTs)
    while (this.readTs === undefined) {
      // A concurrent read waits within its own deadline, and takes over if the first one fails.
      if (this.#starting !== undefined)
        await this.#context.calls.within(
          this.#starting.catch(() => undefined),
          deadline,
          otherCallWaits,
        )
      else
        await (this.#starting = this.#snapshotAfterLocks(deadline).finally(() => {
          this.#starting = undefined
        }))
    }
    return this.readTs
  }

  async #snapshotAfterLocks(deadline: Deadline): Promise<void> {
    await this.#lockFirst?.(deadline)
    const ts = await this.#context.calls.timestamp(deadline)
    this.readTs ??= ts
  }

  /** Whether a store may obtain the timestamp of the next read: of the first one, or with read committed of each. */
  get letsStoreStart(): boolean {
    const needsTs = this.#options.isolation === 'committed' || (this.startTs === undefined && !this.hasRead)
    return needsTs && this.#lockFirst === undefined && this.#context.calls.isPdFar
  }

  reader(deadline: Deadline): Reads | Promise<Reads> {
    if (!this.letsStoreStart) return this.reads(deadline)
    this.hasRead = true
    return new FirstRead(this.#context.calls, this.#options.readFrom ?? this.#context.readFrom, {
      start: own => this.reads(own),
      adopt: ts => {
        this.startTs ??= ts
        this.readTs ??= this.hasLocked ? ts : this.startTs
        return this.readsAt(this.#options.isolation === 'committed' ? ts : this.readTs)
      },
    })
  }

  async reads(deadline: Deadline): Promise<SnapshotReads> {
    const readTs = await this.snapshot(deadline)
    return this.readsAt(
      this.#options.isolation === 'committed' ? await this.#context.calls.timestamp(deadline) : readTs,
    )
  }

  /** Reads at a new timestamp, for a key that the transaction has locked. @param lockTs  which an async commit may have put ahead of PD */
  async latest(deadline: Deadline, lockTs = 0n): Promise<SnapshotReads> {
    const { calls, resolver } = this.#context
    for (;;) {
      const now = await calls.timestamp(deadline)
      if (now >= lockTs) return new SnapshotReads(calls, resolver, now)
      await calls.pause(1, deadline, 'PD has not reached the timestamp that a store calculated')
    }
  }

  readsAt(ts: Ts): SnapshotReads {
    const { calls, resolver, readFrom } = this.#context
    if (this.#reads?.ts !== ts)
      this.#reads = new SnapshotReads(calls, resolver, ts, { readFrom: this.#options.readFrom ?? readFrom })
    this.#reads.onFetched = this.onFetched
    return this.#reads
  }
}
