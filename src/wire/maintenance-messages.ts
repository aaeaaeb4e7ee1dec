/** Administrative requests about the replicas of a region. schemas/upkeep.fbs describes each field. */
import type { LogIndex, PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import type { RequestContext } from './context.js'

export interface ReplicaVerdict {
  readonly storeId: StoreId
  /** The replica's result in a consistency check: equal, differs, unreadable or skipped. */
  readonly verdict: string
  readonly detail: string
}

export interface CheckOutcome {
  /** Every replica was compared. */
  readonly isComplete: boolean
  readonly differingStoreIds: readonly StoreId[]
}

/** A replica that differed in a consistency check. */
export interface InconsistentReplica {
  readonly regionId: RegionId
  readonly storeId: StoreId
}

export interface ReplicaReport {
  /** A region without peers means that the replica has no data yet. */
  readonly region: Region
  readonly peerId: PeerId
  readonly lastTerm: number
  readonly lastIndex: number
  /** The replica's log has entries that can be applied but have not been. */
  readonly hasTail: boolean
  readonly isLeader: boolean
  readonly isDamaged: boolean
  readonly mergesInto: RegionId | 0
}

export interface MaintenanceRequests {
  SurveyReplicas: { readonly afterRegionId: RegionId | 0 }
  /** Runs one step of unsafe recovery. `action` is replay, drop, refound or fill. */
  Salvage: {
    readonly action: string
    readonly regionId: RegionId
    readonly lastIndex: number
    readonly bounds: readonly Uint8Array[]
    readonly version: number
  }
  CheckRegion: { readonly context: RequestContext; readonly safePoint: Ts }
  Configure: { readonly changes: string; readonly encryption?: string | undefined }
  GetDigest: { readonly regionId: RegionId; readonly index: LogIndex; readonly outcome?: CheckOutcome | undefined }
}

export interface MaintenanceResponses {
  SurveyReplicas: { readonly storeId: StoreId; readonly replicas: readonly ReplicaReport[] }
  Salvage: { readonly regions: readonly Region[] }
  CheckRegion: { readonly region: Region; readonly index: LogIndex; readonly replicas: readonly ReplicaVerdict[] }
  Configure: { readonly values: string; readonly online: string; readonly encryption?: string | undefined }
  /** The replica's digest for a consistency check. `state` is unknown, running, done, unreadable or skipped. */
  GetDigest: { readonly state: string; readonly reason: string; readonly parts: readonly string[] }
}
