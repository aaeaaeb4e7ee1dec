import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import type { PeerId, RegionId, StoreId } from '../../common/ids.js'
import { ceilDecoded } from '../../common/encoding/memcomparable.js'
import type { PeerRef, PeerRole, Region } from '../../common/cluster/region.js'
import type { RequestContext } from '../../wire/messages.js'

const missRoundsMax = 8
const roles: readonly PeerRole[] = ['voter', 'learner', 'incomingVoter', 'demotingVoter']

/** What calls need of a route. It takes several times the memory of the rest. */
interface Unpacked {
  readonly region: Region
  leader: PeerRef | undefined
  context: RequestContext | undefined
  /** The region's bounds as wire keys, computed on first use. */
  bounds: { readonly start: Uint8Array; readonly end: Uint8Array | undefined } | undefined
  /** The number of consecutive attempts that found no leader. */
  misses: number
  /** Rotates through the peers while no leader is known. */
  next: number
  nextReplica: number
}

const unpacked = (region: Region, leader: PeerRef | undefined): Unpacked => ({
  region,
  leader,
  context: undefined,
  bounds: undefined,
  misses: 0,
  next: 0,
  nextReplica: 0,
})

function bytesOf(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at)
  return bytes
}

/** The cache that a route belongs to. */
export interface RouteOwner {
  onUnpacked(route: Route): void
  onLeader(storeId: StoreId): void
}

/**
 * A cached region and its leader. Only the leader changes. `isCurrent` becomes false when the route is replaced.
 *
 * The cache may *pack* a route into strings at any time, and its next use unpacks it. So compare peers by their ids.
 */
export class Route {
  readonly regionId: RegionId
  /** The region's bounds, with one character for each byte. */
  readonly start: string
  readonly end: string
  isCurrent = true
  /** PD reported this route, but it is not cached, because the cache has a newer epoch for a part of it. */
  isContradicted = false
  /** The number of responses in which a store had an older epoch of the region. */
  olderEpochs = 0
  /** When the region's replicas were last fetched to look for a nearer one. */
  reviewedAtMs: number | undefined
  /** Packed: a list of numbers with the epoch, the peers, and the leader if there is a `#leaderStore`. */
  #state: Unpacked | string
  #leaderStore: StoreId | undefined
  readonly #owner: RouteOwner | undefined

  constructor(region: Region, leader: PeerRef | undefined, owner?: RouteOwner) {
    this.regionId = region.regionId
    this.start = textKey(region.startKey)
    this.end = textKey(region.endKey)
    // The received keys are views, which would keep their whole buffer alive.
    this.#state = unpacked({ ...region, startKey: bytesOf(this.start), endKey: bytesOf(this.end) }, leader)
    this.#leaderStore = leader?.storeId
    this.#owner = owner
    if (leader !== undefined) owner?.onLeader(leader.storeId)
  }

  get region(): Region {
    return this.#open.region
  }
  get leader(): PeerRef | undefined {
    return this.#open.leader
  }
  /** Reading it does not unpack the route. */
  get leaderStore(): StoreId | undefined {
    return this.#leaderStore
  }
  isLedBy(peer: PeerRef): boolean {
    return this.#open.leader?.peerId === peer.peerId
  }

