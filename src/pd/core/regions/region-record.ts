import type { PeerId, RegionId, StoreId } from '../../../common/ids.js'
import type { PeerRef, PeerRole, Region } from '../../../common/cluster/region.js'
import type { RegionBeat } from '../../../wire/messages.js'
import { keyBytes, keyText } from '../key-text.js'

const roles: readonly PeerRole[] = ['voter', 'learner', 'incomingVoter', 'demotingVoter']
const idsPerPeer = 3
const noPeers: readonly PeerId[] = []
const nothingDown: readonly DownPeer[] = []

export interface DownPeer {
  readonly peerId: PeerId
  readonly downSeconds: number
}

/** PD's record of one region, kept compact because there may be a million. It is immutable: each heartbeat creates a new one. */
export class RegionRecord {
  private constructor(
    readonly regionId: RegionId,
    readonly start: string,
    /** The end key; empty if unbounded. */
    readonly end: string,
    readonly confVer: number,
    readonly version: number,
    /** Three numbers per peer: peerId, storeId and the index of its role. */
    readonly packedPeers: readonly number[],
    /** The leader's peer id; 0 if unknown. */
    readonly leaderId: PeerId,
    readonly term: number,
    readonly approximateBytes: number,
    readonly approximateKeys: number,
    /** The present leader has estimated the size. Otherwise it is an earlier leader's, or 0, and no merge may rely on it. */
    readonly isMeasured: boolean,
    readonly pending: readonly PeerId[],
    readonly down: readonly DownPeer[],
    readonly pendingProgress: number,
    /** When its leader last reported, on the monotonic clock of PD's leader. */
    readonly contactAtMs: number,
  ) {}

  /** @param before  the region's previous record, whose size is kept while the heartbeat has none and the key range is the same */
  static fromHeartbeat(heartbeat: RegionBeat, nowMs = 0, before?: RegionRecord): RegionRecord {
    const { region } = heartbeat
    const isMeasured = heartbeat.isSizeUnknown !== true
    const size = isMeasured ? heartbeat : before?.version === region.epoch.version ? before : undefined
    const down =
      heartbeat.downPeers.length === 0
        ? nothingDown
        : heartbeat.downPeers.map(entry => ({ peerId: entry.peer.peerId, downSeconds: entry.downSeconds }))
    const pending = heartbeat.pendingPeers.length === 0 ? noPeers : heartbeat.pendingPeers.map(peer => peer.peerId)
    return new RegionRecord(
      region.regionId,
      keyText(region.startKey),
      keyText(region.endKey),
      region.epoch.confVer,
      region.epoch.version,
      packPeers(region),
      heartbeat.leader.peerId,
      heartbeat.term,
      Math.round(size?.approximateBytes ?? 0),
      Math.round(size?.approximateKeys ?? 0),
      isMeasured,
      pending,
      down,
      heartbeat.pendingProgress,
      Math.round(nowMs),
    )
  }

  /** The record of a region whose leader has not reported yet. */
  static fromRegion(region: Region, leaderId: PeerId, nowMs = 0): RegionRecord {
    return new RegionRecord(
      region.regionId,
      keyText(region.startKey),
      keyText(region.endKey),
      region.epoch.confVer,
      region.epoch.version,
      packPeers(region),
      leaderId,
      0,
      0,
      0,
      false,
      noPeers,
      nothingDown,
      0,
      Math.round(nowMs),
    )
  }

  /** A copy with a new report time, for when a store's digest has confirmed the record. */
  confirmedAt(nowMs: number): RegionRecord {
    return new RegionRecord(
      this.regionId,
      this.start,
      this.end,
      this.confVer,
      this.version,
      this.packedPeers,
      this.leaderId,
      this.term,
      this.approximateBytes,
      this.approximateKeys,
      this.isMeasured,
      this.pending,
      this.down,
      this.pendingProgress,
      Math.round(nowMs),
    )
  }

  /** A copy with other peers, for planning several moves. */
  withPeers(peers: readonly PeerRef[]): RegionRecord {
    return RegionRecord.fromRegion({ ...this.region(), peers }, this.leaderId)
  }

  /** Whether both have the same epoch, leader and term, and equal numbers of pending and down replicas. */
  standsAs(other: RegionRecord): boolean {
    return (
      this.version === other.version &&
      this.confVer === other.confVer &&
      this.leaderId === other.leaderId &&
      this.term === other.term &&
      this.pending.length === other.pending.length &&
      this.down.length === other.down.length
    )
  }

  peerOn(store: StoreId): PeerRef | undefined {
    return this.peers().find(peer => peer.storeId === store)
  }

  get peerCount(): number {
    return this.packedPeers.length / idsPerPeer
  }
  storeAt(index: number): StoreId {
    return this.packedPeers[index * idsPerPeer + 1] as StoreId
  }
  peerIdAt(index: number): PeerId {
    return this.packedPeers[index * idsPerPeer] as PeerId
  }
  get hasLearner(): boolean {
    for (let at = 2; at < this.packedPeers.length; at += idsPerPeer) if (this.packedPeers[at] === 1) return true
    return false
  }
  /** Whether it has no learner, and is not in a joint change. */
  get hasOnlyVoters(): boolean {
    for (let at = 2; at < this.packedPeers.length; at += idsPerPeer) if (this.packedPeers[at] !== 0) return false
    return true
  }
  isLearnerAt(index: number): boolean {
    return this.packedPeers[index * idsPerPeer + 2] === 1
  }

  peers(): PeerRef[] {
    const peers: PeerRef[] = []
    for (let at = 0; at < this.packedPeers.length; at += idsPerPeer) {
      peers.push({
        peerId: this.packedPeers[at] as PeerId,
        storeId: this.packedPeers[at + 1] as StoreId,
        role: roles[this.packedPeers[at + 2]!]!,
      })
    }
    return peers
  }

  get leaderStore(): StoreId | undefined {
    for (let at = 0; at < this.peerCount; at++) if (this.peerIdAt(at) === this.leaderId) return this.storeAt(at)
    return undefined
  }

  get leader(): PeerRef | undefined {
    return this.leaderId === 0 ? undefined : this.peers().find(peer => peer.peerId === this.leaderId)
  }

  /** @returns a Region with owned bytes */
  region(): Region {
    return {
      regionId: this.regionId,
      startKey: keyBytes(this.start),
      endKey: keyBytes(this.end),
      epoch: { confVer: this.confVer, version: this.version },
      peers: this.peers(),
    }
  }

  contains(key: string): boolean {
    return this.start <= key && (this.end === '' || key < this.end)
  }
}

function packPeers(region: Region): readonly number[] {
  // Allocate the exact length, because an array that grows reserves twice as much.
  const packed = new Array<number>(idsPerPeer * region.peers.length)
  let at = 0
  for (const peer of region.peers) {
    packed[at++] = peer.peerId
    packed[at++] = peer.storeId
    packed[at++] = roles.indexOf(peer.role)
  }
  return packed
}
