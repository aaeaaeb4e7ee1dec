// Written by scripts/generate-protos.mjs.
import type * as metapb from './metapb.js'

export interface PDService {
  GetMembers: { readonly request: GetMembersRequest; readonly response: GetMembersResponse; readonly kind: 'unary' }
  GetClusterInfo: { readonly request: GetClusterInfoRequest; readonly response: GetClusterInfoResponse; readonly kind: 'unary' }
  Tso: { readonly request: TsoRequest; readonly response: TsoResponse; readonly kind: 'bidiStream' }
  IsBootstrapped: { readonly request: IsBootstrappedRequest; readonly response: IsBootstrappedResponse; readonly kind: 'unary' }
  GetClusterConfig: { readonly request: GetClusterConfigRequest; readonly response: GetClusterConfigResponse; readonly kind: 'unary' }
  GetStore: { readonly request: GetStoreRequest; readonly response: GetStoreResponse; readonly kind: 'unary' }
  GetAllStores: { readonly request: GetAllStoresRequest; readonly response: GetAllStoresResponse; readonly kind: 'unary' }
  GetRegion: { readonly request: GetRegionRequest; readonly response: GetRegionResponse; readonly kind: 'unary' }
  GetPrevRegion: { readonly request: GetRegionRequest; readonly response: GetRegionResponse; readonly kind: 'unary' }
  GetRegionByID: { readonly request: GetRegionByIDRequest; readonly response: GetRegionResponse; readonly kind: 'unary' }
  QueryRegion: { readonly request: QueryRegionRequest; readonly response: QueryRegionResponse; readonly kind: 'bidiStream' }
  ScanRegions: { readonly request: ScanRegionsRequest; readonly response: ScanRegionsResponse; readonly kind: 'unary' }
  BatchScanRegions: { readonly request: BatchScanRegionsRequest; readonly response: BatchScanRegionsResponse; readonly kind: 'unary' }
  SplitRegions: { readonly request: SplitRegionsRequest; readonly response: SplitRegionsResponse; readonly kind: 'unary' }
  SplitAndScatterRegions: { readonly request: SplitAndScatterRegionsRequest; readonly response: SplitAndScatterRegionsResponse; readonly kind: 'unary' }
  ScatterRegion: { readonly request: ScatterRegionRequest; readonly response: ScatterRegionResponse; readonly kind: 'unary' }
  GetOperator: { readonly request: GetOperatorRequest; readonly response: GetOperatorResponse; readonly kind: 'unary' }
  GetExternalTimestamp: { readonly request: GetExternalTimestampRequest; readonly response: GetExternalTimestampResponse; readonly kind: 'unary' }
  SetExternalTimestamp: { readonly request: SetExternalTimestampRequest; readonly response: SetExternalTimestampResponse; readonly kind: 'unary' }
  GetGCSafePoint: { readonly request: GetGCSafePointRequest; readonly response: GetGCSafePointResponse; readonly kind: 'unary' }
  UpdateGCSafePoint: { readonly request: UpdateGCSafePointRequest; readonly response: UpdateGCSafePointResponse; readonly kind: 'unary' }
  UpdateServiceGCSafePoint: { readonly request: UpdateServiceGCSafePointRequest; readonly response: UpdateServiceGCSafePointResponse; readonly kind: 'unary' }
  AdvanceTxnSafePoint: { readonly request: AdvanceSafePointRequest; readonly response: AdvanceSafePointResponse; readonly kind: 'unary' }
  AdvanceGCSafePoint: { readonly request: AdvanceSafePointRequest; readonly response: AdvanceSafePointResponse; readonly kind: 'unary' }
  SetGCBarrier: { readonly request: SetGCBarrierRequest; readonly response: GCBarrierResponse; readonly kind: 'unary' }
  DeleteGCBarrier: { readonly request: DeleteGCBarrierRequest; readonly response: GCBarrierResponse; readonly kind: 'unary' }
  SetGlobalGCBarrier: { readonly request: SetGlobalGCBarrierRequest; readonly response: GCBarrierResponse; readonly kind: 'unary' }
  DeleteGlobalGCBarrier: { readonly request: DeleteGlobalGCBarrierRequest; readonly response: GCBarrierResponse; readonly kind: 'unary' }
  GetGCState: { readonly request: GetGCStateRequest; readonly response: GetGCStateResponse; readonly kind: 'unary' }
  GetAllKeyspacesGCStates: { readonly request: GetAllKeyspacesGCStatesRequest; readonly response: GetAllKeyspacesGCStatesResponse; readonly kind: 'unary' }
  StoreGlobalConfig: { readonly request: StoreGlobalConfigRequest; readonly response: StoreGlobalConfigResponse; readonly kind: 'unary' }
  LoadGlobalConfig: { readonly request: LoadGlobalConfigRequest; readonly response: LoadGlobalConfigResponse; readonly kind: 'unary' }
  WatchGlobalConfig: { readonly request: WatchGlobalConfigRequest; readonly response: WatchGlobalConfigResponse; readonly kind: 'serverStream' }
}

