/** Requests and results of the etcd store. Field names and enum values are those of etcd's v3 API, so the gateway passes them through. */

/** PD encodes the whole store at once to save or send it, which is what bounds its size. Sizes are in bytes. */
export const etcdLimits = {
  /** Current keys and values, with `versionOverheadBytes` for each key. */
  liveBytesMax: 64 << 20,
  liveKeysMax: 1 << 18,
  /** The size limit of superseded versions and events. The oldest revisions are compacted to stay below it. */
  historyBytesMax: 3 << 20,
  versionOverheadBytes: 64,
  /** The size limit of all keys and values of one request; etcd's default. */
  requestBytesMax: 1536 << 10,
  /** The most comparisons in a transaction, and the most operations in one branch; etcd's default. */
  txnListMax: 128,
  /** The most comparisons and operations in a transaction, nested ones included. */
  txnOpsMax: 1_024,
  txnDepthMax: 16,
  /** The most keys that the ranges of one transaction may span together. */
  txnKeysMax: 1 << 19,
  leasesMax: 10_000,
  leaseTtlSecondsMin: 2,
  leaseTtlSecondsMax: 9_000_000_000,
} as const

/** `version` 0 marks a deletion. */
export interface KeyValue {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly createRevision: bigint
  readonly modRevision: bigint
  readonly version: bigint
  readonly lease: bigint
}

/** An empty `rangeEnd` means the single key, and one zero byte means all keys from `key` on. */
export interface KeyRange {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
}

export const SortOrder = { none: 0, ascend: 1, descend: 2 } as const
export const SortTarget = { key: 0, version: 1, create: 2, mod: 3, value: 4 } as const
export const CompareResult = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const
export const CompareTarget = { version: 0, create: 1, mod: 2, value: 3, lease: 4 } as const

export interface RangeRequest extends KeyRange {
  readonly limit: bigint
  readonly revision: bigint
  readonly sortOrder: number
  readonly sortTarget: number
  readonly keysOnly: boolean
  readonly countOnly: boolean
  readonly minModRevision: bigint
  readonly maxModRevision: bigint
  readonly minCreateRevision: bigint
  readonly maxCreateRevision: bigint
}

export interface PutRequest {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly lease: bigint
  readonly prevKv: boolean
  readonly ignoreValue: boolean
  readonly ignoreLease: boolean
}

export interface DeleteRequest extends KeyRange {
  readonly prevKv: boolean
}

export interface Compare extends KeyRange {
  readonly result: number
  readonly target: number
  readonly version: bigint
  readonly createRevision: bigint
  readonly modRevision: bigint
  readonly value: Uint8Array
  readonly lease: bigint
}

/** One operation of an etcd transaction. Exactly one field is set. */
export interface RequestOp {
  readonly requestRange?: RangeRequest | undefined
  readonly requestPut?: PutRequest | undefined
  readonly requestDeleteRange?: DeleteRequest | undefined
  readonly requestTxn?: TxnRequest | undefined
}

export interface TxnRequest {
  readonly compare: readonly Compare[]
  readonly success: readonly RequestOp[]
  readonly failure: readonly RequestOp[]
}

interface Headed {
  readonly header: { readonly revision: bigint }
}
export interface RangeResponse extends Headed {
  readonly kvs: readonly KeyValue[]
  readonly more: boolean
  readonly count: bigint
}
export interface PutResponse extends Headed {
  readonly prevKv: KeyValue | undefined
}
export interface DeleteResponse extends Headed {
  readonly deleted: bigint
  readonly prevKvs: readonly KeyValue[]
}
export interface TxnResponse extends Headed {
  readonly succeeded: boolean
  readonly responses: readonly ResponseOp[]
}

export interface ResponseOp {
  readonly responseRange?: RangeResponse
  readonly responsePut?: PutResponse
  readonly responseDeleteRange?: DeleteResponse
  readonly responseTxn?: TxnResponse
}

/** A key that is imported from the stores. */
export interface ImportedKey {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly revision: bigint
}

export type EtcdCommand =
  | { readonly kind: 'txn'; readonly txn: TxnRequest }
  | { readonly kind: 'compact'; readonly revision: bigint }
  | { readonly kind: 'grant'; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: 'renew'; readonly id: bigint }
  | { readonly kind: 'revoke'; readonly id: bigint }
  /** Revokes the lease unless it was renewed after the leader saw it at `stamp`. */
  | { readonly kind: 'expire'; readonly id: bigint; readonly stamp: number }
  /** Adds keys, even above the quota, and moves the store to `revision`. Ignored once a command with `isLast` is applied. */
  | {
      readonly kind: 'import'
      readonly keys: readonly ImportedKey[]
      readonly revision: bigint
      readonly isLast: boolean
    }
  /** Changes nothing. A member that has applied its own barrier has applied every write that was acknowledged before. */
  | { readonly kind: 'barrier' }

export interface EtcdOutcome {
  readonly revision: bigint
  readonly txn?: TxnResponse
  readonly ttlSeconds?: number
}

export interface EtcdFailure {
  /** The name of a gRPC status. */
  readonly status:
    | 'INVALID_ARGUMENT'
    | 'OUT_OF_RANGE'
    | 'NOT_FOUND'
    | 'FAILED_PRECONDITION'
    | 'RESOURCE_EXHAUSTED'
    | 'UNAVAILABLE'
  readonly message: string
}

const failure = (status: EtcdFailure['status'], text: string): EtcdFailure => ({
  status,
  message: `etcdserver: ${text}`,
})

/** etcd's clients recognize an error by its exact text. */
export const etcdFailures = {
  emptyKey: failure('INVALID_ARGUMENT', 'key is not provided'),
  keyNotFound: failure('INVALID_ARGUMENT', 'key not found'),
  valueProvided: failure('INVALID_ARGUMENT', 'value is provided'),
  leaseProvided: failure('INVALID_ARGUMENT', 'lease is provided'),
  tooManyOps: failure('INVALID_ARGUMENT', 'too many operations in txn request'),
  duplicateKey: failure('INVALID_ARGUMENT', 'duplicate key given in txn request'),
  invalidSort: failure('INVALID_ARGUMENT', 'invalid sort option'),
  tooLarge: failure('INVALID_ARGUMENT', 'request is too large'),
  compacted: failure('OUT_OF_RANGE', 'mvcc: required revision has been compacted'),
  futureRevision: failure('OUT_OF_RANGE', 'mvcc: required revision is a future revision'),
  noSpace: failure('RESOURCE_EXHAUSTED', 'mvcc: database space exceeded'),
  tooManyRequests: failure('RESOURCE_EXHAUSTED', 'too many requests'),
  leaseNotFound: failure('NOT_FOUND', 'requested lease not found'),
  leaseExists: failure('FAILED_PRECONDITION', 'lease already exists'),
  leaseTtlTooLarge: failure('OUT_OF_RANGE', 'too large lease TTL'),
  noLeader: failure('UNAVAILABLE', 'no leader'),
  timeout: failure('UNAVAILABLE', 'request timed out'),
  stopped: failure('UNAVAILABLE', 'server stopped'),
} as const
