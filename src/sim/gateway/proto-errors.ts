/** Reads kvproto's errors and regions as karst's. Where TiKV has only a text, this matches the words that the gateway sends. */
import type { PeerRef, Region } from '../../common/cluster/region.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { ServerError } from '../../common/errors.js'
import type { PeerId, RegionId, StoreId, Ts } from '../../common/ids.js'
import type { AbortReason, KeyError, LockInfo, WriteConflictReason } from '../../common/keys/key-error.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type * as errorpb from '../../kvproto/generated/errorpb.js'
import { ConflictReason, Op } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type * as metapb from '../../kvproto/generated/metapb.js'
import type { ClientKeys } from './client-keys.js'

/** The server refused a request as a whole. */
export class Refusal extends Error {
  override readonly name = 'Refusal'
  constructor(readonly error: ServerError) {
    super(error.kind)
  }
}

/** The name of a protobuf enum's value. */
export const nameIn = <Name extends string>(values: Readonly<Record<Name, number>>, value: number): Name =>
  (Object.keys(values) as Name[]).find(name => values[name] === value)!

const roles = ['voter', 'learner', 'incomingVoter', 'demotingVoter'] as const

export const peerOf = ({ id, storeId, role }: metapb.Peer): PeerRef => ({
  peerId: Number(id) as PeerId,
  storeId: Number(storeId) as StoreId,
  role: roles[role]!,
})

export const regionOf = ({ id, startKey, endKey, regionEpoch, peers }: metapb.Region, keys: ClientKeys): Region => ({
  regionId: Number(id) as RegionId,
  startKey: keys.boundaryFromProto(startKey),
  endKey: keys.boundaryFromProto(endKey),
  epoch: { confVer: Number(regionEpoch!.confVer), version: Number(regionEpoch!.version) },
  peers: peers.map(peerOf),
})

/** As for client-go, every region error means that a write was not applied. */
export function regionErrorOf(error: errorpb.Error, regionId: RegionId, keys: ClientKeys): ServerError {
  const { message, notLeader, epochNotMatch, serverIsBusy, diskFull } = error
  if (notLeader) return { kind: 'NotLeader', regionId, leader: notLeader.leader && peerOf(notLeader.leader) }
  if (epochNotMatch)
    return { kind: 'EpochNotMatch', currentRegions: epochNotMatch.currentRegions.map(one => regionOf(one, keys)) }
  if (serverIsBusy) {
    const { reason, backoffMs, estimatedWaitMs } = serverIsBusy
    return {
      kind: 'ServerIsBusy',
      reason,
      backoffMs: Number(backoffMs),
      ...(estimatedWaitMs > 0 && { estimatedWaitMs }),
    }
  }
  if (diskFull) return { kind: 'DiskFull', storeIds: [], reason: diskFull.reason }
  if (error.regionNotFound ?? error.mismatchPeerId) return { kind: 'RegionNotFound', regionId }
  if (error.storeNotMatch) {
    const requestStoreId = error.storeNotMatch.requestStoreId
    const actualStoreId = error.storeNotMatch.actualStoreId
    return {
      kind: 'StoreNotMatch',
      requestStoreId: Number(requestStoreId) as StoreId,
      actualStoreId: Number(actualStoreId) as StoreId,
    }
  }
  if (error.staleCommand) return { kind: 'StaleCommand' }
  if (error.maxTimestampNotSynced) return { kind: 'MaxTimestampNotSynced' }
  if (error.regionNotInitialized) return { kind: 'RegionNotInitialized', regionId }
  if (error.readIndexNotReady ?? error.dataIsNotReady ?? error.proposalInMergingMode)
    return { kind: 'ReadIndexNotReady', regionId, reason: message }
  return error.raftEntryTooLarge ? requestErrorOf(message) : { kind: 'OtherRegionError', reason: message }
}

