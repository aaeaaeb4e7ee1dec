import { unreachable } from '../../common/assert.js'
import type { RegionError, RequestError, ServerError } from '../../common/errors.js'
import type { KeyError } from '../../common/keys/key-error.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { peerOut, regionOut } from '../regions.js'

/** Ends a command with an error. `withRefusals` in store-calls.ts turns it into the response. */
export class Refused extends Error {
  override readonly name = 'Refused'
  constructor(readonly refusal: ServerError) {
    super(refusal.kind)
  }
}

/** A timestamp that is ahead of PD. TiKV reports it as a region error; client-go matches the first words and does not retry. */
export class FutureTimestamp extends Refused {
  /** The error's text, which the response also carries as a key error, for programs that check only those. */
  readonly abort: string

  constructor({ reason, startTs, detail }: KeyError & { readonly kind: 'Abort' }) {
    super({ kind: 'OtherRegionError', reason: `invalid max_ts update: ${detail}` })
    this.abort = `${reason}: start ${startTs}, ${detail}`
  }
}

/** @throws FutureTimestamp when the store has reported one */
export function checkTimestamp(error: KeyError | undefined): void {
  if (error?.kind === 'Abort' && error.reason === 'InvalidMaxTsUpdate') throw new FutureTimestamp(error)
}

/** Ends a command because the request is invalid. */
export function refuse(reason: string): never {
  throw new Refused({ kind: 'InvalidArgument', reason })
}

type Out = Sent<errorpb.Error>

/** Converts a region error to kvproto, which has the same kinds and fields. */
export function regionErrorOut(error: RegionError): Out {
  const { kind: message } = error
  switch (error.kind) {
    case 'NotLeader':
      return {
        message,
        notLeader: { regionId: BigInt(error.regionId), leader: error.leader && peerOut(error.leader) },
      }
    case 'RegionNotFound':
      return { message, regionNotFound: { regionId: BigInt(error.regionId) } }
    case 'KeyNotInRegion': {
      const { key, regionId, startKey, endKey } = error
      return { message, keyNotInRegion: { key, regionId: BigInt(regionId), startKey, endKey } }
    }
    case 'EpochNotMatch':
      return { message, epochNotMatch: { currentRegions: error.currentRegions.map(regionOut) } }
    case 'ServerIsBusy': {
      // client-go takes a refusal without an estimated wait for the sign of a slow store.
      const { reason, backoffMs, estimatedWaitMs } = error
      const busy = { reason, backoffMs: BigInt(Math.round(backoffMs)) }
      return { message, serverIsBusy: estimatedWaitMs === undefined ? busy : { ...busy, estimatedWaitMs } }
    }
    case 'StaleCommand':
      return { message, staleCommand: {} }
    case 'StoreNotMatch':
      return {
        message,
        storeNotMatch: { requestStoreId: BigInt(error.requestStoreId), actualStoreId: BigInt(error.actualStoreId) },
      }
    case 'RaftEntryTooLarge':
      return {
        message,
        raftEntryTooLarge: { regionId: BigInt(error.regionId), entrySize: BigInt(error.entryBytes) },
      }
    case 'ReadIndexNotReady':
      return { message, readIndexNotReady: { regionId: BigInt(error.regionId), reason: error.reason } }
    case 'RegionNotInitialized':
      return { message, regionNotInitialized: { regionId: BigInt(error.regionId) } }
    case 'MismatchPeerId':
      return {
        message,
        mismatchPeerId: { requestPeerId: BigInt(error.requestPeerId), storePeerId: BigInt(error.storePeerId) },
      }
    case 'DiskFull':
      return { message, diskFull: { storeId: error.storeIds.map(BigInt), reason: error.reason } }
    case 'DataIsNotReady':
      return {
        message,
        dataIsNotReady: { regionId: BigInt(error.regionId), peerId: BigInt(error.peerId), safeTs: error.safeTs },
      }
    case 'MaxTimestampNotSynced':
      return { message, maxTimestampNotSynced: {} }
    case 'ProposalInMergingMode':
      return { message, proposalInMergingMode: { regionId: BigInt(error.regionId) } }
    case 'RecoveryInProgress':
      return { message, recoveryInProgress: { regionId: BigInt(error.regionId) } }
    case 'FlashbackInProgress':
      return {
        message,
        flashbackInProgress: { regionId: BigInt(error.regionId), flashbackStartTs: error.flashbackStartTs },
      }
    case 'FlashbackNotPrepared':
      return { message, flashbackNotPrepared: { regionId: BigInt(error.regionId) } }
    case 'IsWitness':
      return { message, isWitness: { regionId: BigInt(error.regionId) } }
    case 'BucketVersionNotMatch':
      return { message, bucketVersionNotMatch: { version: BigInt(error.version), keys: error.keys } }
    case 'OtherRegionError':
      return { message: error.reason }
    default:
      return unreachable(error, 'region error')
  }
}

/** The region error for an expired deadline. The client matches both texts, and then tries another replica at once. */
export const lateOut: Out = { message: 'Deadline is exceeded', serverIsBusy: { reason: 'deadline is exceeded' } }

/** For responses that have no field for a request error. Clients neither retry nor ignore this kind of region error. */
export const finalOut = (reason: string): Out => ({ message: reason, raftEntryTooLarge: {} })

export function reasonOf(error: RequestError): string {
  switch (error.kind) {
    case 'LimitExceeded':
      return `${error.limit} exceeded: ${error.actual}, at most ${error.max}`
    case 'Unimplemented':
      return `not supported: ${error.what}`
    case 'ClusterIdMismatch':
      return `this is cluster ${error.actual}, not ${error.requested}`
    case 'DeadlineExceeded':
      return 'deadline is exceeded'
    case 'BelowSafePoint':
      return `old versions are collected up to ${error.safeTs}: this timestamp is below the GC safe point`
    case 'InvalidArgument':
    case 'PermissionDenied':
    case 'OtherFailure':
      return error.reason
    default:
      return unreachable(error, 'request error')
  }
}
