/** What operators ask of the replicas of a region. schemas/upkeep.fbs describes each field. */
import type { LogIndex, RegionId, StoreId, Ts } from '../common/ids.js'
import type { Region } from '../common/region.js'
import type { RequestContext } from './context.js'

export interface ReplicaVerdict {
  readonly storeId: StoreId
  /** equal, differs, unreadable or skipped */
  readonly verdict: string
  readonly detail: string
}

export interface UpkeepRequests {
  CheckRegion: { readonly context: RequestContext; readonly safePoint: Ts }
  GetDigest: { readonly regionId: RegionId; readonly index: LogIndex }
}

export interface UpkeepResponses {
  CheckRegion: { readonly region: Region; readonly index: LogIndex; readonly replicas: readonly ReplicaVerdict[] }
  /** state: unknown, running, done, unreadable or skipped */
  GetDigest: { readonly state: string; readonly reason: string; readonly parts: readonly string[] }
}
