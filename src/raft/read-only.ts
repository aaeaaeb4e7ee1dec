import { jointCommittedIndex, type JointVoters } from './quorum/joint.js'
import type { AckedIndexes } from './quorum/majority.js'
import type { Message } from './types.js'
import { emptyBytes } from '../common/encoding/bytes.js'

export interface ReadIndexRequest {
  readonly request: Message
  readonly index: number
}

/**
 * Reads that wait for a quorum to confirm leadership (ReadIndex, Ongaro §6.4). They are numbered from 1 within a term. A
 * heartbeat carries the newest number, and its response confirms all reads up to that number, so many reads share one round.
 */
export class ReadOnly implements AckedIndexes {
  #waiting: ReadIndexRequest[] = []
  #confirmed = 0
  /** The highest read number that each member acknowledged. Allocated on the first read, because followers never need it. */
  #acked: Map<number, number> | undefined

  get waiting(): number {
    return this.#waiting.length
  }

  add(request: Message, commit: number): void {
    this.#acked ??= new Map()
    this.#waiting.push({ request, index: commit })
  }

  /** The number of the newest waiting read, encoded for a heartbeat; empty if no read is waiting. */
  heartbeatContext(): Uint8Array {
    if (this.#waiting.length === 0) return emptyBytes
    const bytes = new Uint8Array(8)
    new DataView(bytes.buffer).setFloat64(0, this.#confirmed + this.#waiting.length, true)
    return bytes
  }

  /** Records a heartbeat response. Malformed contexts and numbers that were never sent are ignored. */
  acknowledge(from: number, context: Uint8Array): void {
    if (context.length !== 8) return
    const number = new DataView(context.buffer, context.byteOffset, 8).getFloat64(0, true)
    if (!Number.isSafeInteger(number) || number > this.#confirmed + this.#waiting.length) return
    if (number > (this.ackedIndex(from) ?? 0)) this.#acked?.set(from, number)
  }

  acknowledgeOwn(self: number): void {
    this.#acked?.set(self, this.#confirmed + this.#waiting.length)
  }

  ackedIndex(id: number): number | undefined {
    return this.#acked?.get(id)
  }

  /** Removes and returns the reads that a quorum has confirmed, in order. */
  takeConfirmed(voters: JointVoters): readonly ReadIndexRequest[] {
    const confirmed = Math.min(jointCommittedIndex(voters, this), this.#confirmed + this.#waiting.length)
    if (confirmed <= this.#confirmed) return []
    const taken = this.#waiting.splice(0, confirmed - this.#confirmed)
    this.#confirmed = confirmed
    return taken
  }

  /** Discards the acknowledgements of nodes that have left the group. */
  retain(isMember: (id: number) => boolean): void {
    for (const id of this.#acked?.keys() ?? []) if (!isMember(id)) this.#acked?.delete(id)
  }

  reset(): void {
    this.#waiting = []
    this.#confirmed = 0
    this.#acked = undefined
  }
}
