// Written by scripts/generate-protos.mjs.
import type * as metapb from './metapb.js'

export interface NotLeader {
  readonly regionId: bigint
  readonly leader: metapb.Peer | undefined
}

export interface DiskFull {
  readonly storeId: readonly bigint[]
  readonly reason: string
}

export interface StoreNotMatch {
  readonly requestStoreId: bigint
  readonly actualStoreId: bigint
}

export interface RegionNotFound {
  readonly regionId: bigint
}

export interface RegionNotInitialized {
  readonly regionId: bigint
}

export interface KeyNotInRegion {
  readonly key: Uint8Array
  readonly regionId: bigint
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

export interface EpochNotMatch {
  readonly currentRegions: readonly metapb.Region[]
}

export interface ServerIsBusy {
  readonly reason: string
  readonly backoffMs: bigint
  readonly estimatedWaitMs: number
}

export interface StaleCommand {

}

export interface MaxTimestampNotSynced {

}

export interface ProposalInMergingMode {
  readonly regionId: bigint
}

export interface RecoveryInProgress {
  readonly regionId: bigint
}

export interface FlashbackInProgress {
  readonly regionId: bigint
  readonly flashbackStartTs: bigint
}

export interface FlashbackNotPrepared {
  readonly regionId: bigint
}

export interface IsWitness {
  readonly regionId: bigint
}

export interface BucketVersionNotMatch {
  readonly version: bigint
  readonly keys: readonly Uint8Array[]
}

export interface RaftEntryTooLarge {
  readonly regionId: bigint
  readonly entrySize: bigint
}

export interface ReadIndexNotReady {
  readonly reason: string
  readonly regionId: bigint
}

export interface DataIsNotReady {
  readonly regionId: bigint
  readonly peerId: bigint
  readonly safeTs: bigint
}

export interface MismatchPeerId {
  readonly requestPeerId: bigint
  readonly storePeerId: bigint
}

export interface Error {
  readonly message: string
  readonly notLeader: NotLeader | undefined
  readonly regionNotFound: RegionNotFound | undefined
  readonly keyNotInRegion: KeyNotInRegion | undefined
  readonly epochNotMatch: EpochNotMatch | undefined
  readonly serverIsBusy: ServerIsBusy | undefined
  readonly staleCommand: StaleCommand | undefined
  readonly storeNotMatch: StoreNotMatch | undefined
  readonly raftEntryTooLarge: RaftEntryTooLarge | undefined
  readonly maxTimestampNotSynced: MaxTimestampNotSynced | undefined
  readonly readIndexNotReady: ReadIndexNotReady | undefined
  readonly proposalInMergingMode: ProposalInMergingMode | undefined
  readonly dataIsNotReady: DataIsNotReady | undefined
  readonly regionNotInitialized: RegionNotInitialized | undefined
  readonly diskFull: DiskFull | undefined
  readonly recoveryInProgress: RecoveryInProgress | undefined
  readonly flashbackInProgress: FlashbackInProgress | undefined
  readonly flashbackNotPrepared: FlashbackNotPrepared | undefined
  readonly isWitness: IsWitness | undefined
  readonly mismatchPeerId: MismatchPeerId | undefined
  readonly bucketVersionNotMatch: BucketVersionNotMatch | undefined
}
