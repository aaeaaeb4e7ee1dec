import type { RegionId, StoreId } from '../../common/ids.js'
import { haveMajority, type Region } from '../../common/cluster/region.js'
import { Stability } from '../../meta/stability.js'
import type { StoreDependencies } from '../api.js'
import { storeLimits } from '../config.js'

/** A connection is pinged once a second. After this many polls without any input it has been interrupted. */
const silentPollsMax = 2
/** A store that has been disconnected for this many polls is forgotten, or redialled if it shares a region with this one. */
const forgottenPolls = 60
/** Followers send each other nothing, so only a redial at this interval shows that a store with a common region is back. */
const redialPolls = 20
/** A store whose neighbours are all nearer than this is at most half as far as any slow store, and need not know more. */
const nearMs = 350
const sampledRegionsMax = 16
/** A path's round-trip time is the lowest of eight samples. The first is from the handshake, and can be far too low. */
const settlingPolls = 9

function quorumRttMsOf(regions: readonly Region[], rttMsTo: (id: StoreId) => number): number {
  const quorums = regions.flatMap(({ peers }) => {
    const distances = peers.map(one => rttMsTo(one.storeId)).sort((left, right) => left - right)
    return distances.find(ms => haveMajority(peers, one => rttMsTo(one.storeId) <= ms)) ?? []
  })
  return quorums.sort((left, right) => left - right)[(quorums.length - 1) >> 1] ?? 0
}

/** The parts of StoreShared that `Neighbours` needs. */
export interface NeighboursHolder extends Pick<StoreDependencies, 'env' | 'config'> {
  readonly deps: Pick<StoreDependencies, 'storeId' | 'topology' | 'links'>
  readonly peers: ReadonlyMap<RegionId, { readonly region: Region | undefined }>
}

interface Neighbour {
  readonly stability: Stability
  rttMs: number
  recentRttMs: number
  receivedBytes: number
  silentPolls: number
  /** The silent polls since it was last stable or linked. Occasional requests on another connection reset only `silentPolls`. */
  missedPolls: number
  /** The polls since it first connected. */
  polls: number
}

/** What this store has observed of the stores that it sends Raft messages to: their distance, and whether the connection is stable. */
export class Neighbours {
  readonly #shared: NeighboursHolder
  readonly #known = new Map<StoreId, Neighbour>()
  readonly #linked = new Set<StoreId>()
  /** The stores whose connection was interrupted recently, as of the last poll. */
  unstable: readonly StoreId[] = []
  /** The longest round-trip time to any neighbouring store. */
  farthestMs = 0

