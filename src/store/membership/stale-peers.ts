import { emptyBytes } from '../../common/encoding/bytes.js'
import { peerId, regionId as idOfRegion, term, ts, type RegionId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/cluster/region.js'
import { readTs, tsBytes, writeTs } from '../../common/keys/ts-codec.js'
import { message as raftMessage } from '../../raft/message.js'
import { MessageType } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { hasTaken, mergedInto } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = Pick<StoreShared, 'deps' | 'guarded' | 'peers'>

/**
 * Cleans up peers that were offline while their region was merged, so that no member of their group is left to notify them.
 * Such a peer queries its former members and the region that now holds its start key. A store responds if it has a tombstone
 * for the region, or a region whose merge history lists it.
 */
export class StalePeers {
  readonly #shared: Shared
  readonly #turn: Turn

  constructor(shared: Shared, turn: Turn) {
    this.#shared = shared
    this.#turn = turn
  }

  /** Asks other stores whether the region was merged. That PD does not know the region is no proof, because PD's view may be incomplete. */
  probe(peer: Peer): void {
    const { region, nonMembers } = peer
    this.#sendProbes(peer, region?.peers ?? this.#allStores([...nonMembers.values()]))
    if (region === undefined) return
    this.#shared.deps.pd.getRegion(region.startKey, target => {
      this.#shared.guarded(() => {
        if (target !== undefined && !peer.isRemoved) this.#sendProbes(peer, target.peers)
      })
    })
  }

  /**
   * An uninitialized peer knows neither its region's members nor its key range, so any store may hold the record of the merge.
   * Where the peer id is unknown, the lowest id is used: no store mistakes it for the successor of its own peer.
   * @param senders  the peers that it has received messages from since the store started
   */
  #allStores(senders: readonly PeerRef[]): readonly PeerRef[] {
    const others = this.#shared.deps.pd.storeIds().filter(id => !senders.some(one => one.storeId === id))
    return [...senders, ...others.map((storeId): PeerRef => ({ peerId: peerId(1), storeId, role: 'voter' }))]
  }

  #sendProbes(peer: Peer, others: readonly PeerRef[]): void {
    for (const to of others) {
      if (to.storeId === this.#shared.deps.storeId) continue
      // A live peer ignores this message because of its term, and its type never creates a peer.
      const request = raftMessage({
        type: MessageType.PreVoteResponse,
        from: peer.peerId,
        to: to.peerId,
        term: term(1),
        reject: true,
      })
      this.#shared.deps.links.send(to.storeId, {
        ...peer.envelope(request, to),
        epoch: { confVer: peer.confVerKnown, version: 0 },
      })
    }
    this.#turn.schedule()
  }

  /**
   * Responds to a message for a region without a local peer, if that region is known to be merged.
   * @param into  the merge target according to the local tombstone
   * @param there  the local regions that overlap it
   * @returns whether the sender was notified of the merge
   */
  reportMerge(
    { regionId, from, to, epoch, message }: RaftEnvelope,
    into: RegionId | undefined,
    there: readonly Region[],
  ): boolean {
    const target = into ?? this.#successorAmong(there, regionId)
    if (target === undefined) return false
    const context = new Uint8Array(tsBytes)
    writeTs(context, 0, ts(BigInt(target)))
    this.#shared.deps.links.send(from.storeId, {
      regionId,
      epoch: { ...epoch, confVer: epoch.confVer + 1 },
      from: to,
      to: from,
      startKey: emptyBytes,
      endKey: emptyBytes,
      isTombstone: true,
      message: raftMessage({
        type: MessageType.Heartbeat,
        from: to.peerId,
        to: from.peerId,
        term: message.term,
        context,
      }),
    })
    this.#turn.schedule()
    return true
  }

  #successorAmong(there: readonly Region[], id: RegionId): RegionId | undefined {
    for (const { regionId } of there) {
      const state = this.#shared.peers.get(regionId)?.state
      const target = state === undefined ? undefined : mergedInto(state.merge, id)
      if (target !== undefined) return target
    }
    return undefined
  }

  /**
   * Whether a peer that is reported as merged may be destroyed. Not while a local replica of the target has yet to apply the
   * merge, because it needs these rows.
   * @param context  the context of the response, which names the target
   */
  isFree(peer: Peer, context: Uint8Array): boolean {
    const id = context.length === tsBytes ? Number(readTs(context, 0)) : NaN
    if (!Number.isSafeInteger(id)) return false
    const target = this.#shared.peers.get(idOfRegion(id))
    peer.markReportedMerged()
    return target === undefined || (target.state !== undefined && hasTaken(target.state.merge, peer.regionId))
  }
}
