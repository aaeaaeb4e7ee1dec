import type { PeerId, RegionId, StoreId } from '../../common/ids.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { ProgressStatus } from '../../raft/status.js'
import type { KeptLog } from '../../wire/raft-messages.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'deps' | 'env' | 'guarded' | 'neighbours' | 'peers'>

const regionsPerRequest = knob('store.log-needs.regions', { usual: 256, least: 1 })
const requestMsMax = 3_000
const behindStoresMax = 64

/** A member that can catch up from the leader's log. It needs the entries after `has`. */
interface Reader extends Pick<ProgressStatus, 'id'> {
  readonly storeId: StoreId
  readonly has: number
}

/** The index after which a member needs entries. One below `truncated` means that it needs a Raft snapshot instead. */
function positionOf({ state, match, next, pendingSnapshot }: ProgressStatus, truncated: number): number {
  if (state === 'snapshot') return pendingSnapshot
  if (match >= truncated) return match
  // A member that has not responded to this leader may need any entry. After a snapshot, only `next` shows where it will continue.
  return match === 0 ? Math.min(truncated, next - 1) : next - 1
}

/**
 * Finds out which entries of a region some member still needs. The leader knows that from its replication state. A follower must keep
 * them too, because it may lead when the member returns, so it asks the leader's store before it truncates. Raft's own messages
 * cannot carry this: a quiet leader sends none.
 */
export class LogNeeds {
  readonly #shared: Shared
  readonly #regionsPerRequest: number
  /** For each follower, the last response of a leader. */
  readonly #reported = new WeakMap<Peer, number>()
  readonly #unsent = new Map<StoreId, Peer[]>()
  /** The followers whose request is unsent or in flight. */
  readonly #asking = new Set<Peer>()
  /** Called when a request has ended, also if it has failed. */
  onResponse: (peers: readonly Peer[]) => void = () => {}

  constructor(shared: Shared) {
    this.#shared = shared
    this.#regionsPerRequest = knobValue(regionsPerRequest, shared.env.knobs)
  }

  /** The index up to which no member needs the log, as far as this peer knows. */
  unneededIndex(peer: Peer): number {
    if (!peer.isLeader) return this.#reported.get(peer) ?? 0
    return Math.min(peer.node.committed, ...this.#readers(peer).map(({ has }) => has))
  }

  /** Whether this peer leads, and a member that responds to it lacks the entry at `index`. */
  hasLiveReader(peer: Peer, index: number): boolean {
    const nowMs = this.#shared.env.clock.monotonicMs()
    const isLive = ({ id }: Reader): boolean => peer.isAlive(id, nowMs, storeLimits.peerDownMs)
    return peer.isLeader && this.#readers(peer).some(one => one.has < index && isLive(one))
  }

  /** Leaves out the members that PD replaces, and those that need a snapshot anyway. */
  #readers(peer: Peer): Reader[] {
    const { node, region, peerId, damagedMembers } = peer
    const { progress } = node.status()
    const truncated = node.firstIndex - 1
    return (region?.peers ?? []).flatMap(({ peerId: id, storeId }) => {
      const one = progress.get(id)
      if (one === undefined || id === peerId || damagedMembers.has(id)) return []
      const has = positionOf(one, truncated)
      return has < truncated || this.#isDown(peer, id, storeId) ? [] : [{ id, storeId, has }]
    })
  }

  /** PD also lists a store that has just returned, or that cannot reach PD. A member that responds is not down. */
  #isDown(peer: Peer, id: PeerId, storeId: StoreId): boolean {
    const { deps, env, neighbours } = this.#shared
    if (deps.isStoreDown?.(storeId) !== true) return false
    // After an election, a silent member counts as alive for a while.
    if (!neighbours.isLinked(storeId)) return true
    return !peer.isAlive(id, env.clock.monotonicMs(), storeLimits.peerDownMs)
  }

  /**
   * Queues a request to the leader's store, if this peer follows one and does not know that `index` is unneeded. `send` sends it.
   * @returns whether `onResponse` will be called for the peer
   */
  ask(peer: Peer, index: number): boolean {
    const leader = peer.isLeader ? undefined : peer.leaderRef
    if (leader === undefined || this.unneededIndex(peer) >= index) return false
    if (this.#asking.has(peer)) return true
    this.#asking.add(peer)
    const unsent = this.#unsent.get(leader.storeId)
    if (unsent === undefined) this.#unsent.set(leader.storeId, [peer])
    else unsent.push(peer)
    return true
  }

  send(): void {
    const unsent = [...this.#unsent]
    this.#unsent.clear()
    for (const [storeId, peers] of unsent)
      while (peers.length > 0) this.#request(storeId, peers.splice(0, this.#regionsPerRequest))
  }

  #request(storeId: StoreId, peers: readonly Peer[]): void {
    const end = (): void => {
      for (const peer of peers) this.#asking.delete(peer)
      this.onResponse(peers)
    }
    const channel = this.#shared.deps.bulkChannel(storeId)
    if (channel === undefined) return end()
    const regionIds = peers.map(({ regionId }) => regionId)
    channel.send('GetLogNeeds', { regionIds }, { timeoutMs: requestMsMax }, call => {
      const result = call.answered ? call.result : undefined
      for (const [at, peer] of peers.entries()) {
        const first = result?.ok === true ? (result.value.firstIndexes[at] ?? 0) : 0
        if (first > 0) this.#reported.set(peer, first - 1)
      }
      this.#shared.guarded(end)
    })
  }

  /** The response to GetLogNeeds. Regions beyond the limit of a request get none. */
  serve(regionIds: readonly RegionId[]): number[] {
    return regionIds.slice(0, regionsPerRequest.usual).map(id => {
      const peer = this.#shared.peers.get(id)
      return peer?.isLeader === true ? this.unneededIndex(peer) + 1 : 0
    })
  }

  /** What the stores that are absent or catching up lack of the regions that this store leads. */
  behind(): KeptLog['behind'] {
    const stores = new Map<StoreId, { readonly storeId: StoreId; regions: number; entries: number }>()
    for (const peer of this.#shared.peers.values()) {
      const { node } = peer
      if (!peer.isLeader || node.unneededIndex >= node.applied) continue
      for (const { id, storeId, has } of this.#readers(peer)) {
        if (has >= node.applied || node.isReplicating(id)) continue
        const sum = stores.get(storeId) ?? { storeId, regions: 0, entries: 0 }
        stores.set(storeId, sum)
        sum.regions++
        sum.entries += node.applied - has
      }
    }
    return [...stores.values()].slice(0, behindStoresMax)
  }
}
