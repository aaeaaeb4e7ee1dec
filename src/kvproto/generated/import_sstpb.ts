// Written by scripts/generate-protos.mjs.
import type * as backup from './backup.js'
import type * as encryptionpb from './encryptionpb.js'
import type * as errorpb from './errorpb.js'
import type * as kvrpcpb from './kvrpcpb.js'
import type * as metapb from './metapb.js'

export interface ImportSSTService {
  Write: { readonly request: EncodedWriteRequest; readonly response: WriteResponse; readonly kind: 'clientStream' }
  RawWrite: { readonly request: RawWriteRequest; readonly response: WriteResponse; readonly kind: 'clientStream' }
  Download: { readonly request: DownloadRequest; readonly response: DownloadResponse; readonly kind: 'unary' }
  SetDownloadSpeedLimit: { readonly request: SetDownloadSpeedLimitRequest; readonly response: Empty; readonly kind: 'unary' }
  Ingest: { readonly request: IngestRequest; readonly response: IngestResponse; readonly kind: 'unary' }
  MultiIngest: { readonly request: MultiIngestRequest; readonly response: IngestResponse; readonly kind: 'unary' }
  DuplicateDetect: { readonly request: DuplicateDetectRequest; readonly response: DuplicateDetectResponse; readonly kind: 'serverStream' }
  Apply: { readonly request: ApplyRequest; readonly response: ApplyResponse; readonly kind: 'unary' }
  ClearFiles: { readonly request: Empty; readonly response: Empty; readonly kind: 'unary' }
  SwitchMode: { readonly request: Empty; readonly response: Empty; readonly kind: 'unary' }
  GetMode: { readonly request: Empty; readonly response: Empty; readonly kind: 'unary' }
  Compact: { readonly request: Empty; readonly response: Empty; readonly kind: 'unary' }
}

export interface Empty {

}

export interface Error {
  readonly message: string
  readonly storeError: errorpb.Error | undefined
}

export interface Range {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

export interface SSTMeta {
  readonly uuid: Uint8Array
  readonly range: Range | undefined
  readonly length: bigint
  readonly cfName: string
  readonly regionId: bigint
  readonly regionEpoch: metapb.RegionEpoch | undefined
  readonly endKeyExclusive: boolean
  readonly totalKvs: bigint
  readonly totalBytes: bigint
  readonly apiVersion: number
  readonly cipherIv: Uint8Array
}

export interface Pair {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly op: number
}

export interface WriteBatch {
  readonly commitTs: bigint
  readonly pairs: readonly Pair[]
}

export interface WriteRequest {
  readonly meta: SSTMeta | undefined
  readonly batch: WriteBatch | undefined
}

export interface EncodedWriteRequest {
  readonly meta: SSTMeta | undefined
  readonly batch: Uint8Array
}

export interface WriteResponse {
  readonly error: Error | undefined
  readonly metas: readonly SSTMeta[]
}

export interface RawWriteBatch {
  readonly ttl: bigint
  readonly pairs: readonly Pair[]
}

export interface RawWriteRequest {
  readonly meta: SSTMeta | undefined
  readonly batch: RawWriteBatch | undefined
}

export interface RewriteRule {
  readonly oldKeyPrefix: Uint8Array
  readonly newKeyPrefix: Uint8Array
  readonly newTimestamp: bigint
  readonly ignoreAfterTimestamp: bigint
  readonly ignoreBeforeTimestamp: bigint
}

export interface DownloadRequest {
  readonly ssts: readonly Empty[]
  readonly resolvedTs: bigint
  readonly sst: SSTMeta | undefined
  readonly name: string
  readonly rewriteRule: RewriteRule | undefined
  readonly storageBackend: backup.StorageBackend | undefined
  readonly isRawKv: boolean
  readonly cipherInfo: backup.CipherInfo | undefined
  readonly requestType: number
  readonly context: kvrpcpb.Context | undefined
}

export interface DownloadResponse {
  readonly range: Range | undefined
  readonly isEmpty: boolean
  readonly error: Error | undefined
  readonly length: bigint
}

export interface SetDownloadSpeedLimitRequest {
  readonly speedLimit: bigint
}

export interface KVMeta {
  readonly name: string
  readonly length: bigint
  readonly cf: string
  readonly isDelete: boolean
  readonly restoreTs: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly sha256: Uint8Array
  readonly startTs: bigint
  readonly rangeOffset: bigint
  readonly rangeLength: bigint
  readonly compressionType: number
  readonly fileEncryptionInfo: encryptionpb.FileEncryptionInfo | undefined
}

export interface ApplyRequest {
  readonly meta: KVMeta | undefined
  readonly rewriteRule: RewriteRule | undefined
  readonly storageBackend: backup.StorageBackend | undefined
  readonly context: kvrpcpb.Context | undefined
  readonly cipherInfo: backup.CipherInfo | undefined
  readonly metas: readonly KVMeta[]
  readonly rewriteRules: readonly RewriteRule[]
  readonly masterKeys: readonly encryptionpb.MasterKey[]
}

export interface ApplyResponse {
  readonly error: Error | undefined
}

export interface IngestRequest {
  readonly context: kvrpcpb.Context | undefined
  readonly sst: SSTMeta | undefined
}

export interface MultiIngestRequest {
  readonly context: kvrpcpb.Context | undefined
  readonly ssts: readonly SSTMeta[]
}

export interface IngestResponse {
  readonly error: errorpb.Error | undefined
}

export interface DuplicateDetectRequest {
  readonly context: kvrpcpb.Context | undefined
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly keyOnly: boolean
  readonly minCommitTs: bigint
}

export interface KvPair {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly commitTs: bigint
}

export interface DuplicateDetectResponse {
  readonly regionError: errorpb.Error | undefined
  readonly keyError: Error | undefined
  readonly pairs: readonly KvPair[]
}
