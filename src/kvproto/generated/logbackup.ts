// Written by scripts/generate-protos.mjs.
import type * as errorpb from './errorpb.js'

export interface LogBackupService {
  GetLastFlushTSOfRegion: { readonly request: GetLastFlushTSOfRegionRequest; readonly response: GetLastFlushTSOfRegionResponse; readonly kind: 'unary' }
  SubscribeFlushEvent: { readonly request: SubscribeFlushEventRequest; readonly response: SubscribeFlushEventResponse; readonly kind: 'serverStream' }
  FlushNow: { readonly request: FlushNowRequest; readonly response: FlushNowResponse; readonly kind: 'unary' }
}

export interface RegionIdentity {
  readonly id: bigint
  readonly epochVersion: bigint
}

export interface RegionCheckpoint {
  readonly err: errorpb.Error | undefined
  readonly region: RegionIdentity | undefined
  readonly checkpoint: bigint
}

export interface GetLastFlushTSOfRegionRequest {
  readonly regions: readonly RegionIdentity[]
}

export interface GetLastFlushTSOfRegionResponse {
  readonly checkpoints: readonly RegionCheckpoint[]
}

export interface SubscribeFlushEventRequest {
  readonly clientId: string
}

export interface FlushEvent {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly checkpoint: bigint
}

export interface SubscribeFlushEventResponse {
  readonly events: readonly FlushEvent[]
}

export interface FlushNowRequest {

}

export interface FlushResult {
  readonly taskName: string
  readonly success: boolean
  readonly errorMessage: string
}

export interface FlushNowResponse {
  readonly results: readonly FlushResult[]
}
