// Written by scripts/generate-protos.mjs.
import type * as encryptionpb from './encryptionpb.js'
import type * as errorpb from './errorpb.js'
import type * as kvrpcpb from './kvrpcpb.js'

export interface BackupService {
  backup: { readonly request: BackupRequest; readonly response: BackupResponse; readonly kind: 'serverStream' }
}

export interface Noop {

}

export interface Local {
  readonly path: string
}

export interface S3 {
  readonly endpoint: string
  readonly region: string
  readonly bucket: string
  readonly prefix: string
  readonly storageClass: string
  readonly sse: string
  readonly acl: string
  readonly accessKey: string
  readonly secretAccessKey: string
  readonly forcePathStyle: boolean
  readonly sseKmsKeyId: string
  readonly roleArn: string
  readonly sessionToken: string
  readonly profile: string
}

export interface UnsupportedBackend {

}

export interface StorageBackend {
  readonly noop: Noop | undefined
  readonly local: Local | undefined
  readonly s3: S3 | undefined
  readonly gcs: UnsupportedBackend | undefined
  readonly hdfs: UnsupportedBackend | undefined
  readonly azureBlobStorage: UnsupportedBackend | undefined
}

export interface CipherInfo {
  readonly cipherType: number
  readonly cipherKey: Uint8Array
}

export const CompressionType = { UNKNOWN: 0, LZ4: 1, SNAPPY: 2, ZSTD: 3 } as const

export interface BackupRequest {
  readonly clusterId: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly startVersion: bigint
  readonly endVersion: bigint
  readonly rateLimit: bigint
  readonly storageBackend: StorageBackend | undefined
  readonly isRawKv: boolean
  readonly cf: string
  readonly compressionType: number
  readonly compressionLevel: number
  readonly cipherInfo: CipherInfo | undefined
  readonly dstApiVersion: number
  readonly subRanges: readonly kvrpcpb.KeyRange[]
  readonly replicaRead: boolean
  readonly mode: number
  readonly context: kvrpcpb.Context | undefined
}

export interface File {
  readonly name: string
  readonly sha256: Uint8Array
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly startVersion: bigint
  readonly endVersion: bigint
  readonly crc64xor: bigint
  readonly totalKvs: bigint
  readonly totalBytes: bigint
  readonly cf: string
  readonly size: bigint
  readonly cipherIv: Uint8Array
}

export interface ClusterIDError {
  readonly current: bigint
  readonly request: bigint
}

export interface Error {
  readonly msg: string
  readonly clusterIdError: ClusterIDError | undefined
  readonly kvError: kvrpcpb.KeyError | undefined
  readonly regionError: errorpb.Error | undefined
}

export interface BackupResponse {
  readonly error: Error | undefined
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly files: readonly File[]
  readonly apiVersion: number
}

export interface MasterKeyConfig {
  readonly encryptionType: number
  readonly masterKeys: readonly encryptionpb.MasterKey[]
}

export interface StreamBackupTaskSecurityConfig {
  readonly plaintextDataKey: CipherInfo | undefined
  readonly masterKeyConfig: MasterKeyConfig | undefined
}

export interface StreamBackupTaskInfo {
  readonly storage: StorageBackend | undefined
  readonly startTs: bigint
  readonly endTs: bigint
  readonly name: string
  readonly tableFilter: readonly string[]
  readonly compressionType: number
  readonly securityConfig: StreamBackupTaskSecurityConfig | undefined
  readonly karstFolder: string
}

export interface StreamBackupError {
  readonly happenAt: bigint
  readonly errorCode: string
  readonly errorMessage: string
  readonly storeId: bigint
}

export interface Migration {
  readonly truncatedTo: bigint
}

export const FileType = { Delete: 0, Put: 1 } as const

export const MetaVersion = { V1: 0, V2: 1 } as const

export interface DataFileInfo {
  readonly sha256: Uint8Array
  readonly path: string
  readonly numberOfEntries: bigint
  readonly minTs: bigint
  readonly maxTs: bigint
  readonly resolvedTs: bigint
  readonly regionId: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly cf: string
  readonly type: number
  readonly isMeta: boolean
  readonly tableId: bigint
  readonly length: bigint
  readonly minBeginTsInDefaultCf: bigint
  readonly rangeOffset: bigint
  readonly rangeLength: bigint
  readonly compressionType: number
  readonly fileEncryptionInfo: encryptionpb.FileEncryptionInfo | undefined
}

export interface DataFileGroup {
  readonly path: string
  readonly dataFilesInfo: readonly DataFileInfo[]
  readonly minTs: bigint
  readonly maxTs: bigint
  readonly minResolvedTs: bigint
  readonly length: bigint
}

export interface Destruction {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly ts: bigint
}

export interface InexactSpan {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
  readonly fromTs: bigint
  readonly untilTs: bigint
}

export interface Metadata {
  readonly files: readonly DataFileInfo[]
  readonly storeId: bigint
  readonly resolvedTs: bigint
  readonly maxTs: bigint
  readonly minTs: bigint
  readonly fileGroups: readonly DataFileGroup[]
  readonly metaVersion: number
  readonly destructions: readonly Destruction[]
  readonly salt: Uint8Array
  readonly inexactSpans: readonly InexactSpan[]
}
