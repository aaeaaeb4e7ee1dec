// Written by scripts/generate-protos.mjs.

export interface KVService {
  Range: { readonly request: RangeRequest; readonly response: RangeResponse; readonly kind: 'unary' }
  Put: { readonly request: PutRequest; readonly response: PutResponse; readonly kind: 'unary' }
  DeleteRange: { readonly request: DeleteRangeRequest; readonly response: DeleteRangeResponse; readonly kind: 'unary' }
  Txn: { readonly request: TxnRequest; readonly response: TxnResponse; readonly kind: 'unary' }
  Compact: { readonly request: CompactionRequest; readonly response: CompactionResponse; readonly kind: 'unary' }
}

export interface WatchService {
  Watch: { readonly request: WatchRequest; readonly response: WatchResponse; readonly kind: 'bidiStream' }
}

export interface LeaseService {
  LeaseGrant: { readonly request: LeaseGrantRequest; readonly response: LeaseResponse; readonly kind: 'unary' }
  LeaseRevoke: { readonly request: LeaseRequest; readonly response: LeaseRevokeResponse; readonly kind: 'unary' }
  LeaseKeepAlive: { readonly request: LeaseRequest; readonly response: LeaseResponse; readonly kind: 'bidiStream' }
  LeaseTimeToLive: { readonly request: LeaseTimeToLiveRequest; readonly response: LeaseTimeToLiveResponse; readonly kind: 'unary' }
  LeaseLeases: { readonly request: EmptyRequest; readonly response: LeaseLeasesResponse; readonly kind: 'unary' }
}

export interface ClusterService {
  MemberList: { readonly request: MemberListRequest; readonly response: MemberListResponse; readonly kind: 'unary' }
}

export interface MaintenanceService {
  Status: { readonly request: EmptyRequest; readonly response: StatusResponse; readonly kind: 'unary' }
}

export interface EmptyRequest {

}

export interface ResponseHeader {
  readonly clusterId: bigint
  readonly memberId: bigint
  readonly revision: bigint
  readonly raftTerm: bigint
}

export interface KeyValue {
  readonly key: Uint8Array
  readonly createRevision: bigint
  readonly modRevision: bigint
  readonly version: bigint
  readonly value: Uint8Array
  readonly lease: bigint
}

export const EventType = { PUT: 0, DELETE: 1 } as const

export interface Event {
  readonly type: number
  readonly kv: KeyValue | undefined
  readonly prevKv: KeyValue | undefined
}

export interface RangeRequest {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly limit: bigint
  readonly revision: bigint
  readonly sortOrder: number
  readonly sortTarget: number
  readonly serializable: boolean
  readonly keysOnly: boolean
  readonly countOnly: boolean
  readonly minModRevision: bigint
  readonly maxModRevision: bigint
  readonly minCreateRevision: bigint
  readonly maxCreateRevision: bigint
}

export interface RangeResponse {
  readonly header: ResponseHeader | undefined
  readonly kvs: readonly KeyValue[]
  readonly more: boolean
  readonly count: bigint
}

export interface PutRequest {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly lease: bigint
  readonly prevKv: boolean
  readonly ignoreValue: boolean
  readonly ignoreLease: boolean
}

export interface PutResponse {
  readonly header: ResponseHeader | undefined
  readonly prevKv: KeyValue | undefined
}

export interface DeleteRangeRequest {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly prevKv: boolean
}

export interface DeleteRangeResponse {
  readonly header: ResponseHeader | undefined
  readonly deleted: bigint
  readonly prevKvs: readonly KeyValue[]
}

export interface Compare {
  readonly result: number
  readonly target: number
  readonly key: Uint8Array
  readonly version: bigint
  readonly createRevision: bigint
  readonly modRevision: bigint
  readonly value: Uint8Array
  readonly lease: bigint
  readonly rangeEnd: Uint8Array
}

export interface RequestOp {
  readonly requestRange: RangeRequest | undefined
  readonly requestPut: PutRequest | undefined
  readonly requestDeleteRange: DeleteRangeRequest | undefined
  readonly requestTxn: TxnRequest | undefined
}

export interface ResponseOp {
  readonly responseRange: RangeResponse | undefined
  readonly responsePut: PutResponse | undefined
  readonly responseDeleteRange: DeleteRangeResponse | undefined
  readonly responseTxn: TxnResponse | undefined
}

export interface TxnRequest {
  readonly compare: readonly Compare[]
  readonly success: readonly RequestOp[]
  readonly failure: readonly RequestOp[]
}

export interface TxnResponse {
  readonly header: ResponseHeader | undefined
  readonly succeeded: boolean
  readonly responses: readonly ResponseOp[]
}

export interface CompactionRequest {
  readonly revision: bigint
}

export interface CompactionResponse {
  readonly header: ResponseHeader | undefined
}

export interface WatchRequest {
  readonly createRequest: WatchCreateRequest | undefined
  readonly cancelRequest: WatchCancelRequest | undefined
  readonly progressRequest: EmptyRequest | undefined
}

export const FilterType = { NOPUT: 0, NODELETE: 1 } as const

export interface WatchCreateRequest {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly startRevision: bigint
  readonly progressNotify: boolean
  readonly filters: readonly number[]
  readonly prevKv: boolean
  readonly watchId: bigint
  readonly fragment: boolean
}

export interface WatchCancelRequest {
  readonly watchId: bigint
}

export interface WatchResponse {
  readonly header: ResponseHeader | undefined
  readonly watchId: bigint
  readonly created: boolean
  readonly canceled: boolean
  readonly compactRevision: bigint
  readonly cancelReason: string
  readonly fragment: boolean
  readonly events: readonly Event[]
}

export interface LeaseGrantRequest {
  readonly TTL: bigint
  readonly ID: bigint
}

export interface LeaseRequest {
  readonly ID: bigint
}

export interface LeaseResponse {
  readonly header: ResponseHeader | undefined
  readonly ID: bigint
  readonly TTL: bigint
}

export interface LeaseRevokeResponse {
  readonly header: ResponseHeader | undefined
}

export interface LeaseTimeToLiveRequest {
  readonly ID: bigint
  readonly keys: boolean
}

export interface LeaseTimeToLiveResponse {
  readonly header: ResponseHeader | undefined
  readonly ID: bigint
  readonly TTL: bigint
  readonly grantedTTL: bigint
  readonly keys: readonly Uint8Array[]
}

export interface LeaseStatus {
  readonly ID: bigint
}

export interface LeaseLeasesResponse {
  readonly header: ResponseHeader | undefined
  readonly leases: readonly LeaseStatus[]
}

export interface Member {
  readonly ID: bigint
  readonly name: string
  readonly peerURLs: readonly string[]
  readonly clientURLs: readonly string[]
}

export interface MemberListRequest {
  readonly linearizable: boolean
}

export interface MemberListResponse {
  readonly header: ResponseHeader | undefined
  readonly members: readonly Member[]
}

export interface StatusResponse {
  readonly header: ResponseHeader | undefined
  readonly version: string
  readonly dbSize: bigint
  readonly leader: bigint
  readonly raftIndex: bigint
  readonly raftTerm: bigint
  readonly raftAppliedIndex: bigint
  readonly errors: readonly string[]
  readonly dbSizeInUse: bigint
}
