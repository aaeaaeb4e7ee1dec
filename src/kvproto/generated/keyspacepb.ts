// Written by scripts/generate-protos.mjs.
import type * as pdpb from './pdpb.js'

export interface KeyspaceService {
  LoadKeyspace: { readonly request: LoadKeyspaceRequest; readonly response: LoadKeyspaceResponse; readonly kind: 'unary' }
  WatchKeyspaces: { readonly request: WatchKeyspacesRequest; readonly response: WatchKeyspacesResponse; readonly kind: 'serverStream' }
  UpdateKeyspaceState: { readonly request: UpdateKeyspaceStateRequest; readonly response: UpdateKeyspaceStateResponse; readonly kind: 'unary' }
  GetAllKeyspaces: { readonly request: GetAllKeyspacesRequest; readonly response: GetAllKeyspacesResponse; readonly kind: 'unary' }
}

export const KeyspaceState = { ENABLED: 0, DISABLED: 1, ARCHIVED: 2, TOMBSTONE: 3 } as const

export interface KeyspaceMeta {
  readonly _id: 'id' | undefined
  readonly id: number
  readonly name: string
  readonly state: number
  readonly createdAt: bigint
  readonly stateChangedAt: bigint
  readonly config: readonly KeyspaceSetting[]
}

export interface KeyspaceSetting {
  readonly key: string
  readonly value: string
}

export interface LoadKeyspaceRequest {
  readonly header: pdpb.RequestHeader | undefined
  readonly name: string
  readonly namespace: Uint8Array
}

export interface LoadKeyspaceResponse {
  readonly header: pdpb.ResponseHeader | undefined
  readonly keyspace: KeyspaceMeta | undefined
}

export interface WatchKeyspacesRequest {
  readonly header: pdpb.RequestHeader | undefined
}

export interface WatchKeyspacesResponse {
  readonly header: pdpb.ResponseHeader | undefined
  readonly keyspaces: readonly KeyspaceMeta[]
}

export interface UpdateKeyspaceStateRequest {
  readonly header: pdpb.RequestHeader | undefined
  readonly id: number
  readonly state: number
}

export interface UpdateKeyspaceStateResponse {
  readonly header: pdpb.ResponseHeader | undefined
  readonly keyspace: KeyspaceMeta | undefined
}

export interface GetAllKeyspacesRequest {
  readonly header: pdpb.RequestHeader | undefined
  readonly startId: number
  readonly limit: number
  readonly namespace: Uint8Array
  readonly startKeyspaceIdentity: Uint8Array
}

export interface GetAllKeyspacesResponse {
  readonly header: pdpb.ResponseHeader | undefined
  readonly keyspaces: readonly KeyspaceMeta[]
}
