// Written by scripts/generate-protos.mjs.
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
