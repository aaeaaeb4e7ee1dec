import type { LogIndex, Term } from '../common/ids.js'
import type { ReadState } from './raw-node.js'

export interface WaitingRead {
  readonly sinceMs: number
  /** Called when the wait ends, with true if the read may be served now. */
  readonly resume: (isSafe: boolean) => void
}

interface Round {
  readonly token: number
  readonly term: Term
  readonly startedAtMs: number
  horizonMs: number
  index: LogIndex | undefined
  readonly reads: WaitingRead[]
}

const tokenBytes = (token: number): Uint8Array => {
  const bytes = new Uint8Array(8)
  new DataView(bytes.buffer).setFloat64(0, token)
  return bytes
}

/**
 * Batches reads that wait for Raft to confirm leadership (Ongaro §6.4): all reads of one event-loop iteration share one round.
 * A confirmed round also renews the lease, because a quorum received a message from the leader after the round began.
 */
export class ReadRounds {
  #next = 1
  #queued: WaitingRead[] = []
  #rounds: Round[] = []

  get isEmpty(): boolean {
    return this.#queued.length === 0 && this.#rounds.length === 0
  }
  get hasQueued(): boolean {
    return this.#queued.length > 0
  }

  /** The number of the latest round. Rounds are numbered from 1, across terms. */
  get latest(): number {
    return this.#next - 1
  }

  add(read: WaitingRead): void {
    this.#queued.push(read)
  }

  /** Starts a round for the queued reads, or only to renew the lease. @returns the context for RawNode.readIndex */
  begin(term: Term, nowMs: number, horizonMs = 0): Uint8Array {
    const token = this.#next++
    this.#rounds.push({ token, term, startedAtMs: nowMs, horizonMs, index: undefined, reads: this.#queued })
    this.#queued = []
    return tokenBytes(token)
  }

  /** The rounds in flight still confirm their reads, but extend no horizon. */
  forgetHorizons(): void {
    for (const round of this.#rounds) round.horizonMs = 0
  }

  /** Marks a round as confirmed. @returns its number and what it gives the lease; undefined for an unknown context */
  confirmed(state: ReadState): Readonly<Pick<Round, 'token' | 'term' | 'startedAtMs' | 'horizonMs'>> | undefined {
    if (state.context.length !== 8) return undefined
    const token = new DataView(state.context.buffer, state.context.byteOffset, 8).getFloat64(0)
    const round = this.#rounds.find(one => one.token === token)
    if (round !== undefined) round.index = state.index
    return round
  }

  /** Removes and returns the reads whose round is confirmed and whose read index is applied. */
  ready(applied: LogIndex): WaitingRead[] {
    const ready: WaitingRead[] = []
    this.#rounds = this.#rounds.filter(round => {
      if (round.index === undefined || round.index > applied) return true
      ready.push(...round.reads)
      return false
    })
    return ready
  }

  /** Removes and returns the reads that have waited since before `askedBeforeMs`; by default all. */
  drop(startedBeforeMs = Infinity): WaitingRead[] {
    const dropped: WaitingRead[] = []
    this.#rounds = this.#rounds.filter(round => {
      if (round.startedAtMs >= startedBeforeMs) return true
      dropped.push(...round.reads)
      return false
    })
    this.#queued = this.#queued.filter(read => {
      if (read.sinceMs >= startedBeforeMs) return true
      dropped.push(read)
      return false
    })
    return dropped
  }
}

/**
 * The leader lease. The leader may read locally for `leaseMs` of its monotonic clock, counted from when it *sent* a message
 * that a quorum acknowledged. Voters refuse votes for longer than that (docs/design/leases.md).
 */
export class Lease {
  #term: Term | undefined
  #from = -Infinity
  #horizonMs = 0

  /** The lease covers only the timestamps below this time. */
  get horizonMs(): number {
    return this.#horizonMs
  }

  renew(term: Term, sentAtMs: number, horizonMs = 0): void {
    if (this.#term !== term) {
      this.#term = term
      this.#from = sentAtMs
      this.#horizonMs = 0
    } else if (sentAtMs > this.#from) this.#from = sentAtMs
    if (horizonMs > this.#horizonMs) this.#horizonMs = horizonMs
  }

  forgetHorizon(): void {
    this.#horizonMs = 0
  }

  clear(): void {
    this.#term = undefined
  }

  isValid(term: Term, nowMs: number, leaseMs: number): boolean {
    return this.#term === term && nowMs >= this.#from && nowMs - this.#from < leaseMs
  }
}
