import type { Env } from '../../common/env.js'
import { Quota, type Client, type Share } from '../../common/flow/quota.js'
import type { RaftGroup } from './raft-group.js'

export interface ConfirmationPorts {
  readonly env: Env
  readonly group: () => Pick<RaftGroup, 'isServing' | 'hasLease' | 'needsNoRound' | 'wantRound' | 'confirmedRound'>
  readonly waitingMax: number
}

/** `deposed`: this member does not serve as the leader. `overloaded`: the client's quota of waiting requests is used up. */
export type Confirmation = 'confirmed' | 'deposed' | 'overloaded'

interface Waiting {
  readonly round: number
  readonly share: Share
  readonly done: (outcome: Confirmation) => void
}

/**
 * Requests that wait until a quorum has acknowledged a ReadIndex round that began after their arrival. That proves that no other
 * leader had served anything when they arrived. The proof uses no clock, so it holds after a pause of any length: an acknowledgement
 * that waited in a socket meanwhile belongs to an earlier round.
 */
export class Confirmations {
  readonly #ports: ConfirmationPorts
  readonly #quota: Quota
  /** In order of arrival, and so of rounds. */
  readonly #waiting: Waiting[] = []
  #isScheduled = false
  #lacksLease = false
  /** How often requests have begun to wait while the leader had no lease. */
  leaseWaits = 0

  constructor(ports: ConfirmationPorts) {
    this.#ports = ports
    this.#quota = new Quota(ports.waitingMax)
  }

  // Hot path: measure changes with bench txn, and three PD members.
  add(client: Client, done: Waiting['done']): void {
    const group = this.#ports.group()
    const lacksLease = !group.hasLease
    if (lacksLease && !group.isServing) return done('deposed')
    const share = this.#quota.take(client)
    if (share === undefined) return done('overloaded')
    const isFirst = this.#waiting.push({ round: group.wantRound(), share, done }) === 1
    if (lacksLease && (isFirst || !this.#lacksLease)) this.leaseWaits++
    this.#lacksLease = lacksLease
  }

  /** Resumes the requests whose wait is over. They run outside the group's turn, in which an exception would stop the member. */
  check(): void {
    if (this.#waiting.length === 0 || this.#isScheduled) return
    this.#isScheduled = true
    this.#ports.env.defer(() => {
      this.#isScheduled = false
      this.#resume()
    })
  }

  #resume(): void {
    const group = this.#ports.group()
    // A member that has become the sole voter starts no more rounds.
    const round = group.isServing && !group.needsNoRound(false) ? group.confirmedRound : Infinity
    const later = this.#waiting.findIndex(one => one.round > round)
    // One splice, because shifting a long array copies it each time.
    for (const { share, done } of this.#waiting.splice(0, later < 0 ? this.#waiting.length : later)) {
      share.change(-1)
      const isConfirmed = group.isServing && (round < Infinity || group.needsNoRound(false))
      done(isConfirmed ? 'confirmed' : 'deposed')
    }
  }
}
