// Written by scripts/generate-protos.mjs.
import type * as etcdserverpb from './etcdserverpb.js'

export interface MetaStorageService {
  Watch: { readonly request: WatchRequest; readonly response: WatchResponse; readonly kind: 'serverStream' }
  Get: { readonly request: GetRequest; readonly response: GetResponse; readonly kind: 'unary' }
  Put: { readonly request: PutRequest; readonly response: PutResponse; readonly kind: 'unary' }
  Delete: { readonly request: DeleteRequest; readonly response: DeleteResponse; readonly kind: 'unary' }
}

export const ErrorType = { OK: 0, UNKNOWN: 1, DATA_COMPACTED: 2 } as const

export interface Error {
  readonly type: number
  readonly message: string
}

export interface RequestHeader {
  readonly clusterId: bigint
}

export interface ResponseHeader {
  readonly clusterId: bigint
  readonly error: Error | undefined
  readonly revision: bigint
}

export interface WatchRequest {
  readonly header: RequestHeader | undefined
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly startRevision: bigint
  readonly prevKv: boolean
}

export interface WatchResponse {
  readonly header: ResponseHeader | undefined
  readonly compactRevision: bigint
  readonly events: readonly etcdserverpb.Event[]
}

export interface GetRequest {
  readonly header: RequestHeader | undefined
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly limit: bigint
  readonly revision: bigint
}

export interface GetResponse {
  readonly header: ResponseHeader | undefined
  readonly kvs: readonly etcdserverpb.KeyValue[]
  readonly more: boolean
  readonly count: bigint
}

export interface PutRequest {
  readonly header: RequestHeader | undefined
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly lease: bigint
  readonly prevKv: boolean
}

export interface PutResponse {
  readonly header: ResponseHeader | undefined
  readonly prevKv: etcdserverpb.KeyValue | undefined
}

export interface DeleteRequest {
  readonly header: RequestHeader | undefined
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
  readonly prevKv: boolean
}

export interface DeleteResponse {
  readonly header: ResponseHeader | undefined
  readonly deleted: bigint
  readonly prevKvs: readonly etcdserverpb.KeyValue[]
}
