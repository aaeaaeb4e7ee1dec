import type { ServerError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import type { Quarantine } from '../health/quarantine.js'
import type { Lifecycle } from '../membership/lifecycle.js'
import { hasTaken, mergedInto, type MergeFacts } from '../replica/apply/merge-records.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { SnapshotInstaller } from './snapshot-installer.js'
import type { SnapshotReceiver } from './snapshot-receiver.js'
import { decodeSnapshotData } from '../replica/apply/state-records.js'
import type { Turn } from '../loop/turn.js'

export interface ArrivalPorts {
  readonly shared: Pick<StoreShared, 'backlog' | 'env' | 'peers' | 'table'>
  readonly turn: Turn
  readonly lifecycle: Lifecycle
  readonly receiver: SnapshotReceiver
  readonly installer: SnapshotInstaller
  readonly disk: DiskMonitor
  readonly quarantine: Quarantine
  /** Steps a message on a peer's Raft node. */
  readonly step: (peer: Peer, envelope: RaftEnvelope) => void
}

/** Admits incoming Raft snapshots: checks that their range is free on this store, and offers complete ones to Raft. */
export class SnapshotArrivals {
  readonly #ports: ArrivalPorts

  constructor(ports: ArrivalPorts) {
    this.#ports = ports
  }

  /** Checks the range, space and engine before any row is sent. `arrived` checks the range again. Without `first`, checks only space. */
  refusal(bytes: number, first?: RaftEnvelope): ServerError | undefined {
    if (first === undefined) return this.#ports.disk.snapshotRefusal(bytes)
    const { region, merge } = decodeSnapshotData(first.message.snapshot!.data)!
    const { inTheWay } = this.#overlaps(region, merge)
    if (inTheWay !== undefined) return { kind: 'EpochNotMatch', currentRegions: [inTheWay] }
    const { disk, quarantine, shared } = this.#ports
    return disk.snapshotRefusal(bytes) ?? quarantine.snapshotRefusal(region) ?? shared.backlog.snapshotRefusal()
  }

  #overlaps(
    { regionId, startKey, endKey }: Region,
    merge: MergeFacts,
  ): { there: readonly Region[]; inTheWay: Region | undefined } {
    const there = this.#ports.shared.table.overlapping(startKey, endKey).filter(one => one.regionId !== regionId)
    return { there, inTheWay: there.find(one => !this.#isReplaceable(one, regionId, merge, there)) }
  }

  arrived(envelope: RaftEnvelope): void {
    const {
      shared: { table, env },
      lifecycle,
      receiver,
      installer,
      turn,
      step,
    } = this.#ports
    const snapshot = envelope.message.snapshot!
    const { snapshotId, region, merge } = decodeSnapshotData(snapshot.data)!
    const { startKey, endKey, regionId } = region
    const { there, inTheWay } = this.#overlaps(region, merge)
    const peer = lifecycle.receiver({ ...envelope, startKey, endKey }, inTheWay === undefined)
    if (peer === undefined || peer.isInstalling || inTheWay !== undefined || installer.isBusyIn(region)) {
      env.log('info', 'snapshot.refused', { region: regionId, overlaps: inTheWay?.regionId })
      receiver.discard(snapshotId)
      return
    }
    step(peer, envelope)
    if (peer.node.pendingSnapshotIndex !== snapshot.meta.index) receiver.discard(snapshotId)
    else if (peer.region === undefined || there.length > 0) {
      // Reserve the range now, because Raft cannot undo its acceptance of the snapshot.
      peer.absorb(there.map(one => lifecycle.absorb(one.regionId, regionId)))
      table.set(region)
    }
    turn.markDirty(peer)
  }

  /**
   * Whether a snapshot may replace an overlapping replica, because the sender or its ancestor absorbed that region while it was
   * offline. Its rows are still needed if a local replica of the merge target has yet to apply the merge, unless that replica
   * belongs to the sender's region or is replaced too.
   */
  #isReplaceable({ regionId }: Region, sender: RegionId, merge: MergeFacts, replaced: readonly Region[]): boolean {
    const { peers } = this.#ports.shared
    const peer = peers.get(regionId)
    // A replica that has accepted a snapshot may have absorbed others, which only its own installation or destruction cleans up.
    if (peer?.state === undefined || peer.isInstalling || peer.absorbed.length > 0) return false
    const by = mergedInto(merge, regionId)
    if (by === undefined) return peer.isReportedMerged && merge.takenSince > 0
    const target = by === sender || replaced.some(one => one.regionId === by) ? undefined : peers.get(by)
    // An uninitialized target may still receive a snapshot from before the merge.
    return target === undefined || (target.state !== undefined && hasTaken(target.state.merge, regionId))
  }
}