export function requestErrorOf(reason: string): ServerError {
  const safeTs = /^old versions are collected up to (\d+)/.exec(reason)?.[1]
  return safeTs === undefined
    ? { kind: 'OtherFailure', reason }
    : { kind: 'BelowSafePoint', safeTs: BigInt(safeTs) as Ts }
}

export const lockOf = (lock: kvrpcpb.LockInfo, { fromProto }: ClientKeys): LockInfo => ({
  primaryLock: fromProto(lock.primaryLock),
  lockVersion: lock.lockVersion as Ts,
  key: fromProto(lock.key),
  lockTtl: lock.lockTtl,
  txnSize: lock.txnSize,
  lockType: nameIn(Op, lock.lockType) as LockInfo['lockType'],
  lockForUpdateTs: lock.lockForUpdateTs as Ts,
  useAsyncCommit: lock.useAsyncCommit,
  minCommitTs: lock.minCommitTs as Ts,
  secondaries: lock.secondaries.map(fromProto),
})

/** @throws Refusal if the error is not about the locks or versions of a key */
export function keyErrorOf(error: kvrpcpb.KeyError, keys: ClientKeys): KeyError {
  const { fromProto } = keys
  const { locked, conflict, commitTsExpired: expired, txnNotFound, primaryMismatch, deadlock } = error
  if (locked) return { kind: 'Locked', lock: lockOf(locked, keys) }
  if (primaryMismatch) return { kind: 'PrimaryMismatch', lock: lockOf(primaryMismatch.lockInfo!, keys) }
  if (deadlock) return deadlockOf(deadlock, keys)
  if (conflict)
    return {
      kind: 'WriteConflict',
      startTs: conflict.startTs as Ts,
      conflictTs: conflict.conflictTs as Ts,
      conflictCommitTs: conflict.conflictCommitTs as Ts,
      key: fromProto(conflict.key),
      primary: fromProto(conflict.primary),
      reason: nameIn(ConflictReason, conflict.reason) as WriteConflictReason,
    }
  if (expired)
    return {
      kind: 'CommitTsExpired',
      startTs: expired.startTs as Ts,
      attemptedCommitTs: expired.attemptedCommitTs as Ts,
      key: fromProto(expired.key),
      minCommitTs: expired.minCommitTs as Ts,
    }
  if (txnNotFound)
    return { kind: 'TxnNotFound', startTs: txnNotFound.startTs as Ts, primaryKey: fromProto(txnNotFound.primaryKey) }
  return textErrorOf(error.abort || error.retryable)
}

function textErrorOf(text: string): KeyError {
  const [, name, start, commit = '0'] = /^(\w+): start (\d+)(?:, commit (\d+))?/.exec(text) ?? []
  if (start === undefined) throw new Refusal(requestErrorOf(text))
  const common = { startTs: BigInt(start) as Ts, key: emptyBytes }
  return name === 'Committed' || name === 'TxnLockNotFound'
    ? { kind: name, ...common, commitTs: BigInt(commit) as Ts }
    : { kind: 'Abort', ...common, reason: name as AbortReason, detail: text }
}

/** The last wait of the chain is that of the request itself. kvproto has only the key and the holder of its lock. */
function deadlockOf({ lockTs, lockKey, waitChain }: kvrpcpb.Deadlock, { fromProto }: ClientKeys): KeyError {
  const waits = waitChain.map(({ txn, waitForTxn, key }) => ({
    txn: txn as Ts,
    waitForTxn: waitForTxn as Ts,
    key: fromProto(key),
  }))
  const lock: LockInfo = {
    key: fromProto(lockKey),
    lockVersion: lockTs as Ts,
    lockType: 'PessimisticLock',
    primaryLock: emptyBytes,
    lockTtl: 0n,
    txnSize: 0n,
    lockForUpdateTs: tsZero,
    useAsyncCommit: false,
    minCommitTs: tsZero,
    secondaries: [],
  }
  return { kind: 'Deadlock', startTs: waits.pop()!.txn, lock, waitChain: waits }
}
