import { isJoint } from '../../common/cluster/region.js'
import { storeLimits } from '../config.js'
import type { HandOver } from '../leadership/hand-over.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = Pick<StoreShared, 'later'>

/**
 * Takes regions out of joint configurations. The current leader does so without PD, whichever leader entered the configuration.
 * A leader that is being demoted first transfers leadership to a remaining voter, which continues from there.
 */
export class JointExit {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #handOver: HandOver
  readonly #open = new Set<Peer>()

  constructor(shared: Shared, turn: Turn, handOver: HandOver) {
    this.#shared = shared
    this.#turn = turn
    this.#handOver = handOver
  }

  /** Call it when a region's members have changed or it has a new leader. */
  track(peer: Peer): void {
    if (!this.#isOpen(peer) || this.#open.has(peer)) return
    this.#open.add(peer)
    if (this.#open.size === 1) this.#shared.later(0, this.#run)
  }

  #isOpen(peer: Peer): boolean {
    return peer.isLiveLeader && isJoint(peer.region?.peers ?? [])
  }

  /** Retries periodically: a transfer may fail, and no change can be proposed during a transfer or before the previous one is visible. */
  readonly #run = (): void => {
    for (const peer of this.#open) {
      if (this.#isOpen(peer)) this.#leave(peer)
      else this.#open.delete(peer)
    }
    if (this.#open.size > 0) this.#shared.later(storeLimits.jointExitMs, this.#run)
  }

  #leave(peer: Peer): void {
    if (peer.isPreparingTransfer || peer.node.leadTransferee !== 0) return
    if (peer.self.role === 'demotingVoter') this.#handOver.handOverToAny(peer)
    else if (peer.proposeMembers([])) this.#turn.markDirty(peer)
  }
}
