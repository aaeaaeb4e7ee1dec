// Written by scripts/generate-protos.mjs.
import type * as errorpb from './errorpb.js'
import type * as metapb from './metapb.js'

export interface ChangeDataService {
  EventFeed: { readonly request: ChangeDataRequest; readonly response: ChangeDataEvent; readonly kind: 'bidiStream' }
  EventFeedV2: { readonly request: ChangeDataRequest; readonly response: ChangeDataEvent; readonly kind: 'bidiStream' }
}

export interface Header {
  readonly clusterId: bigint
  readonly ticdcVersion: string
}

export const KvAPI = { TiDB: 0, RawKV: 1, TxnKV: 2 } as const

export interface Register {

}

export interface Deregister {

}

export interface NotifyTxnStatus {

}

export interface ChangeDataRequest {
  readonly request: 'register' | 'notifyTxnStatus' | 'deregister' | undefined
  readonly header: Header | undefined
  readonly regionId: bigint
  readonly regionEpoch: metapb.RegionEpoch | undefined
  readonly checkpointTs: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly requestId: bigint
  readonly register: Register | undefined
  readonly notifyTxnStatus: NotifyTxnStatus | undefined
  readonly deregister: Deregister | undefined
  readonly kvApi: number
  readonly filterLoop: boolean
}

export interface ChangeDataEvent {
  readonly events: readonly Event[]
  readonly resolvedTs: ResolvedTs | undefined
}

export interface ResolvedTs {
  readonly regions: readonly bigint[]
  readonly ts: bigint
  readonly requestId: bigint
}

export interface Event {
  readonly event: 'entries' | 'error' | 'resolvedTs' | undefined
  readonly regionId: bigint
  readonly requestId: bigint
  readonly entries: Entries | undefined
  readonly error: Error | undefined
  readonly resolvedTs: bigint
}

export interface Entries {
  readonly entries: readonly Row[]
}

export const LogType = { UNKNOWN_TYPE: 0, COMMITTED: 4, INITIALIZED: 5 } as const

export const OpType = { UNKNOWN_OP: 0, PUT: 1, DELETE: 2 } as const

export interface Row {
  readonly startTs: bigint
  readonly commitTs: bigint
  readonly type: number
  readonly opType: number
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly oldValue: Uint8Array
  readonly txnSource: bigint
}

export interface Error {
  readonly notLeader: errorpb.NotLeader | undefined
  readonly regionNotFound: errorpb.RegionNotFound | undefined
  readonly epochNotMatch: errorpb.EpochNotMatch | undefined
  readonly duplicateRequest: DuplicateRequest | undefined
  readonly compatibility: Compatibility | undefined
  readonly clusterIdMismatch: ClusterIDMismatch | undefined
  readonly serverIsBusy: errorpb.ServerIsBusy | undefined
}

export interface DuplicateRequest {
  readonly regionId: bigint
}

export interface Compatibility {
  readonly requiredVersion: string
}

export interface ClusterIDMismatch {
  readonly current: bigint
  readonly request: bigint
}
