// Written by scripts/generate-protos.mjs.
import type * as errorpb from './errorpb.js'
import type * as kvrpcpb from './kvrpcpb.js'
import type * as metapb from './metapb.js'

export interface KeyRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

export interface Request {
  readonly context: kvrpcpb.Context | undefined
  readonly tp: bigint
  readonly data: Uint8Array
  readonly ranges: readonly KeyRange[]
  readonly isCacheEnabled: boolean
  readonly cacheIfMatchVersion: bigint
  readonly startTs: bigint
  readonly schemaVer: bigint
  readonly isTraceEnabled: boolean
  readonly pagingSize: bigint
  readonly tasks: readonly StoreBatchTask[]
  readonly connectionId: bigint
  readonly connectionAlias: string
}

export interface Response {
  readonly data: Uint8Array
  readonly regionError: errorpb.Error | undefined
  readonly locked: kvrpcpb.LockInfo | undefined
  readonly otherError: string
  readonly range: KeyRange | undefined
  readonly execDetails: kvrpcpb.ExecDetails | undefined
  readonly isCacheHit: boolean
  readonly cacheLastVersion: bigint
  readonly canBeCached: boolean
  readonly execDetailsV2: kvrpcpb.ExecDetailsV2 | undefined
  readonly latestBucketsVersion: bigint
  readonly batchResponses: readonly StoreBatchTaskResponse[]
}

export interface StoreBatchTask {
  readonly regionId: bigint
  readonly regionEpoch: metapb.RegionEpoch | undefined
  readonly peer: metapb.Peer | undefined
  readonly ranges: readonly KeyRange[]
  readonly taskId: bigint
}

export interface StoreBatchTaskResponse {
  readonly data: Uint8Array
  readonly regionError: errorpb.Error | undefined
  readonly locked: kvrpcpb.LockInfo | undefined
  readonly otherError: string
  readonly taskId: bigint
  readonly execDetailsV2: kvrpcpb.ExecDetailsV2 | undefined
}
