import type { LogIndex, PeerId } from '../../common/ids.js'
import { haveMajority } from '../../common/cluster/region.js'
import { err, ok } from '../../common/result.js'
import { MessageType } from '../../raft/types.js'
import type { RpcHandler } from '../../transport/api.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { busy, ingestLimits } from './limits.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'env' | 'peers' | 'timetable'>

/**
 * Lets a follower that cannot apply its log request a Raft snapshot. It stops accepting entries, and the leader sends a snapshot from
 * beyond the follower's last entry. The others have then committed that index without the follower, so nothing depends on its log, which
 * the installation deletes. If the region cannot commit without it, the follower keeps accepting entries and asks again later.
 */
export class SnapshotRequests {
  readonly #shared: Shared
  readonly #markDirty: (peer: Peer) => void
  /** The replicas that drop appends, until a time or until a snapshot has replaced their state. */
  readonly #paused = new Map<Peer, { readonly untilMs: number; readonly state: Peer['state'] }>()
  readonly #requesting = new WeakSet<Peer>()
  /** When each replica noticed that it has lost its log, or last asked because of that. */
  readonly #wipedAtMs = new WeakMap<Peer, number>()
  /** The commit index of a heartbeat that was beyond the replica's log. A leader commits only what the replica has acknowledged. */
  readonly #lostIndexes = new WeakMap<Peer, number>()
  /** On a leader: the followers that it has allowed to pause, and until when. */
  readonly #allowed = new WeakMap<Peer, Map<PeerId, number>>()
  sent = 0

  constructor(shared: Shared, markDirty: (peer: Peer) => void) {
    this.#shared = shared
    this.#markDirty = markDirty
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /** Filters incoming Raft messages. @returns false for an append to a replica that has paused to wait for a snapshot */
  // Hot path: measure changes with bench put.
  admits({ regionId, message: { type, commit, to } }: RaftEnvelope): boolean {
    if (this.#paused.size === 0 && type !== MessageType.Heartbeat) return true
    const peer = this.#shared.peers.get(regionId)
    if (peer?.peerId !== to) return true
    if (type === MessageType.Heartbeat && commit > peer.node.lastIndex) {
      this.#lostIndexes.set(peer, commit)
      if (peer.state === undefined) this.#onLogLost(peer)
    }
    return type !== MessageType.Append || !this.#isPaused(peer)
  }

  /** Whether the replica lacks entries that it has acknowledged, as after a restore from a disk snapshot. */
  hasLostEntries(peer: Peer): boolean {
    return (this.#lostIndexes.get(peer) ?? 0) > peer.node.lastIndex
  }

  poll(): void {
    for (const peer of this.#paused.keys()) this.#isPaused(peer)
  }

  #isPaused(peer: Peer): boolean {
    const pause = this.#paused.get(peer)
    if (pause !== undefined && pause.untilMs > this.#nowMs && pause.state === peer.state) return true
    this.#paused.delete(peer)
    return false
  }

  /**
   * Requests a snapshot from the leader. Call it repeatedly while the replica needs one.
   * @param stopsAt  the last entry that the replica can accept. If set, appends need not be paused.
   */
  request(peer: Peer, stopsAt?: LogIndex): void {
    const { regionId, peerId, leaderRef, node } = peer
    const lastIndex = Math.min(node.lastIndex, stopsAt ?? Infinity) as LogIndex
    const state = stopsAt === undefined ? peer.state : undefined
    const channel = leaderRef && this.#shared.deps.bulkChannel(leaderRef.storeId)
    if (channel === undefined || peer.isInstalling || this.#requesting.has(peer)) return
    this.#requesting.add(peer)
    const request = { regionId, peerId, lastIndex, isPaused: state === undefined || this.#isPaused(peer) }
    channel.send('RequestSnapshot', request, { timeoutMs: ingestLimits.pauseMs }, call => {
      this.#requesting.delete(peer)
      const untilMs = this.#nowMs + ingestLimits.pauseMs
      if (state !== undefined && call.answered && call.result.ok) this.#paused.set(peer, { untilMs, state })
      else this.#paused.delete(peer)
    })
  }

  /**
   * Requests another snapshot if heartbeats keep committing entries that the replica lost in an interrupted installation. The leader sends
   * one by itself only if it has truncated those entries, which it may not have if the first snapshot was requested.
   */
  #onLogLost(peer: Peer): void {
    const sinceMs = this.#wipedAtMs.get(peer)
    if (sinceMs !== undefined && this.#nowMs - sinceMs < ingestLimits.pauseMs) return
    this.#wipedAtMs.set(peer, this.#nowMs)
    if (sinceMs !== undefined) this.request(peer)
  }

  readonly serve: RpcHandler<'RequestSnapshot'> = ({ regionId, peerId, lastIndex, isPaused }, respond) => {
    const { peers, config, timetable } = this.#shared
    const peer = peers.get(regionId)
    if (peer?.state === undefined || !peer.isLeader || !peer.runsRaft)
      return respond(err({ kind: 'NotLeader', regionId, leader: undefined }))
    peer.wake()
    timetable.plan(peer)
    const nowMs = this.#nowMs
    const allowed = this.#allowed.get(peer) ?? new Map<PeerId, number>()
    this.#allowed.set(peer, allowed)
    for (const [id, untilMs] of allowed) if (untilMs <= nowMs) allowed.delete(id)
    const silentMsMax = config.electionTicksMin * config.tickMs
    const takesEntries = ({ peerId: id }: { readonly peerId: PeerId }): boolean =>
      id !== peerId && !allowed.has(id) && peer.isAlive(id, nowMs, silentMsMax)
    const isBeyond = peer.state.visibleIndex > lastIndex
    if (!isBeyond && !haveMajority(peer.state.region.peers, takesEntries)) {
      return respond(err(busy('the region cannot commit without this replica')))
    }
    allowed.set(peerId, nowMs + ingestLimits.pauseMs)
    if (isPaused && isBeyond && peer.node.sendSnapshot(peerId)) this.sent++
    else if (isPaused && peer.node.lastIndex <= lastIndex) peer.proposeMark()
    this.#markDirty(peer)
    respond(ok({}))
  }
}
