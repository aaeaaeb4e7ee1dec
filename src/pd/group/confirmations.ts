import type { Env } from '../../common/env.js'
import { Quota } from '../../common/flow/quota.js'
import type { Client, Share } from '../../common/flow/quota.js'
import type { RaftGroup } from './raft-group.js'

export interface ConfirmationPorts {
  readonly env: Env
  readonly group: () => Pick<RaftGroup, 'isServing' | 'hasLease' | 'confirmedSinceMs'>
  readonly waitingMax: number
}

/** `deposed`: this member does not serve as the leader. `overloaded`: the client's quota of waiting requests is used up. */
export type Confirmation = 'confirmed' | 'deposed' | 'overloaded'

interface Waiting {
  readonly sinceMs: number
  readonly share: Share
  readonly done: (outcome: Confirmation) => void
}

/**
 * Requests that arrived while the leader had no lease. Each waits until a quorum has acknowledged a ReadIndex round that began
 * after its arrival, or until the lease is back. Either proves that no other leader had served anything when the request arrived.
 */
export class Confirmations {
  readonly #ports: ConfirmationPorts
  readonly #quota: Quota
  /** In order of arrival. */
  readonly #waiting: Waiting[] = []
  #isScheduled = false
  /** How often requests have begun to wait. */
  waits = 0

  constructor(ports: ConfirmationPorts) {
    this.#ports = ports
    this.#quota = new Quota(ports.waitingMax)
  }

  add(client: Client, done: Waiting['done']): void {
    const { group, env } = this.#ports
    if (!group().isServing) return done('deposed')
    const share = this.#quota.take(client)
    if (share === undefined) done('overloaded')
    else if (this.#waiting.push({ sinceMs: env.clock.monotonicMs(), share, done }) === 1) this.waits++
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
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      const { isServing } = group
      if (isServing && !group.hasLease && group.confirmedSinceMs <= next.sinceMs) return
      this.#waiting.shift()
      next.share.change(-1)
      next.done(isServing ? 'confirmed' : 'deposed')
    }
  }
}
