import type { PeerRef, Region } from './cluster/region.js'
import type { PeerId, RegionId, StoreId, Ts } from './ids.js'

/**
 * Why a store did not serve a request for a region. Names and fields are TiKV's (kvproto errorpb), so the gRPC gateway translates them
 * one to one. After any of them a write was definitely not applied. A client may retry all but RaftEntryTooLarge.
 */
export type RegionError =
  | { readonly kind: 'NotLeader'; readonly regionId: RegionId; readonly leader: PeerRef | undefined }
  | { readonly kind: 'RegionNotFound'; readonly regionId: RegionId }
  | {
      readonly kind: 'KeyNotInRegion'
      readonly regionId: RegionId
      readonly key: Uint8Array
      readonly startKey: Uint8Array
      readonly endKey: Uint8Array
    }
  | { readonly kind: 'EpochNotMatch'; readonly currentRegions: readonly Region[] }
  | {
      readonly kind: 'ServerIsBusy'
      readonly reason: string
      readonly backoffMs: number
      /** Set only if the server is overloaded: how long requests like this one are waiting there. */
      readonly estimatedWaitMs?: number
      readonly code?: BusyCode
    }
  | { readonly kind: 'StaleCommand' }
  | { readonly kind: 'StoreNotMatch'; readonly requestStoreId: StoreId; readonly actualStoreId: StoreId }
  | {
      readonly kind: 'RaftEntryTooLarge'
      readonly regionId: RegionId
      readonly entryBytes: number
      readonly limitBytes: number
    }
  | { readonly kind: 'ReadIndexNotReady'; readonly regionId: RegionId; readonly reason: string }
  | { readonly kind: 'RegionNotInitialized'; readonly regionId: RegionId }
  | { readonly kind: 'MismatchPeerId'; readonly requestPeerId: number; readonly storePeerId: number }
  | { readonly kind: 'DiskFull'; readonly storeIds: readonly StoreId[]; readonly reason: string }
  /** A stale read's timestamp is above the replica's safe timestamp. */
  | { readonly kind: 'DataIsNotReady'; readonly regionId: RegionId; readonly peerId: PeerId; readonly safeTs: Ts }
  // karst does not raise all of these. Each has a wire number and a gRPC translation.
  | { readonly kind: 'MaxTimestampNotSynced' }
  | {
      readonly kind: 'ProposalInMergingMode' | 'RecoveryInProgress' | 'FlashbackNotPrepared' | 'IsWitness'
      readonly regionId: RegionId
    }
  | { readonly kind: 'FlashbackInProgress'; readonly regionId: RegionId; readonly flashbackStartTs: Ts }
  | { readonly kind: 'BucketVersionNotMatch'; readonly version: number; readonly keys: readonly Uint8Array[] }
  /** A region error from a newer version. It is retryable, and a write was not applied. */
  | { readonly kind: 'OtherRegionError'; readonly reason: string }

/** The write may have been applied, or may still be. It is not retried automatically. */
export interface UndeterminedError {
  readonly kind: 'Undetermined'
  readonly reason: string
}

/** The invalid arguments that a program can react to. */
export type RefusalCode =
  /** The store lacks a file that it was to ingest. */
  | 'FileNotStaged'
  /** A version to ingest lies under a Delete record that GC may have collected. */
  | 'UnderCollectedDelete'
  /** A watch cannot deliver ingested versions. */
  | 'MissedIngest'
  /** A log can be replayed only while GC is paused. */
  | 'GcNotPaused'
  /** The store that sent a heartbeat has been removed. */
  | 'StoreTombstone'
  /** The store that registers has since run from another copy of its folder. */
  | 'OutdatedCopy'
  /** The command that sent a restore's write no longer has the restore. */
  | 'RestoreLost'
  /** The keyspace's number is not that of its name any more. */
  | 'KeyspaceReplaced'

/** The causes of ServerIsBusy that a program can react to. */
export type BusyCode =
  /** The caller requests too many timestamps. */
  | 'Throttled'
  /** The recipient of a delegated Raft snapshot is busy, and not the delegate. */
  | 'RecipientBusy'
  /** An ingest waits for compaction or for the log backup. That ends by itself, but can outlast a request's time limit. */
  | 'IngestHeld'

export const isHeldIngest = (error: ServerError): boolean =>
  error.kind === 'ServerIsBusy' && error.code === 'IngestHeld'
/** How long a restore or an import repeats an ingest that is held. That time does not count against its time limit. */
export const heldIngestMsMax = 600_000

