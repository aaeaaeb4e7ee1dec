import type { ServerError } from '../common/errors.js'
import type { Term } from '../common/ids.js'
import type { KeyRange } from '../common/key-range.js'
import { limits } from '../common/limits.js'
import { Stage } from '../common/request-trace.js'
import { err } from '../common/result.js'
import type { Result } from '../common/result.js'
import { Cf } from '../engine/api.js'
import { LockType } from '../mvcc/lock.js'
import { typeOf } from '../mvcc/record-bytes.js'
import { WriteType } from '../mvcc/write.js'
import type { RegionStore } from '../store/api.js'
import type { RequestContext } from '../wire/messages.js'
import type { Modify } from './actions/changes.js'
import type { LeaderLocks } from './leader-locks.js'
import type { OverloadQueue } from './overload-queue.js'

export interface Decided {
  readonly context: RequestContext
  /** In which it was decided. */
  readonly term: Term
  readonly modifies: readonly Modify[]
  readonly records: Uint8Array
  readonly range: KeyRange
  /** It finishes a transaction, so it may use the disk reserve. So may any write that stores no value, such as the prewrite of deletes. */
  readonly isRelief: boolean
  /** Is what it was decided on gone? */
  readonly isVoid?: (() => boolean) | undefined
}

export interface WriteEnds {
  /** Once: the write is visible, or never will be. Whoever decides on its keys from now on sees what became of it. */
  readonly free: () => void
  /** What the client is told, before or after that. */
  readonly done: (written: Result<unknown, ServerError>) => void
}

export interface WriteTools {
  readonly store: RegionStore
  readonly locks: LeaderLocks
  readonly patience: OverloadQueue
}

type Written = Result<unknown, ServerError>

const storesValue = ({ cf, value }: Modify): boolean =>
  value !== undefined && (cf === Cf.Default || typeOf(value) === (cf === Cf.Lock ? LockType.Put : WriteType.Put))

/** What was decided in a term, on its way through raft in that term. */
export class TermWrite {
  readonly #store: RegionStore
  readonly #locks: LeaderLocks
  readonly #patience: OverloadQueue
  readonly #write: Decided
  readonly #ends: WriteEnds
  #patientUntilMs: number | undefined
  /** The store can apply it no more. */
  #isSettled = false
  /** The client was told that nobody knows its end. */
  #isUnknown = false

  constructor(tools: WriteTools, write: Decided, ends: WriteEnds) {
    this.#store = tools.store
    this.#locks = tools.locks
    this.#patience = tools.patience
    this.#write = write
    this.#ends = ends
  }

  run(): void {
    const { context: { regionId, trace }, records } = this.#write
    trace?.enter(Stage.propose)
    if (records.length <= limits.entryBytesMax) this.#propose()
    else this.#finish(err({ kind: 'RaftEntryTooLarge', regionId, entryBytes: records.length, limitBytes: limits.entryBytesMax }))
  }

  #propose(): void {
    const { context, range, records, modifies, term, isVoid } = this.#write
    const isRelief = this.#write.isRelief || !modifies.some(storesValue)
    if (isVoid?.() === true) return this.#finish(err({ kind: 'StaleCommand' }))
    this.#isSettled = false
    this.#store.write(context, range, records, this.#answered, { onSettled: this.#settled, term, isRelief })
  }

  readonly #answered = (written: Written): void => {
    if (written.ok || written.error.kind !== 'ServerIsBusy') return this.#finish(written)
    // It was not let in, and nobody else has decided on its keys: it is as good as before.
    this.#patientUntilMs ??= this.#patience.end()
    this.#patience.wait(this.#patientUntilMs, hasRoom => {
      if (hasRoom) this.#propose()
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

  /** Whether an unknown one was applied nobody says: a lock in memory that is in doubt is lost, which prewrite finds out. */
  #free(mayBeApplied: boolean): void {
    if (mayBeApplied) this.#locks.forget(this.#write.context.regionId, this.#write.modifies)
    this.#ends.free()
  }
}
