import type { StoreId } from '../../common/ids.js'
import { MessageType } from '../../raft/types.js'
import { isLeaseEnvelope } from '../../wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import type { RegionHeartbeats } from '../heartbeat/region-heartbeats.js'
import type { Ingests } from '../ingest/ingests.js'
import type { StoreLeases } from '../liveness/store-leases.js'
import type { Lifecycle } from '../membership/lifecycle.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

/** Only one in this many invalid messages is logged, because a faulty peer may send them without pause. */
const logEach = 1_000

export interface RouterPorts {
  readonly shared: Pick<StoreShared, 'counters' | 'disks' | 'env' | 'guarded' | 'neighbours' | 'peers' | 'timetable'>
  readonly turn: Turn
  readonly lifecycle: Lifecycle
  readonly leases: StoreLeases
  readonly heartbeats: RegionHeartbeats
  readonly ingests: Ingests
  readonly disk: DiskMonitor
}

/** Delivers incoming Raft messages, and changes of the connections that carry them, to the peers. */
export class RaftRouter {
  readonly #ports: RouterPorts

  constructor(ports: RouterPorts) {
    this.#ports = ports
  }

  onRaft(envelope: RaftEnvelope): void {
    this.#ports.shared.guarded(() => {
      const { shared, turn, lifecycle, ingests, disk, leases } = this.#ports
      if (isLeaseEnvelope(envelope)) {
        if (!leases.receive(envelope)) this.#countRefused(envelope, 'a malformed lease heartbeat')
        return
      }
      shared.counters.messagesIn++
      // Snapshot messages arrive only through the snapshot RPCs, together with their rows.
      if (envelope.message.type === MessageType.Snapshot) return
      // Drop the append as if it were lost. Heartbeats continue, and the leader resends it until there is space.
      if (disk.refusesAppend(envelope.message)) {
        shared.counters.appendsRefused++
        return
      }
      const admitted = ingests.snapshots.admits(envelope) ? ingests.gate.admitted(envelope) : undefined
      if (admitted === undefined) return
      const peer = lifecycle.receiver(admitted)
      if (peer === undefined) return
      this.step(peer, admitted)
      if (peer.hasWork) turn.markDirty(peer)
    })
  }

  /** Drops messages that no correct peer could have sent. Stepping one could crash the process, now or at the next start. */
  step(peer: Peer, envelope: RaftEnvelope): void {
    const { shared, turn, heartbeats } = this.#ports
    const damaged = peer.damagedMembers.size
    const wasPromised = peer.isPromised
    const defect = peer.step(envelope)
    // A later leader has ended the promise, so the election timer runs again.
    if (wasPromised && !peer.isPromised) shared.timetable.plan(peer)
    if (defect !== undefined) return this.#countRefused(envelope, defect)
    if (envelope.message.type === MessageType.PreVote && peer.promises?.onPreVote(envelope.from.peerId) === true)
      shared.timetable.plan(peer)
    shared.disks.onMessage(envelope.from.storeId, envelope.message)
    turn.lazyFollowers.onMessage(peer, envelope.message)
    if (peer.damagedMembers.size > damaged) heartbeats.changed(peer)
  }

  #countRefused({ regionId, from, message }: RaftEnvelope, defect: string): void {
    const { counters, env } = this.#ports.shared
    if (counters.messagesRefused++ % logEach > 0) return
    const { type, term } = message
    env.log('warn', 'raft.refused', {
      region: regionId,
      from: from.peerId,
      store: from.storeId,
      type,
      term,
      mistake: defect,
    })
  }

  onLinkDown(storeId: StoreId): void {
    const { shared, leases } = this.#ports
    shared.neighbours.onLinkDown(storeId)
    leases.onLinkDown(storeId)
    shared.guarded(() => {
      for (const peer of shared.peers.values()) this.#reportLinkDown(peer, storeId)
    })
  }

  /** The store may be down, so leaders probe their followers there, and followers of a leader there campaign early. */
  #reportLinkDown(peer: Peer, storeId: StoreId): void {
    const { shared, turn } = this.#ports
    if (peer.isLeader) {
      const lost = peer.region?.peers.filter(one => one.storeId === storeId) ?? []
      for (const { peerId } of lost) peer.node.reportUnreachable(peerId)
      if (peer.hasWork) turn.markDirty(peer)
    } else if (peer.leaderRef?.storeId === storeId) {
      peer.driver.campaignEarly(shared.env.random.below(3))
      shared.timetable.plan(peer)
    }
  }

  onLinkUp(storeId: StoreId): void {
    this.#ports.shared.neighbours.onLinkUp(storeId)
  }
}