export const ErrorType = { OK: 0, UNKNOWN: 1, NOT_BOOTSTRAPPED: 2, REGION_NOT_FOUND: 6, GLOBAL_CONFIG_NOT_FOUND: 7, ENTRY_NOT_FOUND: 9, INVALID_VALUE: 10, DATA_COMPACTED: 11, REGIONS_NOT_CONTAIN_ALL_KEY_RANGE: 12 } as const

export const ServiceMode = { UNKNOWN_SVC_MODE: 0, PD_SVC_MODE: 1, API_SVC_MODE: 2 } as const

export const OperatorStatus = { SUCCESS: 0, TIMEOUT: 1, CANCEL: 2, REPLACE: 3, RUNNING: 4 } as const

export interface Error {
  readonly type: number
  readonly message: string
}

export interface RequestHeader {
  readonly clusterId: bigint
  readonly senderId: bigint
  readonly callerId: Uint8Array
  readonly callerComponent: Uint8Array
}

export interface ResponseHeader {
  readonly clusterId: bigint
  readonly error: Error | undefined
}

export interface Member {
  readonly name: string
  readonly memberId: bigint
  readonly peerUrls: readonly string[]
  readonly clientUrls: readonly string[]
}

export interface GetMembersRequest {
  readonly header: RequestHeader | undefined
}

export interface GetMembersResponse {
  readonly header: ResponseHeader | undefined
  readonly members: readonly Member[]
  readonly leader: Member | undefined
  readonly etcdLeader: Member | undefined
}

export interface GetClusterInfoRequest {
  readonly header: ResponseHeader | undefined
}

export interface GetClusterInfoResponse {
  readonly header: ResponseHeader | undefined
  readonly serviceModes: readonly number[]
  readonly tsoUrls: readonly string[]
}

export interface IsBootstrappedRequest {
  readonly header: RequestHeader | undefined
}

export interface IsBootstrappedResponse {
  readonly header: ResponseHeader | undefined
  readonly bootstrapped: boolean
}

export interface GetClusterConfigRequest {
  readonly header: RequestHeader | undefined
}

export interface GetClusterConfigResponse {
  readonly header: ResponseHeader | undefined
  readonly cluster: metapb.Cluster | undefined
}

export interface TsoRequest {
  readonly header: RequestHeader | undefined
  readonly count: number
  readonly dcLocation: string
}

export interface Timestamp {
  readonly physical: bigint
  readonly logical: bigint
  readonly suffixBits: number
}

export interface TsoResponse {
  readonly header: ResponseHeader | undefined
  readonly count: number
  readonly timestamp: Timestamp | undefined
}

export interface GetStoreRequest {
  readonly header: RequestHeader | undefined
  readonly storeId: bigint
}

export interface GetStoreResponse {
  readonly header: ResponseHeader | undefined
  readonly store: metapb.Store | undefined
}

export interface GetAllStoresRequest {
  readonly header: RequestHeader | undefined
  readonly excludeTombstoneStores: boolean
}

export interface GetAllStoresResponse {
  readonly header: ResponseHeader | undefined
  readonly stores: readonly metapb.Store[]
}

export interface GetRegionRequest {
  readonly header: RequestHeader | undefined
  readonly regionKey: Uint8Array
  readonly needBuckets: boolean
}

export interface GetRegionByIDRequest {
  readonly header: RequestHeader | undefined
  readonly regionId: bigint
  readonly needBuckets: boolean
}