  get #open(): Unpacked {
    return typeof this.#state === 'string' ? this.#unpack(this.#state) : this.#state
  }

  pack(): void {
    const { region, leader } = this.#open
    const numbers = [region.epoch.confVer, region.epoch.version, region.peers.length]
    for (const { peerId, storeId, role } of leader === undefined ? region.peers : [...region.peers, leader])
      numbers.push(peerId, storeId, roles.indexOf(role))
    this.#state = numbers.join()
  }

  #unpack(packed: string): Unpacked {
    const numbers = JSON.parse(`[${packed}]`) as number[]
    const [confVer = 0, version = 0, count = 0] = numbers
    const peerAt = (index: number): PeerRef => {
      const at = 3 + 3 * index
      return { peerId: numbers[at] as PeerId, storeId: numbers[at + 1] as StoreId, role: roles[numbers[at + 2]!]! }
    }
    const peers: PeerRef[] = []
    while (peers.length < count) peers.push(peerAt(peers.length))
    const { regionId, start, end } = this
    const region = { regionId, startKey: bytesOf(start), endKey: bytesOf(end), epoch: { confVer, version }, peers }
    const open = (this.#state = unpacked(region, this.#leaderStore === undefined ? undefined : peerAt(count)))
    this.#owner?.onUnpacked(this)
    return open
  }

  /** Whether the region contains a wire key. It saves encoding the key. */
  holds(key: Uint8Array): boolean {
    const open = this.#open
    const { startKey, endKey } = open.region
    const { start, end } = (open.bounds ??= {
      start: ceilDecoded(startKey),
      end: endKey.length === 0 ? undefined : ceilDecoded(endKey),
    })
    return (end === undefined || compareBytes(key, end) < 0) && compareBytes(key, start) >= 0
  }

  setLeader(leader: PeerRef | undefined): void {
    const open = this.#open
    // The failed leader is tried last.
    if (leader === undefined && open.leader !== undefined)
      open.next = open.region.peers.findIndex(peer => this.isLedBy(peer)) + 1
    open.leader = leader
    open.context = undefined
    this.#leaderStore = leader?.storeId
    if (leader === undefined) return
    open.misses = 0
    this.#owner?.onLeader(leader.storeId)
  }

  /** Like `setLeader(undefined)`, but a packed route stays packed. */
  forgetLeader(): void {
    if (typeof this.#state === 'string') this.#leaderStore = undefined
    else this.setLeader(undefined)
  }

  /**
   * The peer to send to: the leader if it is known, otherwise each voter in turn.
   * @param isSuspect  stores to skip, unless all are suspect
   */
  target(isSuspect: (storeId: StoreId) => boolean): PeerRef | undefined {
    const open = this.#open
    if (open.leader !== undefined) return open.leader
    const { peers } = open.region
    let fallback: PeerRef | undefined
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[(open.next + step) % peers.length]
      if (peer === undefined || peer.role === 'learner') continue
      fallback ??= peer
      if (isSuspect(peer.storeId)) continue
      open.next = (open.next + step + 1) % peers.length
      return peer
    }
    open.next = (open.next + 1) % Math.max(1, peers.length)
    return fallback
  }

  /** The next replica other than the leader, round-robin and including learners. undefined if there is no usable one. */
  replica(isSuspect: (storeId: StoreId) => boolean): PeerRef | undefined {
    const open = this.#open
    const { peers } = open.region
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[open.nextReplica++ % peers.length]!
      if (peer.peerId !== open.leader?.peerId && !isSuspect(peer.storeId)) return peer
    }
    return undefined
  }

  /**
   * The nearest replica, including learners, with ties taken in turn. undefined if no usable replica is nearer than the leader.
   * @param nearness  higher means nearer
   */
  nearest(isSuspect: (storeId: StoreId) => boolean, nearness: (storeId: StoreId) => number): PeerRef | undefined {
    const open = this.#open
    const { peers } = open.region
    const leader = open.leader
    let best = leader === undefined || isSuspect(leader.storeId) ? -1 : nearness(leader.storeId)
    let found: PeerRef | undefined
    const first = open.nextReplica++
    for (let step = 0; step < peers.length; step++) {
      const peer = peers[(first + step) % peers.length]!
      const near = nearness(peer.storeId)
      if (near <= best || peer.peerId === leader?.peerId || isSuspect(peer.storeId)) continue
      best = near
      found = peer
    }
    return found
  }

  /** Records an attempt that found no leader. @returns true after several rounds through all voters: refresh the route from PD */
  missed(): boolean {
    const misses = ++this.#open.misses
    const voters = this.region.peers.filter(peer => peer.role !== 'learner').length
    return misses % (missRoundsMax * Math.max(1, voters)) === 0
  }

  /** The request context for a peer. It is cached for the next request with the same peer and timeout. */
  context(peer: PeerRef, timeoutMs: number, limitMs?: number): RequestContext {
    const open = this.#open
    const kept = open.context
    if (kept?.timeoutMs === timeoutMs && kept.limitMs === limitMs && kept.peerId === peer.peerId) return kept
    const { regionId, epoch } = open.region
    const context = { regionId, epoch, peerId: peer.peerId, timeoutMs, limitMs }
    if (peer.peerId === open.leader?.peerId) open.context = context
    return context
  }
}
