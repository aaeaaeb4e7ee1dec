import type { Clock } from '../../common/env.js'
import { err } from '../../common/result.js'
import type { EtcdResult } from '../core/etcd/etcd-state.js'
import { etcdFailures, type EtcdCommand, type EtcdFailure } from '../core/etcd/types.js'

export const proposalLimits = {
  timeoutMs: 7_000,
  /** The limit on one member's commands that are not applied yet. */
  waitingMax: 4_096,
  waitingBytesMax: 32 << 20,
  /**
   * The limit on the bytes of those commands in the Raft log. Raft drops proposals above 16 MiB of uncommitted entries, and PD's own
   * commands need their share.
   */
  sentBytesMax: 2 << 20,
} as const

interface Proposal {
  readonly command: EtcdCommand
  readonly bytes: number
  readonly deadlineMs: number
  readonly done: (result: EtcdResult) => void
}

interface Sent {
  readonly proposal: Proposal
  readonly term: number
}

/** @returns undefined if there is no leader, or Raft has no capacity now */
export type Append = (command: EtcdCommand) => { readonly sequence: number; readonly term: number } | undefined

/** A member's commands on their way through the log. They wait for a leader, and are proposed again if a leader change lost them. */
export class Proposals {
  readonly #clock: Clock
  readonly #append: Append
  #queued: Proposal[] = []
  readonly #sent = new Map<number, Sent>()
  #waitingBytes = 0
  #sentBytes = 0

  constructor(clock: Clock, append: Append) {
    this.#clock = clock
    this.#append = append
  }

  add(command: EtcdCommand, bytes: number, done: Proposal['done']): void {
    const isFull = this.#queued.length + this.#sent.size >= proposalLimits.waitingMax
    if (isFull || this.#waitingBytes + bytes > proposalLimits.waitingBytesMax)
      return done(err(etcdFailures.tooManyRequests))
    this.#waitingBytes += bytes
    this.#queued.push({ command, bytes, deadlineMs: this.#clock.monotonicMs() + proposalLimits.timeoutMs, done })
    this.send()
  }

  get hasQueued(): boolean {
    return this.#queued.length > 0
  }

  send(): void {
    for (
      let proposal = this.#queued[0];
      proposal && this.#sentBytes < proposalLimits.sentBytesMax;
      proposal = this.#queued[0]
    ) {
      const appended = this.#append(proposal.command)
      if (appended === undefined) return
      this.#queued.shift()
      this.#sentBytes += proposal.bytes
      this.#sent.set(appended.sequence, { proposal, term: appended.term })
    }
  }

  applied(sequence: number, result: EtcdResult): void {
    const proposal = this.#take(sequence)
    if (proposal !== undefined) this.#finish(proposal, result)
  }

  /** @param isMoving  a slow link is still delivering this member's entries, so those that were sent do not time out */
  onTick(appliedTerm: number, isMoving = false): void {
    const lost = [...this.#sent].filter(([, { term }]) => term < appliedTerm).map(([sequence]) => this.#take(sequence)!)
    const nowMs = this.#clock.monotonicMs()
    for (const [sequence, { proposal }] of this.#sent) {
      if (proposal.deadlineMs <= nowMs && !isMoving) this.applied(sequence, err(etcdFailures.timeout))
    }
    const queued = [...lost, ...this.#queued]
    this.#queued = queued.filter(({ deadlineMs }) => deadlineMs > nowMs)
    for (const proposal of queued) if (proposal.deadlineMs <= nowMs) this.#finish(proposal, err(etcdFailures.timeout))
    this.send()
  }

  /** Fails the proposals that were sent, once their outcome can no longer be learned. */
  failSent(failure: EtcdFailure): void {
    for (const sequence of [...this.#sent.keys()]) this.applied(sequence, err(failure))
  }

  failAll(failure: EtcdFailure): void {
    this.failSent(failure)
    for (const proposal of this.#queued.splice(0)) this.#finish(proposal, err(failure))
  }

  #take(sequence: number): Proposal | undefined {
    const proposal = this.#sent.get(sequence)?.proposal
    this.#sent.delete(sequence)
    this.#sentBytes -= proposal?.bytes ?? 0
    return proposal
  }

  #finish(proposal: Proposal, result: EtcdResult): void {
    this.#waitingBytes -= proposal.bytes
    proposal.done(result)
  }
}