export interface GetRegionResponse {
  readonly header: ResponseHeader | undefined
  readonly region: metapb.Region | undefined
  readonly leader: metapb.Peer | undefined
}

export interface Region {
  readonly region: metapb.Region | undefined
  readonly leader: metapb.Peer | undefined
}

export interface QueryRegionRequest {
  readonly header: RequestHeader | undefined
  readonly needBuckets: boolean
  readonly ids: readonly bigint[]
  readonly keys: readonly Uint8Array[]
  readonly prevKeys: readonly Uint8Array[]
}

export interface QueryRegionResponse {
  readonly header: ResponseHeader | undefined
  readonly keyIdMap: readonly bigint[]
  readonly prevKeyIdMap: readonly bigint[]
  readonly regionsById: readonly RegionsByIdEntry[]
}

export interface RegionsByIdEntry {
  readonly key: bigint
  readonly value: Region | undefined
}

export interface ScanRegionsRequest {
  readonly header: RequestHeader | undefined
  readonly startKey: Uint8Array
  readonly limit: number
  readonly endKey: Uint8Array
}

export interface ScanRegionsResponse {
  readonly header: ResponseHeader | undefined
  readonly regionMetas: readonly metapb.Region[]
  readonly leaders: readonly metapb.Peer[]
  readonly regions: readonly Region[]
}

