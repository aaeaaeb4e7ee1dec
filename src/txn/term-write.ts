import type { ServerError } from '../common/errors.js'
import type { Term } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import type { RequestRange } from '../common/keys/request-range.js'
import { Stage } from '../common/metrics/request-trace.js'
import { err, type Result } from '../common/result.js'
import type { RegionStore } from '../store/api.js'
import type { RequestContext } from '../wire/messages.js'
import type { Batch } from './actions/changes.js'
import type { LeaderLocks } from './leader-locks.js'

export interface Decided {
  readonly context: RequestContext
  /** The term in which the command read. */
  readonly term: Term
  readonly batch: Batch
  readonly range: RequestRange
  /** A write that finishes a transaction may use the disk reserve. So may any that stores no value, such as the prewrite of deletes. */
  readonly mayUseReserve: boolean
  /** Whether a range delete has invalidated the rows that the command read. */
  readonly isVoid?: (() => boolean) | undefined
}

export interface WriteEnds {
  /** Called once, when the write is visible or can no longer be applied. Later commands on its keys see its outcome. */
  readonly free: () => void
  /** Receives the result for the client, before or after the write's latches are released. */
  readonly done: (written: Result<unknown, ServerError>) => void
}

export interface WriteTools {
  readonly store: RegionStore
  readonly locks: LeaderLocks
  /**
   * Calls `goOn` once: with true if the store seems to have capacity, or with false if the write has waited too long.
   * @returns when the write began to wait, to be passed as `sinceMs` if it has to wait again
   */
  readonly wait: (key: Uint8Array, sinceMs: number | undefined, goOn: (hasCapacity: boolean) => void) => number
}

type Written = Result<unknown, ServerError>

/** Proposes a command's changes in the term in which it read, and retries while the store is overloaded. */
export class TermWrite {
  readonly #store: RegionStore
  readonly #locks: LeaderLocks
  readonly #wait: WriteTools['wait']
  readonly #write: Decided
  readonly #ends: WriteEnds
  #waitingSinceMs: number | undefined
  /** The store can no longer apply the write. */
  #isSettled = false
  /** The client got `Undetermined`. */
  #isUnknown = false

  constructor(tools: WriteTools, write: Decided, ends: WriteEnds) {
    this.#store = tools.store
    this.#locks = tools.locks
    this.#wait = tools.wait
    this.#write = write
    this.#ends = ends
  }

  run(): void {
    const {
      context: { regionId, trace },
      batch: { records },
    } = this.#write
    trace?.enter(Stage.propose)
    if (records.length <= limits.entryBytesMax) this.#propose()
    else
      this.#finish(
        err({ kind: 'RaftEntryTooLarge', regionId, entryBytes: records.length, limitBytes: limits.entryBytesMax }),
      )
  }

  #propose(): void {
    const { context, range, batch, term, isVoid } = this.#write
    const mayUseReserve = this.#write.mayUseReserve || !batch.storesValue
    if (isVoid?.() === true) return this.#finish(err({ kind: 'StaleCommand' }))
    this.#isSettled = false
    this.#store.write(context, range, batch.records, this.#onWritten, { onSettled: this.#settled, term, mayUseReserve })
  }

  readonly #onWritten = (written: Written): void => {
    if (written.ok || written.error.kind !== 'ServerIsBusy') return this.#finish(written)
    // The write was not admitted and the latches are still held, so it is still valid and can be retried.
    this.#waitingSinceMs = this.#wait(this.#write.range.start, this.#waitingSinceMs, hasCapacity => {
      if (hasCapacity) this.#propose()
      else this.#finish(written)
    })
  }

  #finish(written: Written): void {
    this.#isUnknown = !written.ok && written.error.kind === 'Undetermined'
    if (!this.#isUnknown || this.#isSettled) this.#free(written.ok || this.#isUnknown)
    this.#ends.done(written)
  }

  readonly #settled = (): void => {
    this.#isSettled = true
    if (this.#isUnknown) this.#free(true)
  }

  /** An undetermined write counts as applied, so the in-memory locks on its keys are dropped. Prewrite detects a lock that was lost. */
  #free(mayBeApplied: boolean): void {
    if (mayBeApplied) this.#locks.forget(this.#write.context.regionId, this.#write.batch)
    this.#ends.free()
  }
}
