import { votes } from '../../common/cluster/region.js'
import type { Peer } from '../replica/peer.js'

const placesMax = 256
/** The places that are given at once. The others are given by rank at the next tick, so that stores begin with different regions. */
const promptPlaces = 64
/** After this many ticks, a replica that still has no leader goes to the back of the queue, because its quorum may be lost. */
const placeTicksMax = 10
/**
 * The unit of queue priority. A replica that is not its region's preferred candidate ranks later, and one with a waiting client earlier.
 */
const rankTicks = 100

/**
 * Limits the concurrent elections of a store. If thousands of regions lose their leader at once, votes would arrive only after the requests
 * were repeated, and no candidate would win. Replicas beyond the limit are not ticked until they are admitted, but they still vote.
 */
export class Elections {
  /** Each replica that may campaign, with the tick at which it was admitted. */
  readonly #running = new Map<Peer, number>()
  readonly #waiting = new Map<Peer, { rank: number; hasClient: boolean }>()

  readonly #isHeldBack: (peer: Peer) => boolean

  /** @param isHeldBack  whether a replica must leave the election to the others for now */
  constructor(isHeldBack: (peer: Peer) => boolean) {
    this.#isHeldBack = isHeldBack
  }

  get waiting(): number {
    return this.#waiting.size
  }

  mayTick(peer: Peer, tick: number): boolean {
    if (!mayCampaign(peer) || this.#running.has(peer)) return true
    if (this.#isHeldBack(peer)) return false
    if (this.#waiting.size === 0 && this.#running.size < promptPlaces) {
      this.#running.set(peer, tick)
      return true
    }
    if (this.#waiting.has(peer)) return false
    this.#waiting.set(peer, {
      rank: tick + (isFirstChoice(peer) && !peer.yields() ? 0 : 2 * rankTicks),
      hasClient: false,
    })
    return false
  }

  /** Raises a waiting replica's priority, because a client's request for its region was rejected. */
  prioritize(peer: Peer): void {
    const waiting = this.#waiting.get(peer)
    if (waiting === undefined || waiting.hasClient) return
    waiting.hasClient = true
    waiting.rank -= rankTicks
  }

  /** Admits waiting replicas to the free slots. Call it before each tick. */
  admit(tick: number): void {
    for (const [peer, since] of this.#running)
      if (!mayCampaign(peer) || tick - since >= placeTicksMax) this.#running.delete(peer)
    if (this.#waiting.size === 0) return
    for (const peer of this.#waiting.keys()) if (!mayCampaign(peer)) this.#waiting.delete(peer)
    const line = [...this.#waiting].sort(([, left], [, right]) => left.rank - right.rank)
    for (const [peer] of line.slice(0, placesMax - this.#running.size)) {
      this.#waiting.delete(peer)
      this.#running.set(peer, tick)
    }
  }
}

const mayCampaign = ({ isLeader, runsRaft, node }: Peer): boolean =>
  !isLeader && runsRaft && node.guardTicksLeft === 0 && node.promotable

/**
 * Picks a preferred candidate per region. Otherwise all stores would campaign in the same order and split votes. It also spreads leaders.
 */
function isFirstChoice({ region, regionId, peerId, node }: Peer): boolean {
  const voters = region?.peers.filter(one => votes(one) && one.peerId !== node.lead) ?? []
  return voters[(Math.imul(regionId, 0x9e3779b1) >>> 16) % voters.length]?.peerId === peerId
}