/** Why a connection failed, if the cause is one that an operator must fix. */
export type DialRefusal =
  /** The TLS handshake failed, a certificate is not valid, or only one side uses TLS. */
  | 'Tls'
  /** The server has refused the client's certificate: it is missing, has expired, was withdrawn, or is from another CA. */
  | 'CertificateRefused'
  /** The server does not admit the name in the client's certificate. */
  | 'NameRefused'
  /** The two sides have different cluster secrets. */
  | 'WrongSecret'
  /** The server runs a release that is too old to be used with this one. */
  | 'TooOld'

export const refusesCertificate = (refusal: DialRefusal | undefined): boolean =>
  refusal === 'CertificateRefused' || refusal === 'NameRefused'

/** The request itself is invalid, and a retry will not help. `limit` names the limit that was exceeded. */
export type RequestError =
  | { readonly kind: 'LimitExceeded'; readonly limit: string; readonly actual: number; readonly max: number }
  | { readonly kind: 'InvalidArgument'; readonly reason: string; readonly code?: RefusalCode }
  | { readonly kind: 'ClusterIdMismatch'; readonly requested: string; readonly actual: string }
  | { readonly kind: 'DeadlineExceeded' }
  | { readonly kind: 'Unimplemented'; readonly what: string }
  /** The sender may not make this request: a client sent a store's request, or a store used another store's id. */
  | { readonly kind: 'PermissionDenied'; readonly reason: string }
  /** The timestamp is below the GC safe point. Reads at `safeTs` or later are possible. */
  | { readonly kind: 'BelowSafePoint'; readonly safeTs: Ts }
  /** Any other failure, including one that only a newer version knows. */
  | { readonly kind: 'OtherFailure'; readonly reason: string }

/** Every error that a server may return instead of a result. */
export type ServerError = RegionError | UndeterminedError | RequestError

export const regionErrorKinds: ReadonlySet<string> = new Set<RegionError['kind']>([
  'NotLeader',
  'RegionNotFound',
  'KeyNotInRegion',
  'EpochNotMatch',
  'ServerIsBusy',
  'StaleCommand',
  'StoreNotMatch',
  'RaftEntryTooLarge',
  'ReadIndexNotReady',
  'RegionNotInitialized',
  'MismatchPeerId',
  'DiskFull',
  'DataIsNotReady',
  'MaxTimestampNotSynced',
  'ProposalInMergingMode',
  'RecoveryInProgress',
  'FlashbackInProgress',
  'FlashbackNotPrepared',
  'IsWitness',
  'BucketVersionNotMatch',
  'OtherRegionError',
])

export function isRegionError(error: ServerError): error is RegionError {
  return regionErrorKinds.has(error.kind)
}

/** A storage failure, such as a disk error or corruption. It is handled only at the request boundary or the process boundary. */
export class StorageError extends Error {
  override readonly name = 'StorageError'
  constructor(
    readonly code: 'io' | 'corruption' | 'noSpace' | 'closed' | 'invalid' | 'tooLarge' | 'badRecord',
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options)
  }
}

/**
 * The disk returned what was written, but the record is invalid or refers to a row that is missing. Other replicas probably have the
 * same record, so this is no evidence that this replica is damaged. Test for the code `badRecord`, not for this class:
 * errors from the addon and from worker threads have only the code.
 */
export class BadRecordError extends StorageError {
  constructor(message: string, options?: ErrorOptions) {
    super('badRecord', message, options)
  }
}

/** A disk operation has not returned, so the thread that made it is stuck. */
export class HungDiskError extends StorageError {}

/** The cluster uses a feature that this version does not support. Nothing is damaged, and the message says what to do. */
export class OutdatedError extends Error {
  override readonly name = 'OutdatedError'
}

/**
 * Whether a row cannot be read, as opposed to a closed engine or a full disk. That includes bad records, so it does not
 * show that the replica is damaged: pass the error to `Quarantine.readFailed`, which decides that.
 */
export const isUnreadable = (error: unknown): error is StorageError =>
  error instanceof StorageError && (error.code === 'corruption' || error.code === 'io' || error.code === 'badRecord')

export const isBadRecord = (error: unknown): error is StorageError =>
  error instanceof StorageError && error.code === 'badRecord'

/** For background work that must pass a bad record. @returns undefined if `decode` met one */
export function unlessBadRecord<T>(decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (isBadRecord(error)) return undefined
    throw error
  }
}
