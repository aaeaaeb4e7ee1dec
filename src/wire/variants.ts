import { unreachable } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { BusyCode, RefusalCode, ServerError } from '../common/errors.js'
import type { PeerId, RegionId, StoreId, Ts } from '../common/ids.js'
import { BodyDamage } from './body-reader.js'
import type { FlatOperator, FlatServerError } from './generated/codec.js'
import type { ReceivedOperator } from './messages.js'

/**
 * A union is sent as one table with `kind` and the fields of that kind. Absent fields read as zero or empty, so senders may
 * omit them. A missing field that the kind requires is a BadBody error.
 */
const noError: FlatServerError = {
  // The template has every property, so that all errors share one hidden class.
  kind: 'OtherFailure',
  regionId: undefined,
  leader: undefined,
  key: undefined,
  startKey: undefined,
  endKey: undefined,
  currentRegions: undefined,
  reason: undefined,
  backoffMs: undefined,
  requestStoreId: undefined,
  actualStoreId: undefined,
  entryBytes: undefined,
  limitBytes: undefined,
  requestPeerId: undefined,
  storePeerId: undefined,
  storeIds: undefined,
  limit: undefined,
  actual: undefined,
  max: undefined,
  requested: undefined,
  what: undefined,
  actualValue: undefined,
  peerId: undefined,
  safeTs: undefined,
  flashbackStartTs: undefined,
  version: undefined,
  keys: undefined,
  code: undefined,
  estimatedWaitMs: undefined,
}

export function flattenServerError(error: ServerError): FlatServerError {
  if (error.kind !== 'LimitExceeded') return { ...noError, ...error }
  return { ...noError, kind: error.kind, limit: error.limit, actualValue: error.actual, max: error.max }
}

export function restoreServerError(flat: FlatServerError): ServerError {
  const { kind } = flat
  const regionId = (flat.regionId ?? 0) as RegionId
  const reason = flat.reason ?? ''
  switch (kind) {
    case 'NotLeader':
      return { kind, regionId, leader: flat.leader }
    case 'RegionNotFound':
    case 'ProposalInMergingMode':
    case 'RecoveryInProgress':
    case 'FlashbackNotPrepared':
    case 'IsWitness':
    case 'RegionNotInitialized':
      return { kind, regionId }
    case 'KeyNotInRegion':
      return {
        kind,
        regionId,
        key: flat.key ?? emptyBytes,
        startKey: flat.startKey ?? emptyBytes,
        endKey: flat.endKey ?? emptyBytes,
      }
    case 'EpochNotMatch':
      return { kind, currentRegions: flat.currentRegions ?? [] }
    case 'ServerIsBusy': {
      const { backoffMs = 0, estimatedWaitMs } = flat
      const busy =
        estimatedWaitMs === undefined ? { kind, reason, backoffMs } : { kind, reason, backoffMs, estimatedWaitMs }
      return flat.code === undefined ? busy : { ...busy, code: flat.code as BusyCode }
    }
    case 'StaleCommand':
    case 'MaxTimestampNotSynced':
    case 'DeadlineExceeded':
      return { kind }
    case 'StoreNotMatch':
      return {
        kind,
        requestStoreId: (flat.requestStoreId ?? 0) as StoreId,
        actualStoreId: (flat.actualStoreId ?? 0) as StoreId,
      }
    case 'RaftEntryTooLarge':
      return { kind, regionId, entryBytes: flat.entryBytes ?? 0, limitBytes: flat.limitBytes ?? 0 }
    case 'ReadIndexNotReady':
      return { kind, regionId, reason }
    case 'MismatchPeerId':
      return { kind, requestPeerId: flat.requestPeerId ?? 0, storePeerId: flat.storePeerId ?? 0 }
    case 'DiskFull':
      return { kind, storeIds: (flat.storeIds ?? []) as StoreId[], reason }
    case 'DataIsNotReady':
      return { kind, regionId, peerId: (flat.peerId ?? 0) as PeerId, safeTs: (flat.safeTs ?? 0n) as Ts }
    case 'FlashbackInProgress':
      return { kind, regionId, flashbackStartTs: (flat.flashbackStartTs ?? 0n) as Ts }
    case 'BucketVersionNotMatch':
      return { kind, version: flat.version ?? 0, keys: flat.keys ?? [] }
    case 'InvalidArgument':
      return flat.code === undefined ? { kind, reason } : { kind, reason, code: flat.code as RefusalCode }
    case 'Undetermined':
    case 'PermissionDenied':
    case 'OtherRegionError':
    case 'OtherFailure':
      return { kind, reason }
    case 'BelowSafePoint':
      return { kind, safeTs: (flat.safeTs ?? 0n) as Ts }
    case 'LimitExceeded':
      return { kind, limit: flat.limit ?? '', actual: flat.actualValue ?? 0, max: flat.max ?? 0 }
    case 'ClusterIdMismatch':
      return { kind, requested: flat.requested ?? '', actual: flat.actual ?? '' }
    case 'Unimplemented':
      return { kind, what: flat.what ?? '' }
    default:
      return unreachable(kind, 'error kind')
  }
}

const noOperator: Omit<FlatOperator, 'kind' | 'regionId'> = {
  epoch: undefined,
  peer: undefined,
  keys: undefined,
  isForced: false,
  peers: [],
  target: undefined,
  loadShares: undefined,
}

export function flattenOperator(operator: ReceivedOperator): FlatOperator {
  if (operator.kind === 'other') return { ...noOperator, ...operator }
  const { kind, regionId, epoch } = operator
  const flat = { ...noOperator, kind, regionId, epoch }
  if (operator.kind === 'splitRegion') return { ...flat, keys: operator.keys, loadShares: operator.loadShares }
  if (operator.kind === 'mergeRegion') return { ...flat, target: operator.target }
  const isForced = operator.isForced === true
  return operator.kind === 'changePeers'
    ? { ...flat, isForced, peers: operator.peers }
    : { ...flat, isForced, peer: operator.peer }
}

export function restoreOperator(flat: FlatOperator): ReceivedOperator {
  const { kind, epoch, peer } = flat
  const regionId = (flat.regionId ?? 0) as RegionId
  if (kind === 'other') return { kind, regionId }
  if (epoch === undefined) throw new BodyDamage('operator.epoch')
  const { loadShares } = flat
  if (kind === 'splitRegion') return { kind, regionId, epoch, keys: flat.keys ?? [], ...(loadShares && { loadShares }) }
  if (kind === 'mergeRegion') return { kind, regionId, epoch, target: (flat.target ?? 0) as RegionId }
  const force = flat.isForced && { isForced: true }
  if (kind === 'changePeers') return { kind, regionId, epoch, peers: flat.peers, ...force }
  if (peer === undefined) throw new BodyDamage('operator.peer')
  return { kind, regionId, epoch, peer, ...force }
}
