/**
 * Checks that a table which is not alterable still has its catalog record. Nothing but the destruction of its keys removes that.
 *
 * A destruction removes all versions, so a read at an old timestamp detects it. The check therefore needs no transaction, and a new
 * timestamp only now and then: it runs beside a writer's own first requests, and concurrent writers share it.
 */
import { ignore } from '../../common/assert.js'
import type { Deadline } from '../txn/calls.js'
import type { SnapshotReads } from '../txn/snapshot-reads.js'

/** Reads trust a check for this long. */
const trustedMs = 1_000
/** A writer's check uses a timestamp for this long. So every write that begins this long after a change of the record sees it. */
export const probeAgeMsMax = 1_000

export class Presence {
  /** The reads of the writers' checks, and when their timestamp was requested. */
  #seen: { readonly reads: SnapshotReads; readonly atMs: number }
  #foundAtMs: number
  #running: Promise<unknown> = Promise.resolve()
  /** The check that has not been sent yet. */
  #next: Promise<boolean> | undefined

  /** @param reads  see the record @param has  reads the record, and returns whether it is this table's */
  constructor(
    reads: SnapshotReads,
    readonly has: (reads: SnapshotReads, deadline: Deadline) => Promise<boolean>,
  ) {
    this.#foundAtMs = reads.calls.nowMs
    this.#seen = { reads, atMs: -Infinity }
  }

  get #nowMs(): number {
    return this.#seen.reads.calls.nowMs
  }

  get isDue(): boolean {
    return this.#nowMs - this.#foundAtMs >= trustedMs
  }

  /** Lets reads go on for a while without the record. */
  trust(): void {
    this.#foundAtMs = this.#nowMs
  }

  /** Whether a request that is sent after this call finds the record. It never rejects: after false, the caller uses `findAt`. */
  probe(deadline: Deadline): Promise<boolean> {
    this.#next ??= this.#running.then(() => {
      this.#next = undefined
      const found = this.#findRecent(deadline).catch(notFound)
      this.#running = found
      return found
    })
    return this.#seen.reads.calls.within(this.#next, deadline, 'the catalog has not responded').catch(notFound)
  }

  async #findRecent(deadline: Deadline): Promise<boolean> {
    const atMs = this.#nowMs
    if (atMs - this.#seen.atMs >= probeAgeMsMax) this.#seen = { reads: await this.#seen.reads.renewed(deadline), atMs }
    return await this.find(this.#seen.reads, deadline)
  }

  /** Later probes go through the client of these reads, because the earlier one may be closed. */
  async findAt(reads: SnapshotReads, deadline: Deadline): Promise<boolean> {
    const isFound = await this.find(reads, deadline)
    if (isFound) this.#seen = { reads, atMs: -Infinity }
    return isFound
  }

  /** For readers, whose replica may lag. A writer's probe never uses their reads. */
  async find(reads: SnapshotReads, deadline: Deadline): Promise<boolean> {
    const sentAtMs = this.#nowMs
    const isFound = await this.has(reads, deadline)
    this.#foundAtMs = isFound ? sentAtMs : -Infinity
    return isFound
  }
}

function notFound(error: unknown): false {
  ignore(error, "the caller's own read reports an error that lasts")
  return false
}
