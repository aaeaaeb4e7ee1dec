import { compareDistances } from '../../common/cluster/distance.js'
import type { StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { MessageType, type Message } from '../../raft/types.js'
import { storeLimits } from '../config.js'
import type { StoreShared } from '../context/shared.js'
import type { FollowerChoice } from '../replica/follower-choice.js'
import type { Peer } from '../replica/peer.js'
import { coalesced } from '../context/guard.js'

type Shared = Pick<StoreShared, 'config' | 'counters' | 'deps' | 'env' | 'guarded' | 'later' | 'neighbours'>

/** A follower becomes lazy once a lazy one has overtaken it in this many consecutive intervals. Less is normal on a busy machine. */
const overtakesMin = 3

/**
 * Under a stream of writes, a leader sends new entries at once only to the followers that it needs for a quorum. The others get the
 * entries of all regions together, every `lazyAppendMs`: one frame and one sync instead of one for each entry. Commits need a majority
 * as before. A follower that a lazy one keeps overtaking becomes lazy itself. Until then it delays each write by at most one interval.
 */
export class LazyFollowers {
  readonly #shared: Shared
  readonly #markDirty: (peer: Peer) => void
  readonly #withholding: Peer[] = []
  /** For each store that was demoted to a lazy follower, the sequence number of its last demotion. */
  readonly #demoted = new Map<StoreId, number>()
  readonly #overtaken = new Map<StoreId, { readonly interval: number; readonly inARow: number }>()
  #intervals = 0
  readonly #endIntervalAfter: (delayMs: number) => void

  constructor(shared: Shared, markDirty: (peer: Peer) => void) {
    this.#shared = shared
    this.#markDirty = markDirty
    this.#endIntervalAfter = coalesced(shared, () => {
      this.#intervals++
      this.#releaseAll()
    })
  }

  /** Call it before the peer's queue is proposed. */
  // Hot path: measure changes with bench put --regions 100.
  beforeProposing(peer: Peer): void {
    const { node, region, queue } = peer
    const { lazyAppendMs } = this.#shared.config
    if (!node.defersCommits || lazyAppendMs === 0 || region === undefined || peer.isPreparingTransfer) return
    // Only a stream shows which follower is slow. A lone write could wait for that one every time.
    if (peer.load?.hasLoneWrites === true) return
    let choice = peer.followers
    if (
      choice === undefined ||
      choice.region !== region ||
      choice.demotions !== this.#shared.counters.followersDemoted
    ) {
      node.sendWithheld()
      choice = this.#choose(peer, region)
      peer.followers = choice
    }
    if (choice.lazy.length === 0) return
    for (let at = 0; at < queue.length; at++) choice.bytes += queue[at]!.bytes
    if (choice.bytes > storeLimits.withheldBytesMax || choice.proposals === storeLimits.withheldProposalsMax)
      return release(peer)
    if (choice.proposals++ > 0) return
    node.withhold(choice.lazy)
    this.#withholding.push(peer)
    this.#endIntervalAfter(lazyAppendMs)
  }

  /** Call it after `message` has been stepped. */
  onMessage({ followers, node, isLeader }: Peer, { type, from, index, reject, term }: Message): void {
    if (type !== MessageType.AppendResponse || followers === undefined || !followers.lazy.includes(from)) return
    const { counters } = this.#shared
    if (
      reject ||
      !isLeader ||
      term !== node.term ||
      !node.defersCommits ||
      followers.demotions !== counters.followersDemoted
    )
      return
    // Compare only withheld entries. Later ones were sent to all followers at once, so being last with them says nothing.
    const withheld = Math.min(index, followers.releasedIndex)
    const overtaken = followers.region.peers.find(
      ({ peerId }) => followers.eager.includes(peerId) && node.matchOf(peerId) < withheld,
    )
    if (overtaken === undefined) return
    const last = this.#overtaken.get(overtaken.storeId)
    if (last?.interval === this.#intervals) return
    const inARow = last?.interval === this.#intervals - 1 ? last.inARow + 1 : 1
    this.#overtaken.set(overtaken.storeId, { interval: this.#intervals, inARow: inARow % overtakesMin })
    if (inARow < overtakesMin) return
    this.#demoted.set(overtaken.storeId, ++counters.followersDemoted)
    this.#releaseAll()
  }

  #releaseAll(): void {
    for (const peer of this.#withholding.splice(0)) {
      release(peer)
      if (peer.hasWork) this.#markDirty(peer)
    }
  }

  /**
   * Chooses the followers that get entries at once. Stores that were never demoted come first, then the nearest, then the next store id
   * after the local one, which spreads the load.
   */
  #choose(peer: Peer, region: Region): FollowerChoice {
    const {
      deps: { storeId: own },
      counters,
      neighbours,
    } = this.#shared
    const demotion = (storeId: StoreId): number => this.#demoted.get(storeId) ?? 0
    const voters = region.peers
      .filter(one => one.role === 'voter' && one.peerId !== peer.peerId)
      .sort(
        ({ storeId: left }, { storeId: right }) =>
          demotion(left) - demotion(right) ||
          compareDistances(neighbours.rttMs(left), neighbours.rttMs(right)) ||
          Number(left < own) - Number(right < own) ||
          left - right,
      )
      .map(one => one.peerId)
    const needed = (voters.length + 1) >> 1
    const eager = voters.slice(0, needed)
    const lazy = voters.slice(needed)
    return { region, demotions: counters.followersDemoted, eager, lazy, proposals: 0, bytes: 0, releasedIndex: 0 }
  }
}

function release({ node, followers }: Peer): void {
  node.sendWithheld()
  if (followers === undefined) return
  followers.proposals = followers.bytes = 0
  followers.releasedIndex = node.lastIndex
}
