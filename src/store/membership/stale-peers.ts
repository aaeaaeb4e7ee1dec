import { emptyBytes } from '../../common/bytes.js'
import { peerId, regionId as idOfRegion, term, ts } from '../../common/ids.js'
import type { RegionId } from '../../common/ids.js'
import type { PeerRef, Region } from '../../common/region.js'
import { readTs, tsBytes, writeTs } from '../../common/ts-codec.js'
import { message as raftMessage } from '../../raft/message.js'
import { MessageType } from '../../raft/types.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { hasTaken, takerOf } from '../merge/merge-records.js'
import type { Peer } from '../peer/peer.js'
import type { StoreShared } from '../shared.js'
import type { Turn } from '../turn.js'

/**
 * Peers that were away while their region became part of another: nobody of their group is left to tell them. They ask whoever was with
 * them, and whoever has their first key now. Those answer who have a tombstone of the region, or a region that remembers it.
 */
export class StalePeers {
  readonly #shared: StoreShared
  readonly #turn: Turn

  constructor(shared: StoreShared, turn: Turn) {
    this.#shared = shared
    this.#turn = turn
  }

  /** PD knows no such region; it does not know all regions at all times. */
  ask(peer: Peer): void {
    const { region, strangers } = peer
    this.#askThem(peer, region?.peers ?? this.#allStores([...strangers.values()]))
    if (region === undefined) return
    this.#shared.deps.pd.getRegion(region.startKey, heir => {
      this.#shared.guarded(() => { if (heir !== undefined && !peer.isRemoved) this.#askThem(peer, heir.peers) })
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

  #askThem(peer: Peer, others: readonly PeerRef[]): void {
    for (const to of others) {
      if (to.storeId === this.#shared.deps.storeId) continue
      // Of a term in which it means nothing to a peer that lives, and of a type that calls nobody into being.
      const asked = raftMessage({ type: MessageType.PreVoteResponse, from: peer.peerId, to: to.peerId, term: term(1), reject: true })
      this.#shared.deps.links.send(to.storeId, { ...peer.envelope(asked, to), epoch: { confVer: peer.confVerKnown, version: 0 } })
    }
    this.#turn.schedule()
  }

  /**
   * Somebody speaks of a region that has no peer here.
   * @param into  what the tombstone says
   * @param there  regions of this store that share keys with it @returns was it told that it is over?
   */
  answer({ regionId, from, to, epoch, message }: RaftEnvelope, into: RegionId | undefined, there: readonly Region[]): boolean {
    const heir = into ?? this.#heirAmong(there, regionId)
    if (heir === undefined) return false
    const context = new Uint8Array(tsBytes)
    writeTs(context, 0, ts(BigInt(heir)))
    this.#shared.deps.links.send(from.storeId, {
      regionId, epoch: { ...epoch, confVer: epoch.confVer + 1 }, from: to, to: from, startKey: emptyBytes, endKey: emptyBytes,
      isTombstone: true,
      message: raftMessage({ type: MessageType.Heartbeat, from: to.peerId, to: from.peerId, term: message.term, context }),
    })
    this.#turn.schedule()
    return true
  }

  #heirAmong(there: readonly Region[], id: RegionId): RegionId | undefined {
    for (const { regionId } of there) {
      const state = this.#shared.peers.get(regionId)?.state
      const taker = state === undefined ? undefined : takerOf(state.merge, id)
      if (taker !== undefined) return taker
    }
    return undefined
  }

  /**
   * The answer has come. Whoever has taken the region may still come to that here, and needs these rows then.
   * @param context  of the answer
   */
  isFree(peer: Peer, context: Uint8Array): boolean {
    const id = context.length === tsBytes ? Number(readTs(context, 0)) : NaN
    if (!Number.isSafeInteger(id)) return false
    const heir = this.#shared.peers.get(idOfRegion(id))
    peer.isOver = true
    return heir === undefined || (heir.state !== undefined && hasTaken(heir.state.merge, peer.regionId))
  }
}
