// Written by scripts/generate-protos.mjs.
import type * as pdpb from './pdpb.js'

export interface KeyspaceService {
  LoadKeyspace: { readonly request: LoadKeyspaceRequest; readonly response: LoadKeyspaceResponse; readonly kind: 'unary' }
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
