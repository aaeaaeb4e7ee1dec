import { votes } from '../../common/region.js'
import type { Peer } from './peer.js'

const placesMax = 256
/** Then a replica that is still without a leader goes to the end of the line: its majority may be gone. */
const placeTicksMax = 10
/** In the line, so many ticks are added for a replica that is not the first choice of its region, and taken off where a client waits. */
const rankTicks = 100

/**
 * Bounds the elections that a store has under way. When thousands of regions lose their leader at once, votes would be answered later than
 * they are asked for again, and nobody would win. Replicas beyond the bound are not ticked until it is their turn; they vote all the same.
 */
export class Elections {
  /** With the tick in which each got its place, or began to wait. */
  readonly #running = new Map<Peer, number>()
  readonly #waiting = new Map<Peer, { rank: number; isAskedFor: boolean }>()

  get waiting(): number { return this.#waiting.size }

  mayTick(peer: Peer, tick: number): boolean {
    if (!mayCampaign(peer) || this.#running.has(peer)) return true
    if (this.#waiting.size === 0 && this.#running.size < placesMax) {
      this.#running.set(peer, tick)
      return true
    }
    if (!this.#waiting.has(peer)) this.#waiting.set(peer, { rank: tick + (isFirstChoice(peer) ? 0 : 2 * rankTicks), isAskedFor: false })
    return false
  }

  /** A client was sent away. */
  askedFor(peer: Peer): void {
    const waiting = this.#waiting.get(peer)
    if (waiting === undefined || waiting.isAskedFor) return
    waiting.isAskedFor = true
    waiting.rank -= rankTicks
  }

  /** Before each tick. */
  admit(tick: number): void {
    for (const [peer, since] of this.#running) if (!mayCampaign(peer) || tick - since >= placeTicksMax) this.#running.delete(peer)
    if (this.#waiting.size === 0) return
    for (const peer of this.#waiting.keys()) if (!mayCampaign(peer)) this.#waiting.delete(peer)
    const line = [...this.#waiting].sort(([, left], [, right]) => left.rank - right.rank)
    for (const [peer] of line.slice(0, placesMax - this.#running.size)) {
      this.#waiting.delete(peer)
      this.#running.set(peer, tick)
    }
  }
}

const mayCampaign = ({ isLeader, isRemoved, isTaken, isAsleep, node }: Peer): boolean =>
  !isLeader && !isRemoved && !isTaken && !isAsleep && node.guardTicksLeft === 0 && node.promotable

/** Stores have their regions in the same order, and would split the votes of each. This spreads the leaders, too. */
function isFirstChoice({ region, regionId, peerId, node }: Peer): boolean {
  const voters = region?.peers.filter(one => votes(one) && one.peerId !== node.lead) ?? []
  return voters[(Math.imul(regionId, 0x9e3779b1) >>> 16) % voters.length]?.peerId === peerId
}