  constructor(shared: NeighboursHolder) {
    this.#shared = shared
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /** The round-trip time to a store; 0 if it has not been measured. */
  rttMs(id: StoreId): number {
    return this.#known.get(id)?.rttMs ?? 0
  }
  /** Whether the Raft link to a store is up. */
  isLinked(id: StoreId): boolean {
    return this.#linked.has(id)
  }
  isStable(id: StoreId): boolean {
    return this.#known.get(id)?.stability.isStable(this.#nowMs) !== false
  }
  isFailing(id: StoreId): boolean {
    return this.#known.get(id)?.stability.isFailing === true
  }

  /**
   * The round-trip time to a quorum that most of a sample of this store's regions have; 0 if all stores are near. Followers send each
   * other nothing, so it dials the stores that it has not measured. Meanwhile `leastMs` counts them as near, and `mostMs` as far.
   *
   * A store with more connections has more samples, and notices a delay seconds before the others. `mostMs` therefore uses only the
   * latest samples: by the time one store looks for a nearer one, the others have reported a delay that they share.
   */
  measureQuorumRtt(): { readonly leastMs: number; readonly mostMs: number } {
    const farthestMs = [...this.#known.values()].reduce((ms, one) => Math.max(ms, one.recentRttMs), this.farthestMs)
    if (farthestMs < nearMs) return { leastMs: 0, mostMs: 0 }
    const { deps, peers } = this.#shared
    const sample: Region[] = []
    for (const { region } of peers.values())
      if (region !== undefined && sample.push(region) === sampledRegionsMax) break
    for (const { storeId } of sample.flatMap(region => region.peers))
      if (storeId !== deps.storeId && !this.#known.has(storeId)) deps.links.redial?.(storeId)
    const isMeasured = (id: StoreId): boolean =>
      id === deps.storeId || (this.#known.get(id)?.polls ?? 0) >= settlingPolls + farthestMs / storeLimits.pollMs
    return {
      leastMs: quorumRttMsOf(sample, id => this.rttMs(id)),
      mostMs: quorumRttMsOf(sample, id => (isMeasured(id) ? (this.#known.get(id)?.recentRttMs ?? 0) : farthestMs)),
    }
  }

  /** Whether a store is in another zone than this one. False if either has no `zone` label. */
  isInOtherZone(id: StoreId): boolean {
    const { topology, storeId } = this.#shared.deps
    const own = topology?.zoneOf(storeId) ?? ''
    const other = topology?.zoneOf(id) ?? ''
    return own !== '' && other !== '' && own !== other
  }

  onLinkUp(id: StoreId): void {
    this.#linked.add(id)
    if (this.#shared.deps.topology === undefined) return
    let one = this.#known.get(id)
    if (one === undefined) {
      const stability = new Stability(this.#shared.config.stableMs ?? storeLimits.stableMs)
      one = { stability, rttMs: 0, recentRttMs: 0, receivedBytes: 0, silentPolls: 0, missedPolls: 0, polls: 0 }
      this.#known.set(id, one)
    }
    one.missedPolls = 0
    this.#measure(id, one)
    // The next poll can follow at once, so it shows no interval of silence.
    one.silentPolls = -1
    this.farthestMs = Math.max(this.farthestMs, one.rttMs)
  }

  onLinkDown(id: StoreId): void {
    this.#linked.delete(id)
    this.#interrupted(id)
  }

  /** For a store in the same zone, a single restart does not delay leader transfers to it. */
  #interrupted(id: StoreId): void {
    this.#known.get(id)?.stability.failed(this.#nowMs, this.isInOtherZone(id) ? undefined : 0)
  }

  /**
   * Checks the connections, once a second. Silence is counted in calls, so that a pause of this process does not make other stores look
   * unstable. @returns whether `unstable` has changed
   */
  poll(): boolean {
    this.farthestMs = 0
    for (const [id, one] of this.#known) {
      this.#measure(id, one)
      one.polls++
      if (one.silentPolls === silentPollsMax) this.#interrupted(id)
      const isOverdue = !this.isLinked(id) && one.silentPolls === silentPollsMax && one.missedPolls >= forgottenPolls
      if ((isOverdue || one.silentPolls % redialPolls === redialPolls - 1) && this.#sharesRegion(id))
        this.#shared.deps.links.redial?.(id)
      if ((isOverdue || one.silentPolls % forgottenPolls === forgottenPolls - 1) && !this.#sharesRegion(id))
        this.#known.delete(id)
      else this.farthestMs = Math.max(this.farthestMs, one.rttMs)
    }
    const before = this.unstable.join()
    this.unstable = [...this.#known.keys()].filter(id => !this.isStable(id))
    return this.unstable.join() !== before
  }

  #measure(id: StoreId, one: Neighbour): void {
    const { rttMs, recentRttMs, receivedBytes, connections } = this.#shared.deps.topology!.pathTo(id)
    const isResponsive = connections > 0 && receivedBytes !== one.receivedBytes
    one.rttMs = rttMs
    one.recentRttMs = recentRttMs
    one.receivedBytes = receivedBytes
    one.silentPolls = isResponsive ? 0 : one.silentPolls + 1
    if (isResponsive) one.stability.responded(this.#nowMs)
    if (!isResponsive) one.missedPolls++
    else if (one.stability.isStable(this.#nowMs)) one.missedPolls = 0
  }

  #sharesRegion(id: StoreId): boolean {
    for (const { region } of this.#shared.peers.values())
      if (region?.peers.some(one => one.storeId === id) === true) return true
    return false
  }
}
