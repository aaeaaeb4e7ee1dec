/** Raft messages between stores, and the requests that carry Raft snapshots on a connection of their own. */
import type { RegionId } from '../common/ids.js'
import type { Epoch, PeerRef } from '../common/cluster/region.js'
import type { Message } from '../raft/types.js'

/** A Raft message with its routing information, or a notice that the receiving peer was removed. */
export interface RaftEnvelope {
  readonly regionId: RegionId
  readonly epoch: Epoch
  readonly from: PeerRef
  readonly to: PeerRef
  readonly message: Message
  /** The sender's region range, so that a store can create an uninitialized peer without overlapping another. */
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  /** The receiver's peer was removed (its id is not in the configuration of `epoch`): it may destroy itself. */
  readonly isTombstone: boolean
  /**
   * An append whose previous entry has the current term, or an acknowledgement, between peers that have exchanged messages before. It may
   * arrive without the epoch, the range and the peers' roles (steady-frame.ts), so it neither creates nor destroys a peer.
   */
  readonly isSteady?: boolean
}

/** What a store's Raft log keeps for absent or lagging replicas, on disk and in its index, and the limits. */
export interface KeptLog {
  readonly bytes: number
  readonly bytesMax: number
  readonly indexBytes: number
  readonly indexBytesMax: number
  /** What other stores lack of the regions that this store leads, and can get from its log. At most 64. */
  readonly behind: readonly { readonly storeId: number; readonly regions: number; readonly entries: number }[]
}

interface Done {
  readonly kind?: undefined
}

export interface SnapshotRequests {
  SnapshotBegin: {
    readonly regionId: RegionId
    readonly envelope: RaftEnvelope
    readonly snapshotId: string
    readonly totalBytes: number
    readonly isDelegated?: boolean | undefined
  }
  DelegateSnapshot: {
    readonly envelope: RaftEnvelope
    readonly snapshotId: string
    readonly isFirst: boolean
    readonly hasLeisure: boolean
  }
  SnapshotChunk: {
    readonly snapshotId: string
    readonly sequence: number
    readonly rows: Uint8Array
    readonly crc32c: number
  }
  SnapshotEnd: { readonly snapshotId: string; readonly chunks: number; readonly crc32c: number }
  WarmLog: { readonly regionId: RegionId; readonly fromIndex: number }
  GetLogNeeds: { readonly regionIds: readonly RegionId[] }
}

export interface SnapshotResponses {
  SnapshotBegin: Done
  DelegateSnapshot: { readonly isDone: boolean; readonly sentBytes: number }
  SnapshotChunk: Done
  SnapshotEnd: Done
  WarmLog: Done
  GetLogNeeds: { readonly firstIndexes: readonly number[] }
}