export interface KeyRange {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

export interface BatchScanRegionsRequest {
  readonly header: RequestHeader | undefined
  readonly ranges: readonly KeyRange[]
  readonly limit: number
  readonly containAllKeyRange: boolean
  readonly needBuckets: boolean
}

export interface BatchScanRegionsResponse {
  readonly header: ResponseHeader | undefined
  readonly regions: readonly Region[]
}

export interface SplitRegionsRequest {
  readonly header: RequestHeader | undefined
  readonly splitKeys: readonly Uint8Array[]
  readonly retryLimit: bigint
}

export interface SplitRegionsResponse {
  readonly header: ResponseHeader | undefined
  readonly finishedPercentage: bigint
  readonly regionsId: readonly bigint[]
}

export interface SplitAndScatterRegionsRequest {
  readonly header: RequestHeader | undefined
  readonly splitKeys: readonly Uint8Array[]
  readonly group: string
  readonly retryLimit: bigint
}

export interface SplitAndScatterRegionsResponse {
  readonly header: ResponseHeader | undefined
  readonly splitFinishedPercentage: bigint
  readonly scatterFinishedPercentage: bigint
  readonly regionsId: readonly bigint[]
}

export interface GetExternalTimestampRequest {
  readonly header: RequestHeader | undefined
}

export interface GetExternalTimestampResponse {
  readonly header: ResponseHeader | undefined
  readonly timestamp: bigint
}

export interface SetExternalTimestampRequest {
  readonly header: RequestHeader | undefined
  readonly timestamp: bigint
}

export interface SetExternalTimestampResponse {
  readonly header: ResponseHeader | undefined
}

export interface ScatterRegionRequest {
  readonly header: RequestHeader | undefined
  readonly regionId: bigint
  readonly group: string
  readonly regionsId: readonly bigint[]
  readonly region: Uint8Array
  readonly leader: Uint8Array
  readonly retryLimit: bigint
  readonly skipStoreLimit: boolean
}

export interface ScatterRegionResponse {
  readonly header: ResponseHeader | undefined
  readonly finishedPercentage: bigint
  readonly failedRegionsId: readonly bigint[]
}

export interface GetOperatorRequest {
  readonly header: RequestHeader | undefined
  readonly regionId: bigint
}

export interface GetOperatorResponse {
  readonly header: ResponseHeader | undefined
  readonly regionId: bigint
  readonly desc: Uint8Array
  readonly status: number
}

export interface GetGCSafePointRequest {
  readonly header: RequestHeader | undefined
}

export interface GetGCSafePointResponse {
  readonly header: ResponseHeader | undefined
  readonly safePoint: bigint
}

export interface UpdateGCSafePointRequest {
  readonly header: RequestHeader | undefined
  readonly safePoint: bigint
}

export interface UpdateGCSafePointResponse {
  readonly header: ResponseHeader | undefined
  readonly newSafePoint: bigint
}

export interface UpdateServiceGCSafePointRequest {
  readonly header: RequestHeader | undefined
  readonly serviceId: Uint8Array
  readonly TTL: bigint
  readonly safePoint: bigint
}

export interface UpdateServiceGCSafePointResponse {
  readonly header: ResponseHeader | undefined
  readonly serviceId: Uint8Array
  readonly TTL: bigint
  readonly minSafePoint: bigint
}

export const EventType = { PUT: 0, DELETE: 1 } as const

export interface GlobalConfigItem {
  readonly name: string
  readonly value: string
  readonly error: Error | undefined
  readonly kind: number
  readonly payload: Uint8Array
}

export interface StoreGlobalConfigRequest {
  readonly changes: readonly GlobalConfigItem[]
  readonly configPath: string
}

export interface StoreGlobalConfigResponse {
  readonly error: Error | undefined
}

export interface LoadGlobalConfigRequest {
  readonly names: readonly string[]
  readonly configPath: string
}

export interface LoadGlobalConfigResponse {
  readonly items: readonly GlobalConfigItem[]
  readonly revision: bigint
}

export interface WatchGlobalConfigRequest {
  readonly configPath: string
  readonly revision: bigint
}

export interface WatchGlobalConfigResponse {
  readonly changes: readonly GlobalConfigItem[]
  readonly revision: bigint
  readonly header: ResponseHeader | undefined
}

export interface KeyspaceScope {
  readonly keyspaceId: number
  readonly keyspaceIdentity: Uint8Array
}

export interface GCBarrierInfo {
  readonly barrierId: string
  readonly barrierTs: bigint
  readonly ttlSeconds: bigint
}

export interface GCBarriers {
  readonly barriers: readonly GCBarrierInfo[]
}

export interface GCState {
  readonly keyspaceScope: KeyspaceScope | undefined
  readonly isKeyspaceLevelGc: boolean
  readonly txnSafePoint: bigint
  readonly gcSafePoint: bigint
  readonly gcBarriers: readonly GCBarrierInfo[]
}

export interface AdvanceSafePointRequest {
  readonly header: RequestHeader | undefined
  readonly keyspaceScope: KeyspaceScope | undefined
  readonly target: bigint
}

export interface AdvanceSafePointResponse {
  readonly header: ResponseHeader | undefined
  readonly oldSafePoint: bigint
  readonly newSafePoint: bigint
  readonly blockerDescription: string
}

export interface SetGCBarrierRequest {
  readonly header: RequestHeader | undefined
  readonly keyspaceScope: KeyspaceScope | undefined
  readonly barrierId: string
  readonly barrierTs: bigint
  readonly ttlSeconds: bigint
}

export interface DeleteGCBarrierRequest {
  readonly header: RequestHeader | undefined
  readonly keyspaceScope: KeyspaceScope | undefined
  readonly barrierId: string
}

export interface SetGlobalGCBarrierRequest {
  readonly header: RequestHeader | undefined
  readonly barrierId: string
  readonly barrierTs: bigint
  readonly ttlSeconds: bigint
}

export interface DeleteGlobalGCBarrierRequest {
  readonly header: RequestHeader | undefined
  readonly barrierId: string
}

export interface GCBarrierResponse {
  readonly header: ResponseHeader | undefined
  readonly barrierInfo: GCBarrierInfo | undefined
}

export interface GetGCStateRequest {
  readonly header: RequestHeader | undefined
  readonly keyspaceScope: KeyspaceScope | undefined
  readonly excludeGcBarriers: boolean
  readonly includeGlobalGcBarriers: boolean
}

export interface GetGCStateResponse {
  readonly header: ResponseHeader | undefined
  readonly gcState: GCState | undefined
  readonly globalGcBarriers: GCBarriers | undefined
}

export interface GetAllKeyspacesGCStatesRequest {
  readonly header: RequestHeader | undefined
  readonly excludeGcBarriers: boolean
  readonly excludeGlobalGcBarriers: boolean
}

export interface GetAllKeyspacesGCStatesResponse {
  readonly header: ResponseHeader | undefined
  readonly gcStates: readonly GCState[]
  readonly globalGcBarriers: readonly GCBarrierInfo[]
}
