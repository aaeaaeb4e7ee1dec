// Generated from schemas/*.fbs by scripts/generate-schemas.mjs. Do not edit.

import { FieldKind, namesOf } from '../layout.js'
import type { Layout, NameList, StructLayout } from '../layout.js'

export type PeerRoleName = 'voter' | 'learner' | 'incomingVoter' | 'demotingVoter'
export const peerRoleNumbers: Readonly<Record<PeerRoleName, number>> = {
  voter: 0,
  learner: 1,
  incomingVoter: 2,
  demotingVoter: 3,
}
export const peerRoleNames: NameList<PeerRoleName> = namesOf(peerRoleNumbers, [{ from: 0, name: 'learner' }])

export type NodeRoleName = 'client' | 'store' | 'pd'
export const nodeRoleNumbers: Readonly<Record<NodeRoleName, number>> = {
  client: 0,
  store: 1,
  pd: 2,
}
export const nodeRoleNames: NameList<NodeRoleName> = namesOf(nodeRoleNumbers, [{ from: 0, name: 'client' }])

export type ErrorKindName = 'NotLeader' | 'RegionNotFound' | 'KeyNotInRegion' | 'EpochNotMatch' | 'ServerIsBusy' | 'StaleCommand' | 'StoreNotMatch' | 'RaftEntryTooLarge' | 'ReadIndexNotReady' | 'RegionNotInitialized' | 'MismatchPeerId' | 'DiskFull' | 'MaxTimestampNotSynced' | 'ProposalInMergingMode' | 'DataIsNotReady' | 'RecoveryInProgress' | 'FlashbackInProgress' | 'FlashbackNotPrepared' | 'IsWitness' | 'BucketVersionNotMatch' | 'OtherRegionError' | 'Undetermined' | 'LimitExceeded' | 'InvalidArgument' | 'ClusterIdMismatch' | 'DeadlineExceeded' | 'Unimplemented' | 'PermissionDenied' | 'BelowSafePoint' | 'OtherFailure'
export const errorKindNumbers: Readonly<Record<ErrorKindName, number>> = {
  NotLeader: 1,
  RegionNotFound: 2,
  KeyNotInRegion: 3,
  EpochNotMatch: 4,
  ServerIsBusy: 5,
  StaleCommand: 6,
  StoreNotMatch: 7,
  RaftEntryTooLarge: 8,
  ReadIndexNotReady: 9,
  RegionNotInitialized: 10,
  MismatchPeerId: 11,
  DiskFull: 12,
  MaxTimestampNotSynced: 13,
  ProposalInMergingMode: 14,
  DataIsNotReady: 15,
  RecoveryInProgress: 16,
  FlashbackInProgress: 17,
  FlashbackNotPrepared: 18,
  IsWitness: 19,
  BucketVersionNotMatch: 20,
  OtherRegionError: 63,
  Undetermined: 64,
  LimitExceeded: 96,
  InvalidArgument: 97,
  ClusterIdMismatch: 98,
  DeadlineExceeded: 99,
  Unimplemented: 100,
  PermissionDenied: 101,
  BelowSafePoint: 102,
  OtherFailure: 255,
}
export const errorKindNames: NameList<ErrorKindName> = namesOf(errorKindNumbers, [{ from: 96, name: 'OtherFailure' }, { from: 64, name: 'Undetermined' }, { from: 1, name: 'OtherRegionError' }])

export type PriorityName = 'normal' | 'low' | 'high'
export const priorityNumbers: Readonly<Record<PriorityName, number>> = {
  normal: 0,
  low: 1,
  high: 2,
}
export const priorityNames: NameList<PriorityName> = namesOf(priorityNumbers, [{ from: 0, name: 'normal' }])

export type ReadModeName = 'leader' | 'replica' | 'stale'
export const readModeNumbers: Readonly<Record<ReadModeName, number>> = {
  leader: 0,
  replica: 1,
  stale: 2,
}
export const readModeNames: NameList<ReadModeName> = namesOf(readModeNumbers, [{ from: 0, name: 'leader' }])

export type StoreStateName = 'up' | 'offline' | 'tombstone' | 'other'
export const storeStateNumbers: Readonly<Record<StoreStateName, number>> = {
  up: 0,
  offline: 1,
  tombstone: 2,
  other: 255,
}
export const storeStateNames: NameList<StoreStateName> = namesOf(storeStateNumbers, [{ from: 0, name: 'other' }])

export type OperatorKindName = 'addLearner' | 'promoteLearner' | 'removePeer' | 'transferLeader' | 'splitRegion' | 'changePeers' | 'mergeRegion' | 'other'
export const operatorKindNumbers: Readonly<Record<OperatorKindName, number>> = {
  addLearner: 1,
  promoteLearner: 2,
  removePeer: 3,
  transferLeader: 4,
  splitRegion: 5,
  changePeers: 6,
  mergeRegion: 7,
  other: 255,
}
export const operatorKindNames: NameList<OperatorKindName> = namesOf(operatorKindNumbers, [{ from: 1, name: 'other' }])

export type ValueTypeName = 'integer' | 'real' | 'decimal' | 'text' | 'bytes'
export const valueTypeNumbers: Readonly<Record<ValueTypeName, number>> = {
  integer: 0,
  real: 1,
  decimal: 2,
  text: 3,
  bytes: 4,
}
export const valueTypeNames: NameList<ValueTypeName> = namesOf(valueTypeNumbers, [])

export type PlanNodeKindName = 'column' | 'constant' | 'call'
export const planNodeKindNumbers: Readonly<Record<PlanNodeKindName, number>> = {
  column: 0,
  constant: 1,
  call: 2,
}
export const planNodeKindNames: NameList<PlanNodeKindName> = namesOf(planNodeKindNumbers, [])

export type PlanStepKindName = 'filter' | 'projection' | 'aggregation' | 'topN' | 'limit'
export const planStepKindNumbers: Readonly<Record<PlanStepKindName, number>> = {
  filter: 0,
  projection: 1,
  aggregation: 2,
  topN: 3,
  limit: 4,
}
export const planStepKindNames: NameList<PlanStepKindName> = namesOf(planStepKindNumbers, [])

export type IsolationName = 'SI' | 'RC' | 'RcCheckTs'
export const isolationNumbers: Readonly<Record<IsolationName, number>> = {
  SI: 0,
  RC: 1,
  RcCheckTs: 2,
}
export const isolationNames: NameList<IsolationName> = namesOf(isolationNumbers, [{ from: 3, name: 'SI' }])

export type MutationOpName = 'Put' | 'Del' | 'Lock' | 'Insert' | 'CheckNotExists'
export const mutationOpNumbers: Readonly<Record<MutationOpName, number>> = {
  Put: 0,
  Del: 1,
  Lock: 2,
  Insert: 3,
  CheckNotExists: 4,
}
export const mutationOpNames: NameList<MutationOpName> = namesOf(mutationOpNumbers, [])

export type PessimisticActionName = 'SkipPessimisticCheck' | 'DoPessimisticCheck' | 'DoConstraintCheck'
export const pessimisticActionNumbers: Readonly<Record<PessimisticActionName, number>> = {
  SkipPessimisticCheck: 0,
  DoPessimisticCheck: 1,
  DoConstraintCheck: 2,
}
export const pessimisticActionNames: NameList<PessimisticActionName> = namesOf(pessimisticActionNumbers, [])

export type AssertionName = 'None' | 'Exist' | 'NotExist'
export const assertionNumbers: Readonly<Record<AssertionName, number>> = {
  None: 0,
  Exist: 1,
  NotExist: 2,
}
export const assertionNames: NameList<AssertionName> = namesOf(assertionNumbers, [{ from: 3, name: 'None' }])

export type AssertionLevelName = 'Off' | 'Fast' | 'Strict'
export const assertionLevelNumbers: Readonly<Record<AssertionLevelName, number>> = {
  Off: 0,
  Fast: 1,
  Strict: 2,
}
export const assertionLevelNames: NameList<AssertionLevelName> = namesOf(assertionLevelNumbers, [{ from: 3, name: 'Strict' }])

export type LockedByName = 'Put' | 'Del' | 'Lock' | 'PessimisticLock'
export const lockedByNumbers: Readonly<Record<LockedByName, number>> = {
  Put: 0,
  Del: 1,
  Lock: 2,
  PessimisticLock: 3,
}
export const lockedByNames: NameList<LockedByName> = namesOf(lockedByNumbers, [{ from: 4, name: 'Put' }])

export type TxnActionName = 'NoAction' | 'TTLExpireRollback' | 'LockNotExistRollback' | 'MinCommitTSPushed' | 'TTLExpirePessimisticRollback' | 'LockNotExistDoNothing'
export const txnActionNumbers: Readonly<Record<TxnActionName, number>> = {
  NoAction: 0,
  TTLExpireRollback: 1,
  LockNotExistRollback: 2,
  MinCommitTSPushed: 3,
  TTLExpirePessimisticRollback: 4,
  LockNotExistDoNothing: 5,
}
export const txnActionNames: NameList<TxnActionName> = namesOf(txnActionNumbers, [{ from: 6, name: 'NoAction' }])

export type KeyErrorKindName = 'Locked' | 'WriteConflict' | 'AlreadyExist' | 'CommitTsExpired' | 'TxnNotFound' | 'TxnLockNotFound' | 'Committed' | 'AssertionFailed' | 'PrimaryMismatch' | 'Deadlock' | 'Abort'
export const keyErrorKindNumbers: Readonly<Record<KeyErrorKindName, number>> = {
  Locked: 0,
  WriteConflict: 1,
  AlreadyExist: 2,
  CommitTsExpired: 3,
  TxnNotFound: 4,
  TxnLockNotFound: 5,
  Committed: 6,
  AssertionFailed: 7,
  PrimaryMismatch: 8,
  Deadlock: 9,
  Abort: 10,
}
export const keyErrorKindNames: NameList<KeyErrorKindName> = namesOf(keyErrorKindNumbers, [{ from: 10, name: 'Abort' }])

export type ConflictReasonName = 'Optimistic' | 'PessimisticRetry' | 'SelfRolledBack' | 'RcCheckTs' | 'LazyUniquenessCheck'
export const conflictReasonNumbers: Readonly<Record<ConflictReasonName, number>> = {
  Optimistic: 0,
  PessimisticRetry: 1,
  SelfRolledBack: 2,
  RcCheckTs: 3,
  LazyUniquenessCheck: 4,
}
export const conflictReasonNames: NameList<ConflictReasonName> = namesOf(conflictReasonNumbers, [{ from: 0, name: 'Optimistic' }])

export type AbortCauseName = 'PessimisticLockNotFound' | 'PessimisticLockRolledBack' | 'LockTypeNotMatch' | 'InvalidTxnTso' | 'InvalidMaxTsUpdate' | 'InvalidRequest'
export const abortCauseNumbers: Readonly<Record<AbortCauseName, number>> = {
  PessimisticLockNotFound: 0,
  PessimisticLockRolledBack: 1,
  LockTypeNotMatch: 2,
  InvalidTxnTso: 3,
  InvalidMaxTsUpdate: 4,
  InvalidRequest: 5,
}
export const abortCauseNames: NameList<AbortCauseName> = namesOf(abortCauseNumbers, [{ from: 5, name: 'InvalidRequest' }])

export const epochStruct: StructLayout = {
  bytes: 16,
  fields: [
    { path: 'confVer', offset: 0, kind: FieldKind.U64, names: undefined },
    { path: 'version', offset: 8, kind: FieldKind.U64, names: undefined },
  ],
}

export const peerRefStruct: StructLayout = {
  bytes: 24,
  fields: [
    { path: 'peerId', offset: 0, kind: FieldKind.U64, names: undefined },
    { path: 'storeId', offset: 8, kind: FieldKind.U64, names: undefined },
    { path: 'role', offset: 16, kind: FieldKind.Name, names: peerRoleNames },
  ],
}

export const kvIngestRequestLayout: Layout = {
  name: 'KvIngestRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 4, 16, 20, 24],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'commitTs', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'deletes', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isRangeUnused', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvReplayRequestLayout: Layout = {
  name: 'KvReplayRequest', isResponse: false, tableBytes: 16, vtable: [12, 16, 4, 8, 12, 13],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isRangeUnused', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isResumable', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawIngestRequestLayout: Layout = {
  name: 'RawIngestRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawExportRequestLayout: Layout = {
  name: 'RawExportRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawExportResponseLayout: Layout = {
  name: 'RawExportResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'resume', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const exportBucketLayout: Layout = {
  name: 'ExportBucket', isResponse: false, tableBytes: 32, vtable: [18, 32, 4, 8, 12, 16, 20, 24, 28],
  fields: [
    { path: 'bucket', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'prefix', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'endpoint', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'region', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'accessKey', slot: 12, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'secretAccessKey', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'sessionToken', slot: 16, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const exportTargetLayout: Layout = {
  name: 'ExportTarget', isResponse: false, tableBytes: 32, vtable: [16, 32, 12, 16, 20, 24, 28, 4],
  fields: [
    { path: 'directory', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 's3', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => exportBucketLayout },
    { path: 'folder', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'tokenPath', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'token', slot: 12, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'waitMs', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const exportRangeLayout: Layout = {
  name: 'ExportRange', isResponse: false, tableBytes: 56, vtable: [24, 56, 28, 52, 32, 36, 4, 12, 40, 44, 20, 48],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'isRaw', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'start', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sinceTs', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resolvedLocks', slot: 16, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'fileBytes', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 20, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'asKeyspace', slot: 22, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const exportRequestLayout: Layout = {
  name: 'ExportRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'target', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => exportTargetLayout },
    { path: 'range', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => exportRangeLayout },
  ],
}

export const exportedFileLayout: Layout = {
  name: 'ExportedFile', isResponse: false, tableBytes: 28, vtable: [16, 28, 4, 8, 12, 16, 20, 24],
  fields: [
    { path: 'part', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'sha256', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storedBytes', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rowBytes', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'firstKey', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keyDigestLayout: Layout = {
  name: 'KeyDigest', isResponse: false, tableBytes: 16, vtable: [8, 16, 4, 12],
  fields: [
    { path: 'keys', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sum', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const exportResponseLayout: Layout = {
  name: 'ExportResponse', isResponse: true, tableBytes: 28, vtable: [16, 28, 4, 8, 12, 16, 20, 24],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'files', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => exportedFileLayout },
    { path: 'digests', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyDigestLayout },
    { path: 'resume', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failure', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storedFileLayout: Layout = {
  name: 'StoredFile', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'sha256', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'storedBytes', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const backupRangeLayout: Layout = {
  name: 'BackupRange', isResponse: false, tableBytes: 36, vtable: [18, 36, 12, 16, 20, 4, 24, 28, 32],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'fileId', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'files', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storedFileLayout },
    { path: 'commitTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'start', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'toKeyspace', slot: 16, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const stageBackupRequestLayout: Layout = {
  name: 'StageBackupRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'target', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => exportTargetLayout },
    { path: 'range', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => backupRangeLayout },
  ],
}

export const stageBackupResponseLayout: Layout = {
  name: 'StageBackupResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 16, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'isEmpty', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resume', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failure', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pdExportRequestLayout: Layout = {
  name: 'PdExportRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'after', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pdExportResponseLayout: Layout = {
  name: 'PdExportResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pdIngestRequestLayout: Layout = {
  name: 'PdIngestRequest', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 20, 12],
  fields: [
    { path: 'afterTs', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const stageTimeLayout: Layout = {
  name: 'StageTime', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'ms', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const waterfallLayout: Layout = {
  name: 'Waterfall', isResponse: false, tableBytes: 32, vtable: [12, 32, 4, 28, 12, 20],
  fields: [
    { path: 'totalMs', slot: 4, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stages', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => stageTimeLayout },
    { path: 'blocksRead', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'versionsSkipped', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const requestContextLayout: Layout = {
  name: 'RequestContext', isResponse: false, tableBytes: 48, vtable: [16, 48, 4, 12, 28, 36, 40, 44],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'epoch', slot: 6, bytes: 16, kind: FieldKind.Struct, required: true, names: undefined, struct: epochStruct, table: undefined },
    { path: 'peerId', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'timeoutMs', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'extras', slot: 12, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => requestExtrasLayout },
    { path: 'limitMs', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const requestExtrasLayout: Layout = {
  name: 'RequestExtras', isResponse: false, tableBytes: 40, vtable: [22, 40, 4, 12, 28, 32, 33, 34, 35, 36, 20],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'term', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'apiVersion', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'priority', slot: 10, bytes: 1, kind: FieldKind.Name, required: false, names: priorityNames, struct: undefined, table: undefined },
    { path: 'readMode', slot: 12, bytes: 1, kind: FieldKind.Name, required: false, names: readModeNames, struct: undefined, table: undefined },
    { path: 'explain', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'continues', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isMaintenance', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const serverErrorLayout: Layout = {
  name: 'ServerError', isResponse: false, tableBytes: 200, vtable: [62, 200, 196, 4, 12, 148, 152, 156, 160, 164, 36, 44, 52, 60, 68, 76, 84, 168, 172, 176, 92, 180, 184, 100, 108, 116, 124, 132, 188, 192, 140],
  fields: [
    { path: 'kind', slot: 4, bytes: 1, kind: FieldKind.Name, required: false, names: errorKindNames, struct: undefined, table: undefined },
    { path: 'regionId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'leader', slot: 8, bytes: 24, kind: FieldKind.Struct, required: false, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'key', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startKey', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'endKey', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'currentRegions', slot: 16, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 18, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'backoffMs', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requestStoreId', slot: 22, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'actualStoreId', slot: 24, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'entryBytes', slot: 26, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limitBytes', slot: 28, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requestPeerId', slot: 30, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storePeerId', slot: 32, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeIds', slot: 34, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limit', slot: 36, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'actual', slot: 38, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'max', slot: 40, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requested', slot: 42, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'what', slot: 44, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'actualValue', slot: 46, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peerId', slot: 48, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'safeTs', slot: 50, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'flashbackStartTs', slot: 52, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'version', slot: 54, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keys', slot: 56, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'code', slot: 58, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'estimatedWaitMs', slot: 60, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const emptyLayout: Layout = {
  name: 'Empty', isResponse: false, tableBytes: 4, vtable: [4, 4],
  fields: [
  ],
}

export const emptyResponseLayout: Layout = {
  name: 'EmptyResponse', isResponse: true, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
  ],
}

export const helloLayout: Layout = {
  name: 'Hello', isResponse: false, tableBytes: 84, vtable: [32, 84, 52, 4, 80, 12, 56, 20, 60, 64, 28, 36, 44, 68, 72, 76],
  fields: [
    { path: 'protocolVersion', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'clusterId', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'role', slot: 8, bytes: 1, kind: FieldKind.Name, required: false, names: nodeRoleNames, struct: undefined, table: undefined },
    { path: 'nodeId', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'protocolVersionMax', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'features', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'nonce', slot: 16, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'proof', slot: 18, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'incarnation', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'newerIncarnation', slot: 22, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pdGeneration', slot: 24, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forwardTo', slot: 26, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forwardedFor', slot: 28, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'framing', slot: 30, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const proofLayout: Layout = {
  name: 'Proof', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'proof', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const protocolErrorLayout: Layout = {
  name: 'ProtocolError', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'reason', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const cancelLayout: Layout = {
  name: 'Cancel', isResponse: false, tableBytes: 4, vtable: [4, 4],
  fields: [
  ],
}

export const pingRequestLayout: Layout = {
  name: 'PingRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'sentAtMs', slot: 4, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pingResponseLayout: Layout = {
  name: 'PingResponse', isResponse: true, tableBytes: 36, vtable: [14, 36, 28, 4, 12, 20, 32],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'sentAtMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wallMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pdTime', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pdRoundTripMs', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const configureRequestLayout: Layout = {
  name: 'ConfigureRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'changes', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'encryption', slot: 6, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const configureResponseLayout: Layout = {
  name: 'ConfigureResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'values', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'online', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'encryption', slot: 10, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const clusterEventLayout: Layout = {
  name: 'ClusterEvent', isResponse: false, tableBytes: 48, vtable: [20, 48, 4, 12, 28, 32, 20, 36, 40, 44],
  fields: [
    { path: 'id', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'atMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'level', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'kind', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'node', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'text', slot: 16, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'by', slot: 18, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getEventsRequestLayout: Layout = {
  name: 'GetEventsRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 4, 16, 20, 24],
  fields: [
    { path: 'eventsMax', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withinMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'kind', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'storeIds', slot: 10, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'node', slot: 12, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getEventsResponseLayout: Layout = {
  name: 'GetEventsResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'count', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'events', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => clusterEventLayout },
    { path: 'isDurable', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const reportEventsRequestLayout: Layout = {
  name: 'ReportEventsRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 4, 16],
  fields: [
    { path: 'events', slot: 4, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => clusterEventLayout },
    { path: 'sentAtMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isBySender', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const listSubscriptionsRequestLayout: Layout = {
  name: 'ListSubscriptionsRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'subscriptionsMax', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const feedSubscriptionLayout: Layout = {
  name: 'FeedSubscription', isResponse: false, tableBytes: 60, vtable: [24, 60, 36, 40, 4, 44, 48, 52, 56, 12, 20, 28],
  fields: [
    { path: 'consumer', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'kind', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'regionId', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'start', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'state', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isPaused', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resolvedTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'delayMs', slot: 20, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'queuedBytes', slot: 22, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const listSubscriptionsResponseLayout: Layout = {
  name: 'ListSubscriptionsResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'count', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'subscriptions', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => feedSubscriptionLayout },
  ],
}

export const grantChangeLayout: Layout = {
  name: 'GrantChange', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'keyspace', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'access', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setGrantsRequestLayout: Layout = {
  name: 'SetGrantsRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'changes', slot: 4, bytes: 4, kind: FieldKind.Tables, required: true, names: undefined, struct: undefined, table: () => grantChangeLayout },
    { path: 'despiteRoles', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setGrantsResponseLayout: Layout = {
  name: 'SetGrantsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'unconfirmed', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const checkGrantsRequestLayout: Layout = {
  name: 'CheckGrantsRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'names', slot: 4, bytes: 4, kind: FieldKind.Strings, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'despiteRoles', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const stageRowsRequestLayout: Layout = {
  name: 'StageRowsRequest', isResponse: false, tableBytes: 36, vtable: [18, 36, 12, 16, 20, 4, 24, 28, 32],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'fileId', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'sequence', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isDelete', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isLast', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const ingestFilesRequestLayout: Layout = {
  name: 'IngestFilesRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'fileIds', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const prepareIngestRequestLayout: Layout = {
  name: 'PrepareIngestRequest', isResponse: false, tableBytes: 36, vtable: [14, 36, 4, 28, 12, 32, 20],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'version', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'afterIndex', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'files', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'safePoint', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const readStagedFileRequestLayout: Layout = {
  name: 'ReadStagedFileRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'file', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'position', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const readStagedFileResponseLayout: Layout = {
  name: 'ReadStagedFileResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'records', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'next', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const requestSnapshotRequestLayout: Layout = {
  name: 'RequestSnapshotRequest', isResponse: false, tableBytes: 32, vtable: [12, 32, 4, 12, 20, 28],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peerId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lastIndex', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isPaused', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keyspaceInfoLayout: Layout = {
  name: 'KeyspaceInfo', isResponse: false, tableBytes: 36, vtable: [16, 36, 20, 24, 28, 4, 12, 32],
  fields: [
    { path: 'id', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'state', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'createdAt', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stateChangedAt', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'config', slot: 14, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => labelLayout },
  ],
}

export const listKeyspacesRequestLayout: Layout = {
  name: 'ListKeyspacesRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startId', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limit', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const listKeyspacesResponseLayout: Layout = {
  name: 'ListKeyspacesResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'keyspaces', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyspaceInfoLayout },
    { path: 'nextId', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const changeKeyspaceRequestLayout: Layout = {
  name: 'ChangeKeyspaceRequest', isResponse: false, tableBytes: 28, vtable: [16, 28, 4, 8, 12, 16, 20, 24],
  fields: [
    { path: 'action', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'id', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'config', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => labelLayout },
    { path: 'deletedSettings', slot: 12, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'incarnation', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const changeKeyspaceResponseLayout: Layout = {
  name: 'ChangeKeyspaceResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'keyspace', slot: 6, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => keyspaceInfoLayout },
    { path: 'unconfirmedStoreIds', slot: 8, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyKeyspacesRequestLayout: Layout = {
  name: 'SurveyKeyspacesRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'ids', slot: 4, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'subject', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyKeyspacesResponseLayout: Layout = {
  name: 'SurveyKeyspacesResponse', isResponse: true, tableBytes: 28, vtable: [14, 28, 12, 16, 20, 24, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'sizes', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'usedIds', slot: 8, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'feeds', slot: 10, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'nextId', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const restoreKeyspaceRequestLayout: Layout = {
  name: 'RestoreKeyspaceRequest', isResponse: false, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'action', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'id', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restore', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'config', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => labelLayout },
  ],
}

export const restoreKeyspaceResponseLayout: Layout = {
  name: 'RestoreKeyspaceResponse', isResponse: true, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'id', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const markRestoreRequestLayout: Layout = {
  name: 'MarkRestoreRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'record', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'revision', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const markRestoreResponseLayout: Layout = {
  name: 'MarkRestoreResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 12, 16, 4, 17],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'isStored', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'revision', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isFenced', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const checkRestoreRequestLayout: Layout = {
  name: 'CheckRestoreRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'restoreRun', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const drainRestoresRequestLayout: Layout = {
  name: 'DrainRestoresRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
  ],
}

export const rawGetRequestLayout: Layout = {
  name: 'RawGetRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawGetResponseLayout: Layout = {
  name: 'RawGetResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'value', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waterfall', slot: 8, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => waterfallLayout },
  ],
}

export const rawPutRequestLayout: Layout = {
  name: 'RawPutRequest', isResponse: false, tableBytes: 24, vtable: [12, 24, 12, 16, 20, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'value', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ttlSeconds', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawPutResponseLayout: Layout = {
  name: 'RawPutResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'waterfall', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => waterfallLayout },
  ],
}

export const rawDeleteRequestLayout: Layout = {
  name: 'RawDeleteRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawBatchGetRequestLayout: Layout = {
  name: 'RawBatchGetRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'prefixWelcome', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawBatchGetResponseLayout: Layout = {
  name: 'RawBatchGetResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'values', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'more', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawBatchPutRequestLayout: Layout = {
  name: 'RawBatchPutRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'pairs', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawBatchDeleteRequestLayout: Layout = {
  name: 'RawBatchDeleteRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawScanRequestLayout: Layout = {
  name: 'RawScanRequest', isResponse: false, tableBytes: 24, vtable: [16, 24, 4, 8, 12, 16, 20, 21],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rowsMax', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keysOnly', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reverse', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawScanResponseLayout: Layout = {
  name: 'RawScanResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'more', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawDeleteRangeRequestLayout: Layout = {
  name: 'RawDeleteRangeRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawCasRequestLayout: Layout = {
  name: 'RawCasRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 16, 20, 24, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'expected', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'value', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ttlSeconds', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawCasResponseLayout: Layout = {
  name: 'RawCasResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 12, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'swapped', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'previous', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawGetTtlRequestLayout: Layout = {
  name: 'RawGetTtlRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const rawGetTtlResponseLayout: Layout = {
  name: 'RawGetTtlResponse', isResponse: true, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'ttlSeconds', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const splitRegionRequestLayout: Layout = {
  name: 'SplitRegionRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const splitRegionResponseLayout: Layout = {
  name: 'SplitRegionResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'regions', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const transferLeaderRequestLayout: Layout = {
  name: 'TransferLeaderRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'toStoreId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const listPeersRequestLayout: Layout = {
  name: 'ListPeersRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 4, 12, 16],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionIds', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'suspectsMax', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const peerInfoLayout: Layout = {
  name: 'PeerInfo', isResponse: false, tableBytes: 72, vtable: [24, 72, 60, 4, 64, 12, 20, 28, 36, 44, 52, 68],
  fields: [
    { path: 'region', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'peerId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'role', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'leaderId', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'term', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'committed', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'applied', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'firstIndex', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lastIndex', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'leaseValid', slot: 22, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const listPeersResponseLayout: Layout = {
  name: 'ListPeersResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'peers', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => peerInfoLayout },
    { path: 'isFiltered', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keySpanLayout: Layout = {
  name: 'KeySpan', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'start', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const checkpointSpanLayout: Layout = {
  name: 'CheckpointSpan', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'start', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const logPublicationLayout: Layout = {
  name: 'LogPublication', isResponse: false, tableBytes: 44, vtable: [18, 44, 4, 28, 32, 12, 36, 40, 20],
  fields: [
    { path: 'number', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'id', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'previousId', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'checkpointTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heads', slot: 12, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bases', slot: 14, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'registryTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const logTaskLayout: Layout = {
  name: 'LogTask', isResponse: false, tableBytes: 92, vtable: [38, 92, 4, 52, 56, 60, 88, 12, 20, 28, 64, 68, 72, 36, 76, 44, 80, 84, 89],
  fields: [
    { path: 'revision', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'info', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ranges', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keySpanLayout },
    { path: 'isPaused', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'checkpointTs', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'fromTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storedTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heads', slot: 20, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'endReason', slot: 22, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bases', slot: 24, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'baseTs', slot: 26, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'endCause', slot: 28, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'registryTs', slot: 30, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'registrySteps', slot: 32, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'publication', slot: 34, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => logPublicationLayout },
    { path: 'isUnconfirmed', slot: 36, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncLogBackupRequestLayout: Layout = {
  name: 'SyncLogBackupRequest', isResponse: false, tableBytes: 104, vtable: [36, 104, 4, 12, 20, 28, 76, 80, 36, 44, 84, 88, 92, 52, 60, 68, 96, 100],
  fields: [
    { path: 'incarnation', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'revision', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'flush', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'spans', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => checkpointSpanLayout },
    { path: 'head', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'storedTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wantedTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'problem', slot: 20, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'failure', slot: 22, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'endReason', slot: 24, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'flushIntervalMs', slot: 26, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storedRegistryTs', slot: 28, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'packedFlush', slot: 30, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'packedSpans', slot: 32, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isOnlyChecking', slot: 34, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncLogBackupResponseLayout: Layout = {
  name: 'SyncLogBackupResponse', isResponse: true, tableBytes: 36, vtable: [22, 36, 20, 24, 4, 28, 12, 32, 33, 34, 35],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'task', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => logTaskLayout },
    { path: 'flush', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'head', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'wantedTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writesCheckpoint', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isBackingUp', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'defersSpans', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'takesPackedSpans', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const controlLogBackupRequestLayout: Layout = {
  name: 'ControlLogBackupRequest', isResponse: false, tableBytes: 52, vtable: [22, 52, 36, 4, 40, 12, 20, 44, 48, 49, 28],
  fields: [
    { path: 'action', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'revision', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'info', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wantedTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'baseTs', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isBasePending', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isWriteOnce', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const controlLogBackupResponseLayout: Layout = {
  name: 'ControlLogBackupResponse', isResponse: true, tableBytes: 48, vtable: [22, 48, 20, 24, 28, 32, 4, 36, 12, 40, 44],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'task', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => logTaskLayout },
    { path: 'problems', slot: 8, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failures', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'recoveredMs', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoGapsMs', slot: 14, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rewoundMs', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'baseProblem', slot: 18, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'homes', slot: 20, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const labelLayout: Layout = {
  name: 'Label', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'value', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeMetaLayout: Layout = {
  name: 'StoreMeta', isResponse: false, tableBytes: 40, vtable: [18, 40, 4, 20, 24, 28, 32, 36, 12],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'address', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'statusAddress', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'labels', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => labelLayout },
    { path: 'version', slot: 12, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'state', slot: 14, bytes: 1, kind: FieldKind.Name, required: false, names: storeStateNames, struct: undefined, table: undefined },
    { path: 'startedAtWallMs', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const backgroundJobsLayout: Layout = {
  name: 'BackgroundJobs', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'group', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'jobTypes', slot: 6, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const resourceControlLayout: Layout = {
  name: 'ResourceControl', isResponse: false, tableBytes: 12, vtable: [8, 12, 8, 4],
  fields: [
    { path: 'isEnforced', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'background', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => backgroundJobsLayout },
  ],
}

export const holdingLockLayout: Layout = {
  name: 'HoldingLock', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'key', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'primary', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const regionFlowLayout: Layout = {
  name: 'RegionFlow', isResponse: false, tableBytes: 36, vtable: [12, 36, 4, 12, 20, 28],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reads', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writtenBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeLoadLayout: Layout = {
  name: 'StoreLoad', isResponse: false, tableBytes: 64, vtable: [22, 64, 4, 12, 20, 52, 28, 36, 60, 56, 44],
  fields: [
    { path: 'reads', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writes', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writtenBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'busiest', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => regionFlowLayout },
    { path: 'syncMs', slot: 12, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'applyMs', slot: 14, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isStopping', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'busyPercent', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'queueMs', slot: 20, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const trafficLayout: Layout = {
  name: 'Traffic', isResponse: false, tableBytes: 28, vtable: [12, 28, 4, 12, 20, 24],
  fields: [
    { path: 'sequence', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ms', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 8, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'exactRows', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const peerLinkLayout: Layout = {
  name: 'PeerLink', isResponse: false, tableBytes: 48, vtable: [16, 48, 4, 12, 20, 28, 36, 44],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rttMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sentBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'receivedBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'savedBytes', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isConnected', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const stalledReplicaLayout: Layout = {
  name: 'StalledReplica', isResponse: false, tableBytes: 48, vtable: [18, 48, 4, 12, 20, 28, 36, 40, 44],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'appliedIndex', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitIndex', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stalledMs', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 12, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'advice', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'source', slot: 16, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const inconsistentReplicaLayout: Layout = {
  name: 'InconsistentReplica', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const reportedConditionLayout: Layout = {
  name: 'ReportedCondition', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'kind', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'detail', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeBehindLayout: Layout = {
  name: 'StoreBehind', isResponse: false, tableBytes: 28, vtable: [10, 28, 4, 12, 20],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regions', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'entries', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keptLogLayout: Layout = {
  name: 'KeptLog', isResponse: false, tableBytes: 40, vtable: [14, 40, 4, 12, 20, 28, 36],
  fields: [
    { path: 'bytes', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bytesMax', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'indexBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'indexBytesMax', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'behind', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeBehindLayout },
  ],
}

export const storeStatsLayout: Layout = {
  name: 'StoreStats', isResponse: false, tableBytes: 152, vtable: [58, 152, 4, 12, 20, 28, 36, 44, 148, 100, 104, 149, 52, 60, 68, 76, 108, 84, 92, 112, 116, 150, 120, 124, 128, 132, 136, 140, 144],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'capacityBytes', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'availableBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'usedBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionCount', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'leaderCount', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isBusy', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'snapshotsReceiving', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'snapshotsSending', slot: 20, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isDiskFull', slot: 22, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reserveBytes', slot: 24, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wallMs', slot: 26, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionHeartbeatMs', slot: 28, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resolvedTs', slot: 30, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heldBy', slot: 32, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => holdingLockLayout },
    { path: 'regionSplitBytes', slot: 34, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionSplitKeys', slot: 36, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'load', slot: 38, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => storeLoadLayout },
    { path: 'traffic', slot: 40, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => trafficLayout },
    { path: 'hasV1Transactions', slot: 42, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'links', slot: 44, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => peerLinkLayout },
    { path: 'unstableStoreIds', slot: 46, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stalledReplicas', slot: 48, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => stalledReplicaLayout },
    { path: 'stalledReplicaCount', slot: 50, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'inconsistentReplicas', slot: 52, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => inconsistentReplicaLayout },
    { path: 'conditions', slot: 54, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => reportedConditionLayout },
    { path: 'keptLog', slot: 56, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => keptLogLayout },
  ],
}

export const downPeerLayout: Layout = {
  name: 'DownPeer', isResponse: false, tableBytes: 36, vtable: [8, 36, 4, 28],
  fields: [
    { path: 'peer', slot: 4, bytes: 24, kind: FieldKind.Struct, required: true, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'downSeconds', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const regionBeatLayout: Layout = {
  name: 'RegionBeat', isResponse: false, tableBytes: 80, vtable: [26, 80, 60, 4, 28, 64, 68, 36, 44, 52, 76, 72, 77],
  fields: [
    { path: 'region', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'leader', slot: 6, bytes: 24, kind: FieldKind.Struct, required: true, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'term', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'downPeers', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => downPeerLayout },
    { path: 'pendingPeers', slot: 12, bytes: 4, kind: FieldKind.Structs, required: false, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'approximateBytes', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'approximateKeys', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pendingProgress', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'unknownOperator', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requestsPerSecond', slot: 22, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isSizeUnknown', slot: 24, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const operatorLayout: Layout = {
  name: 'Operator', isResponse: false, tableBytes: 76, vtable: [22, 76, 72, 4, 12, 28, 60, 73, 64, 52, 68],
  fields: [
    { path: 'kind', slot: 4, bytes: 1, kind: FieldKind.Name, required: false, names: operatorKindNames, struct: undefined, table: undefined },
    { path: 'regionId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'epoch', slot: 8, bytes: 16, kind: FieldKind.Struct, required: false, names: undefined, struct: epochStruct, table: undefined },
    { path: 'peer', slot: 10, bytes: 24, kind: FieldKind.Struct, required: false, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'keys', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isForced', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peers', slot: 16, bytes: 4, kind: FieldKind.Structs, required: false, names: undefined, struct: peerRefStruct, table: undefined },
    { path: 'target', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'loadShares', slot: 20, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const memberLayout: Layout = {
  name: 'Member', isResponse: false, tableBytes: 40, vtable: [18, 40, 20, 4, 24, 28, 36, 32, 12],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'memberId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'clientUrls', slot: 8, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peerUrls', slot: 10, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isLeader', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'role', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'leaderPriority', slot: 16, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const splitIdsLayout: Layout = {
  name: 'SplitIds', isResponse: false, tableBytes: 16, vtable: [8, 16, 4, 12],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peerIds', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getMembersResponseLayout: Layout = {
  name: 'GetMembersResponse', isResponse: true, tableBytes: 36, vtable: [14, 36, 28, 4, 32, 12, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'clusterId', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'members', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => memberLayout },
    { path: 'generation', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'historyMark', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const bootstrappedResponseLayout: Layout = {
  name: 'BootstrappedResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'bootstrapped', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const bootstrapRequestLayout: Layout = {
  name: 'BootstrapRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'store', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'region', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const allocIdRequestLayout: Layout = {
  name: 'AllocIdRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'count', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const allocIdResponseLayout: Layout = {
  name: 'AllocIdResponse', isResponse: true, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'first', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pdPositionLayout: Layout = {
  name: 'PdPosition', isResponse: false, tableBytes: 44, vtable: [14, 44, 4, 12, 20, 28, 36],
  fields: [
    { path: 'generation', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'epoch', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'token', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'idBound', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoBoundMs', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const putStoreRequestLayout: Layout = {
  name: 'PutStoreRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 24, 4, 16, 20],
  fields: [
    { path: 'store', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'force', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'incarnation', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'previous', slot: 10, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'position', slot: 12, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => pdPositionLayout },
  ],
}

export const getStoresRequestLayout: Layout = {
  name: 'GetStoresRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'allowsFollower', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storesResponseLayout: Layout = {
  name: 'StoresResponse', isResponse: true, tableBytes: 24, vtable: [12, 24, 12, 16, 4, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'stores', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'silentMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isPreparing', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeHeartbeatResponseLayout: Layout = {
  name: 'StoreHeartbeatResponse', isResponse: true, tableBytes: 120, vtable: [56, 120, 52, 56, 60, 64, 4, 12, 20, 68, 72, 116, 76, 80, 84, 117, 28, 88, 118, 92, 36, 96, 100, 44, 104, 108, 112, 119],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'stores', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'fullStoreIds', slot: 8, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lowStoreIds', slot: 10, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'features', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoBoundMs', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'safePoint', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pollMs', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'position', slot: 20, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => pdPositionLayout },
    { path: 'hasV1Transactions', slot: 22, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'placementDigest', slot: 24, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'barredStoreIds', slot: 26, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hostParents', slot: 28, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hasLogTask', slot: 30, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'historySinceMs', slot: 32, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoGapsMs', slot: 34, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hasEndedLogTask', slot: 36, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'slowScore', slot: 38, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rewoundMs', slot: 40, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'registry', slot: 42, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resourceControl', slot: 44, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => resourceControlLayout },
    { path: 'recoveredMs', slot: 46, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storesDigest', slot: 48, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sampledRowsMax', slot: 50, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'downStoreIds', slot: 52, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keepsClosure', slot: 54, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const pollOperatorsResponseLayout: Layout = {
  name: 'PollOperatorsResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'operators', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => operatorLayout },
    { path: 'pollMs', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeHeartbeatRequestLayout: Layout = {
  name: 'StoreHeartbeatRequest', isResponse: false, tableBytes: 40, vtable: [16, 40, 28, 4, 12, 32, 20, 36],
  fields: [
    { path: 'stats', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => storeStatsLayout },
    { path: 'incarnation', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoBoundMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'position', slot: 10, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => pdPositionLayout },
    { path: 'registryRevision', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storesDigest', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const ledRegionsLayout: Layout = {
  name: 'LedRegions', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 12, 20],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'digest', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const regionHeartbeatRequestLayout: Layout = {
  name: 'RegionHeartbeatRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'beats', slot: 4, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => regionBeatLayout },
    { path: 'led', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => ledRegionsLayout },
  ],
}

export const regionHeartbeatResponseLayout: Layout = {
  name: 'RegionHeartbeatResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'operators', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => operatorLayout },
    { path: 'knowsAll', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const askSplitRequestLayout: Layout = {
  name: 'AskSplitRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'region', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const askSplitResponseLayout: Layout = {
  name: 'AskSplitResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'ids', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => splitIdsLayout },
  ],
}

export const reportSplitRequestLayout: Layout = {
  name: 'ReportSplitRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'regions', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isAutomatic', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keyRequestLayout: Layout = {
  name: 'KeyRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'key', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const regionIdRequestLayout: Layout = {
  name: 'RegionIdRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const routeResponseLayout: Layout = {
  name: 'RouteResponse', isResponse: true, tableBytes: 28, vtable: [12, 28, 20, 24, 4, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'route', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heardStoreId', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heardMsAgo', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const scanRegionsRequestLayout: Layout = {
  name: 'ScanRegionsRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'start', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limit', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const scanRegionsResponseLayout: Layout = {
  name: 'ScanRegionsResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'routes', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'heardStoreIds', slot: 8, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heardMsAgo', slot: 10, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const tsoRequestLayout: Layout = {
  name: 'TsoRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'count', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const tsoResponseLayout: Layout = {
  name: 'TsoResponse', isResponse: true, tableBytes: 40, vtable: [16, 40, 28, 4, 32, 36, 12, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'physicalMs', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'logical', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'historyMark', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wallMs', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const addOperatorRequestLayout: Layout = {
  name: 'AddOperatorRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'operator', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => operatorLayout },
  ],
}

export const storeHealthLayout: Layout = {
  name: 'StoreHealth', isResponse: false, tableBytes: 40, vtable: [16, 40, 4, 28, 12, 36, 20, 32],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'liveness', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'silentMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isLowSpace', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'clockAheadMs', slot: 12, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stats', slot: 14, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => storeStatsLayout },
  ],
}

export const healthProblemLayout: Layout = {
  name: 'HealthProblem', isResponse: false, tableBytes: 32, vtable: [16, 32, 12, 4, 16, 20, 24, 28],
  fields: [
    { path: 'kind', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'subject', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'text', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'advice', slot: 10, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeIds', slot: 12, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'member', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const healthResponseLayout: Layout = {
  name: 'HealthResponse', isResponse: true, tableBytes: 96, vtable: [30, 96, 84, 4, 12, 20, 28, 36, 44, 52, 60, 68, 88, 92, 76],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'regions', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withoutLeader', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withMissingReplicas', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withPendingReplicas', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withDownReplicas', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withExtraReplicas', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'learners', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'holes', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'countedMsAgo', slot: 22, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stores', slot: 24, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeHealthLayout },
    { path: 'problems', slot: 26, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => healthProblemLayout },
    { path: 'problemCount', slot: 28, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const joinMemberRequestLayout: Layout = {
  name: 'JoinMemberRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 4, 16, 20, 24],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'token', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'clientUrls', slot: 8, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'peerUrls', slot: 10, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isJoining', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const joinMemberResponseLayout: Layout = {
  name: 'JoinMemberResponse', isResponse: true, tableBytes: 44, vtable: [20, 44, 20, 24, 28, 32, 4, 12, 36, 40],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'verdict', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'token', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'memberId', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'members', slot: 16, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => memberLayout },
    { path: 'founders', slot: 18, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const replaceMemberRequestLayout: Layout = {
  name: 'ReplaceMemberRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'peerUrls', slot: 6, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const replaceMemberResponseLayout: Layout = {
  name: 'ReplaceMemberResponse', isResponse: true, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'memberId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const gcBarrierLayout: Layout = {
  name: 'GcBarrier', isResponse: false, tableBytes: 36, vtable: [14, 36, 28, 4, 32, 12, 20],
  fields: [
    { path: 'owner', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'leftMs', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'unmovedMs', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getGcStatusRequestLayout: Layout = {
  name: 'GetGcStatusRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'isPoll', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setGcBarrierRequestLayout: Layout = {
  name: 'SetGcBarrierRequest', isResponse: false, tableBytes: 36, vtable: [14, 36, 28, 4, 32, 12, 20],
  fields: [
    { path: 'owner', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'ttlMs', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const raiseSafePointRequestLayout: Layout = {
  name: 'RaiseSafePointRequest', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 20, 12],
  fields: [
    { path: 'safePoint', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resetsAge', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const gcStatusResponseLayout: Layout = {
  name: 'GcStatusResponse', isResponse: true, tableBytes: 56, vtable: [20, 56, 44, 4, 12, 20, 48, 52, 28, 36],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'safePoint', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lifeTimeMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'now', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'barriers', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => gcBarrierLayout },
    { path: 'heldBy', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'requestedAgeMs', slot: 16, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'retainedTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const placementResponseLayout: Layout = {
  name: 'PlacementResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rules', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setPlacementRequestLayout: Layout = {
  name: 'SetPlacementRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'rules', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const placementCheckResponseLayout: Layout = {
  name: 'PlacementCheckResponse', isResponse: true, tableBytes: 44, vtable: [16, 44, 36, 4, 12, 20, 40, 28],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'regions', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'holes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'countedMsAgo', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'violations', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => healthProblemLayout },
    { path: 'violationCount', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setStoreLabelsRequestLayout: Layout = {
  name: 'SetStoreLabelsRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 4, 12],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'labels', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => labelLayout },
  ],
}

export const tokenDemandLayout: Layout = {
  name: 'TokenDemand', isResponse: false, tableBytes: 24, vtable: [10, 24, 20, 4, 12],
  fields: [
    { path: 'group', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'wanted', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'consumed', slot: 8, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const acquireTokensRequestLayout: Layout = {
  name: 'AcquireTokensRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'client', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'demands', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => tokenDemandLayout },
  ],
}

export const tokenGrantLayout: Layout = {
  name: 'TokenGrant', isResponse: false, tableBytes: 24, vtable: [12, 24, 12, 4, 16, 20],
  fields: [
    { path: 'group', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'tokens', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'trickleMs', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'burst', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const acquireTokensResponseLayout: Layout = {
  name: 'AcquireTokensResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'grants', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => tokenGrantLayout },
  ],
}

export const addMemberRequestLayout: Layout = {
  name: 'AddMemberRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const memberRequestLayout: Layout = {
  name: 'MemberRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'memberId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const setLeaderPriorityRequestLayout: Layout = {
  name: 'SetLeaderPriorityRequest', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'memberId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'priority', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const greetMemberRequestLayout: Layout = {
  name: 'GreetMemberRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'peerUrls', slot: 4, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'searchingStoreIds', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const greetMemberResponseLayout: Layout = {
  name: 'GreetMemberResponse', isResponse: true, tableBytes: 68, vtable: [28, 68, 44, 4, 48, 64, 12, 65, 52, 56, 60, 20, 28, 36],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'memberId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'members', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => memberLayout },
    { path: 'isRemoved', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'majorityRttMs', slot: 12, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isUnfit', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'degradation', slot: 16, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'machineNames', slot: 18, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'conditions', slot: 20, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => reportedConditionLayout },
    { path: 'syncMs', slot: 22, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'loopDelayMs', slot: 24, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'recentRttMs', slot: 26, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncRegionsRequestLayout: Layout = {
  name: 'SyncRegionsRequest', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 12, 20],
  fields: [
    { path: 'term', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sequence', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'copyFrom', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncRegionsResponseLayout: Layout = {
  name: 'SyncRegionsResponse', isResponse: true, tableBytes: 40, vtable: [16, 40, 28, 4, 12, 20, 32, 36],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'term', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sequence', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'behind', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'copyFrom', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'beats', slot: 14, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => regionBeatLayout },
  ],
}

export const syncHeatRequestLayout: Layout = {
  name: 'SyncHeatRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'untilMs', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncHeatResponseLayout: Layout = {
  name: 'SyncHeatResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'column', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const forwardHttpRequestLayout: Layout = {
  name: 'ForwardHttpRequest', isResponse: false, tableBytes: 32, vtable: [18, 32, 4, 8, 12, 16, 20, 24, 28],
  fields: [
    { path: 'method', slot: 4, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'path', slot: 6, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'search', slot: 8, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'body', slot: 10, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'trust', slot: 12, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'cursor', slot: 14, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sender', slot: 16, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const forwardHttpResponseLayout: Layout = {
  name: 'ForwardHttpResponse', isResponse: true, tableBytes: 24, vtable: [14, 24, 4, 8, 12, 16, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'code', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'contentType', slot: 8, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'body', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'cursor', slot: 12, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const planColumnLayout: Layout = {
  name: 'PlanColumn', isResponse: false, tableBytes: 12, vtable: [10, 12, 4, 8, 9],
  fields: [
    { path: 'id', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'type', slot: 6, bytes: 1, kind: FieldKind.Name, required: false, names: valueTypeNames, struct: undefined, table: undefined },
    { path: 'isHandle', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const planNodeLayout: Layout = {
  name: 'PlanNode', isResponse: false, tableBytes: 20, vtable: [14, 20, 16, 17, 4, 8, 12],
  fields: [
    { path: 'kind', slot: 4, bytes: 1, kind: FieldKind.Name, required: false, names: planNodeKindNames, struct: undefined, table: undefined },
    { path: 'type', slot: 6, bytes: 1, kind: FieldKind.Name, required: false, names: valueTypeNames, struct: undefined, table: undefined },
    { path: 'number', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'signature', slot: 10, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'value', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const planExpressionLayout: Layout = {
  name: 'PlanExpression', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'nodes', slot: 4, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => planNodeLayout },
    { path: 'aggregate', slot: 6, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'descending', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const planStepLayout: Layout = {
  name: 'PlanStep', isResponse: false, tableBytes: 20, vtable: [12, 20, 16, 4, 8, 12],
  fields: [
    { path: 'kind', slot: 4, bytes: 1, kind: FieldKind.Name, required: false, names: planStepKindNames, struct: undefined, table: undefined },
    { path: 'expressions', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => planExpressionLayout },
    { path: 'aggregates', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => planExpressionLayout },
    { path: 'limit', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const queryPlanLayout: Layout = {
  name: 'QueryPlan', isResponse: false, tableBytes: 24, vtable: [18, 24, 20, 21, 4, 8, 12, 16, 22],
  fields: [
    { path: 'isIndex', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'descending', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'columns', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => planColumnLayout },
    { path: 'steps', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => planStepLayout },
    { path: 'scanRowsMax', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'partsMax', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isPart', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const resultColumnLayout: Layout = {
  name: 'ResultColumn', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'numbers', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ends', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'data', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const resultChunkLayout: Layout = {
  name: 'ResultChunk', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'rows', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'columns', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => resultColumnLayout },
  ],
}

export const queryResultLayout: Layout = {
  name: 'QueryResult', isResponse: false, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'chunks', slot: 4, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => resultChunkLayout },
    { path: 'failure', slot: 6, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tooLargeAt', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'splitKeys', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const queryRequestLayout: Layout = {
  name: 'QueryRequest', isResponse: false, tableBytes: 32, vtable: [18, 32, 4, 8, 12, 16, 20, 24, 28],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'at', slot: 6, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readAtLayout },
    { path: 'keyspace', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bounds', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'plan', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'skipsCache', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const queryResponseLayout: Layout = {
  name: 'QueryResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'result', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resume', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const raftBatchLayout: Layout = {
  name: 'RaftBatch', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'envelopes', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getRegistryResponseLayout: Layout = {
  name: 'GetRegistryResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'registry', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const restoreRegistryRequestLayout: Layout = {
  name: 'RestoreRegistryRequest', isResponse: false, tableBytes: 24, vtable: [14, 24, 12, 20, 21, 16, 4],
  fields: [
    { path: 'registry', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isCheck', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'renumbers', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'unnamedIds', slot: 10, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'restoreRun', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const restoreRegistryResponseLayout: Layout = {
  name: 'RestoreRegistryResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'warnings', slot: 6, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'renumbered', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getHistoryRequestLayout: Layout = {
  name: 'GetHistoryRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'keyspace', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getHistoryResponseLayout: Layout = {
  name: 'GetHistoryResponse', isResponse: true, tableBytes: 32, vtable: [12, 32, 28, 4, 12, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'beganTs', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pointTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tokensFromTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const syncRegistryRequestLayout: Layout = {
  name: 'SyncRegistryRequest', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'revision', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'recoveredMs', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const schedulerStatusLayout: Layout = {
  name: 'SchedulerStatus', isResponse: false, tableBytes: 20, vtable: [12, 20, 4, 16, 8, 12],
  fields: [
    { path: 'name', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isPaused', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'operators', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'verdict', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeProgressLayout: Layout = {
  name: 'StoreProgress', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'percent', slot: 4, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'secondsLeft', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeStatusLayout: Layout = {
  name: 'StoreStatus', isResponse: false, tableBytes: 80, vtable: [30, 80, 4, 52, 56, 12, 20, 28, 36, 60, 64, 68, 72, 44, 76],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'state', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'liveness', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'leaders', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regions', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionBytes', slot: 14, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requests', slot: 16, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'slowScore', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limit', slot: 20, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'leaderBar', slot: 22, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'progress', slot: 24, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => storeProgressLayout },
    { path: 'silentMs', slot: 26, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isInMaintenance', slot: 28, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const schedulingResponseLayout: Layout = {
  name: 'SchedulingResponse', isResponse: true, tableBytes: 28, vtable: [16, 28, 4, 24, 8, 12, 16, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'isPaused', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'unknown', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'schedulers', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => schedulerStatusLayout },
    { path: 'stores', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeStatusLayout },
    { path: 'hostParents', slot: 14, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const changeSchedulingRequestLayout: Layout = {
  name: 'ChangeSchedulingRequest', isResponse: false, tableBytes: 32, vtable: [16, 32, 12, 16, 20, 24, 4, 28],
  fields: [
    { path: 'action', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'scheduler', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'start', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'limit', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const operatorRecordLayout: Layout = {
  name: 'OperatorRecord', isResponse: false, tableBytes: 56, vtable: [24, 56, 4, 28, 32, 36, 40, 44, 48, 52, 12, 20],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'by', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 10, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'steps', slot: 12, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stepsDone', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'status', slot: 16, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'detail', slot: 18, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startedMsAgo', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tookMs', slot: 22, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getOperatorsRequestLayout: Layout = {
  name: 'GetOperatorsRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'regionIds', slot: 4, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const operatorsResponseLayout: Layout = {
  name: 'OperatorsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'operators', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => operatorRecordLayout },
  ],
}

export const rejectionLayout: Layout = {
  name: 'Rejection', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 12, 20],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const decisionRecordLayout: Layout = {
  name: 'DecisionRecord', isResponse: false, tableBytes: 24, vtable: [12, 24, 12, 4, 16, 20],
  fields: [
    { path: 'scheduler', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'msAgo', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'text', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'rejected', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => rejectionLayout },
  ],
}

export const explainRequestLayout: Layout = {
  name: 'ExplainRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'subject', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'name', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const explainResponseLayout: Layout = {
  name: 'ExplainResponse', isResponse: true, tableBytes: 28, vtable: [16, 28, 4, 8, 12, 16, 20, 24],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'facts', slot: 6, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'obstacles', slot: 8, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'decisions', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => decisionRecordLayout },
    { path: 'obstacleKinds', slot: 12, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stoppedMembers', slot: 14, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const scatterRegionsRequestLayout: Layout = {
  name: 'ScatterRegionsRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'regionIds', slot: 4, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'group', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'holder', slot: 8, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const scatterRegionsResponseLayout: Layout = {
  name: 'ScatterRegionsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'refused', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => rejectionLayout },
  ],
}

export const hotRegionLayout: Layout = {
  name: 'HotRegion', isResponse: false, tableBytes: 44, vtable: [14, 44, 4, 12, 20, 28, 36],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'reads', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writtenBytes', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const hotRegionsResponseLayout: Layout = {
  name: 'HotRegionsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'regions', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => hotRegionLayout },
  ],
}

export const snapshotBeginRequestLayout: Layout = {
  name: 'SnapshotBeginRequest', isResponse: false, tableBytes: 32, vtable: [14, 32, 4, 20, 24, 12, 28],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'envelope', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'snapshotId', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'totalBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isDelegated', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const snapshotChunkRequestLayout: Layout = {
  name: 'SnapshotChunkRequest', isResponse: false, tableBytes: 24, vtable: [12, 24, 12, 4, 16, 20],
  fields: [
    { path: 'snapshotId', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'sequence', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'crc32c', slot: 10, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const snapshotEndRequestLayout: Layout = {
  name: 'SnapshotEndRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 4, 16],
  fields: [
    { path: 'snapshotId', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'chunks', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'crc32c', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const warmLogRequestLayout: Layout = {
  name: 'WarmLogRequest', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'fromIndex', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getLogNeedsRequestLayout: Layout = {
  name: 'GetLogNeedsRequest', isResponse: false, tableBytes: 8, vtable: [6, 8, 4],
  fields: [
    { path: 'regionIds', slot: 4, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getLogNeedsResponseLayout: Layout = {
  name: 'GetLogNeedsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'firstIndexes', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const delegateSnapshotRequestLayout: Layout = {
  name: 'DelegateSnapshotRequest', isResponse: false, tableBytes: 16, vtable: [12, 16, 4, 8, 12, 13],
  fields: [
    { path: 'envelope', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'snapshotId', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isFirst', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hasLeisure', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const delegateSnapshotResponseLayout: Layout = {
  name: 'DelegateSnapshotResponse', isResponse: true, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'isDone', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sentBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyStoreRequestLayout: Layout = {
  name: 'SurveyStoreRequest', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'generation', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'afterRegionId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyStoreResponseLayout: Layout = {
  name: 'SurveyStoreResponse', isResponse: true, tableBytes: 124, vtable: [44, 124, 92, 4, 96, 12, 20, 100, 104, 28, 36, 108, 120, 44, 52, 60, 112, 121, 68, 76, 116, 84],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'clusterId', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'store', slot: 8, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'incarnation', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'generation', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'pdAnswers', slot: 14, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'knownStores', slot: 16, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => storeMetaLayout },
    { path: 'idMax', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'timestampMs', slot: 20, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regions', slot: 22, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'more', slot: 24, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'features', slot: 26, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'safePoint', slot: 28, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'historySinceMs', slot: 30, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoGapsMs', slot: 32, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hadLogTask', slot: 34, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tsoBoundMs', slot: 36, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rewoundMs', slot: 38, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'registry', slot: 40, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'recoveredMs', slot: 42, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const reportSyncedRequestLayout: Layout = {
  name: 'ReportSyncedRequest', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'incarnation', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const witnessStoreLayout: Layout = {
  name: 'WitnessStore', isResponse: false, tableBytes: 16, vtable: [8, 16, 4, 12],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'address', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const reportSyncedResponseLayout: Layout = {
  name: 'ReportSyncedResponse', isResponse: true, tableBytes: 28, vtable: [12, 28, 20, 4, 12, 24],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'incarnation', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'stores', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => witnessStoreLayout },
  ],
}

export const lockInfoLayout: Layout = {
  name: 'LockInfo', isResponse: false, tableBytes: 60, vtable: [26, 60, 44, 4, 48, 12, 20, 56, 28, 57, 36, 52, 58],
  fields: [
    { path: 'primaryLock', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockVersion', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'key', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockTtl', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'txnSize', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockType', slot: 14, bytes: 1, kind: FieldKind.Name, required: false, names: lockedByNames, struct: undefined, table: undefined },
    { path: 'lockForUpdateTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'useAsyncCommit', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'minCommitTs', slot: 20, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'secondaries', slot: 22, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isGuarded', slot: 24, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const waitForEntryLayout: Layout = {
  name: 'WaitForEntry', isResponse: false, tableBytes: 28, vtable: [12, 28, 4, 12, 20, 24],
  fields: [
    { path: 'txn', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitForTxn', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'key', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tag', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keyErrorLayout: Layout = {
  name: 'KeyError', isResponse: false, tableBytes: 60, vtable: [30, 60, 56, 36, 40, 44, 4, 12, 20, 28, 57, 58, 59, 48, 52],
  fields: [
    { path: 'kind', slot: 4, bytes: 1, kind: FieldKind.Name, required: false, names: keyErrorKindNames, struct: undefined, table: undefined },
    { path: 'lock', slot: 6, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
    { path: 'key', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'primary', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'conflictTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'minCommitTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'conflict', slot: 20, bytes: 1, kind: FieldKind.Name, required: false, names: conflictReasonNames, struct: undefined, table: undefined },
    { path: 'assertion', slot: 22, bytes: 1, kind: FieldKind.Name, required: false, names: assertionNames, struct: undefined, table: undefined },
    { path: 'cause', slot: 24, bytes: 1, kind: FieldKind.Name, required: false, names: abortCauseNames, struct: undefined, table: undefined },
    { path: 'detail', slot: 26, bytes: 4, kind: FieldKind.String, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitChain', slot: 28, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => waitForEntryLayout },
  ],
}

export const readAtLayout: Layout = {
  name: 'ReadAt', isResponse: false, tableBytes: 28, vtable: [22, 28, 4, 20, 12, 16, 21, 22, 23, 24, 25],
  fields: [
    { path: 'ts', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isolation', slot: 6, bytes: 1, kind: FieldKind.Name, required: false, names: isolationNames, struct: undefined, table: undefined },
    { path: 'resolvedLocks', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'committedLocks', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isReplicaRead', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'needCommitTs', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isEstimated', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isIssued', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'checksDestructions', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const readStatisticsLayout: Layout = {
  name: 'ReadStatistics', isResponse: false, tableBytes: 28, vtable: [10, 28, 4, 12, 20],
  fields: [
    { path: 'processedVersions', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'processedVersionsSize', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'totalVersions', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvGetRequestLayout: Layout = {
  name: 'KvGetRequest', isResponse: false, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'at', slot: 6, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readAtLayout },
    { path: 'keys', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'obtainsTs', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvGetResponseLayout: Layout = {
  name: 'KvGetResponse', isResponse: true, tableBytes: 40, vtable: [20, 40, 12, 16, 20, 24, 28, 32, 36, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'errors', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'keysRead', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'statistics', slot: 14, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readStatisticsLayout },
    { path: 'waterfall', slot: 16, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => waterfallLayout },
    { path: 'readTs', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvScanRequestLayout: Layout = {
  name: 'KvScanRequest', isResponse: false, tableBytes: 32, vtable: [22, 32, 4, 8, 12, 16, 28, 20, 29, 24, 30],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'at', slot: 6, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readAtLayout },
    { path: 'start', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isReverse', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rowsMax', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keysOnly', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sampleStep', slot: 18, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'obtainsTs', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvScanResponseLayout: Layout = {
  name: 'KvScanResponse', isResponse: true, tableBytes: 36, vtable: [18, 36, 12, 16, 20, 24, 28, 32, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'errors', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'resume', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'statistics', slot: 14, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readStatisticsLayout },
    { path: 'readTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvPrewriteRequestLayout: Layout = {
  name: 'KvPrewriteRequest', isResponse: false, tableBytes: 116, vtable: [48, 116, 76, 80, 84, 4, 12, 108, 109, 110, 20, 28, 36, 44, 52, 88, 111, 60, 92, 112, 68, 96, 100, 104],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'mutations', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'primary', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forUpdateTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'skipConstraintCheck', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isRetryRequest', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'assertionLevel', slot: 18, bytes: 1, kind: FieldKind.Name, required: false, names: assertionLevelNames, struct: undefined, table: undefined },
    { path: 'generation', slot: 20, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockTtl', slot: 22, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'txnSize', slot: 24, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'minCommitTs', slot: 26, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'maxCommitTs', slot: 28, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'secondaries', slot: 30, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tryOnePc', slot: 32, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'txnSource', slot: 34, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitMs', slot: 36, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'obtainsTs', slot: 38, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'readTs', slot: 40, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'readKeys', slot: 42, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'readBounds', slot: 44, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'readRegions', slot: 46, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => readRegionLayout },
  ],
}

export const readRegionLayout: Layout = {
  name: 'ReadRegion', isResponse: false, tableBytes: 52, vtable: [16, 52, 4, 12, 28, 36, 44, 48],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'epoch', slot: 6, bytes: 16, kind: FieldKind.Struct, required: true, names: undefined, struct: epochStruct, table: undefined },
    { path: 'peerId', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'storeId', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keys', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ranges', slot: 14, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvPrewriteResponseLayout: Layout = {
  name: 'KvPrewriteResponse', isResponse: true, tableBytes: 28, vtable: [12, 28, 20, 24, 4, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'minCommitTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'onePcCommitTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const lockKeyLayout: Layout = {
  name: 'LockKey', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'key', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'shouldNotExist', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const lockedKeyLayout: Layout = {
  name: 'LockedKey', isResponse: false, tableBytes: 20, vtable: [10, 20, 16, 12, 4],
  fields: [
    { path: 'exists', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'value', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockedWithConflictTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvPessimisticLockRequestLayout: Layout = {
  name: 'KvPessimisticLockRequest', isResponse: false, tableBytes: 56, vtable: [28, 56, 36, 40, 44, 4, 12, 20, 28, 52, 53, 54, 55, 48],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockKeyLayout },
    { path: 'primary', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forUpdateTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockTtl', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'minCommitTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'returnValues', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'checkExistence', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockOnlyIfExists', slot: 22, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'allowLockWithConflict', slot: 24, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitMs', slot: 26, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvPessimisticLockResponseLayout: Layout = {
  name: 'KvPessimisticLockResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'locked', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockedKeyLayout },
  ],
}

export const kvPessimisticRollbackRequestLayout: Layout = {
  name: 'KvPessimisticRollbackRequest', isResponse: false, tableBytes: 28, vtable: [12, 28, 20, 24, 4, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forUpdateTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvTxnHeartBeatRequestLayout: Layout = {
  name: 'KvTxnHeartBeatRequest', isResponse: false, tableBytes: 36, vtable: [14, 36, 28, 32, 4, 12, 20],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'primary', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'adviseLockTtl', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'minCommitTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvTxnHeartBeatResponseLayout: Layout = {
  name: 'KvTxnHeartBeatResponse', isResponse: true, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'lockTtl', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCheckTxnStatusRequestLayout: Layout = {
  name: 'KvCheckTxnStatusRequest', isResponse: false, tableBytes: 40, vtable: [22, 40, 28, 32, 4, 12, 20, 36, 37, 38, 39],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'primary', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'callerStartTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'currentTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rollbackIfNotExist', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'forceSyncCommit', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'resolvingPessimisticLock', slot: 18, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'verifyIsPrimary', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCheckTxnStatusResponseLayout: Layout = {
  name: 'KvCheckTxnStatusResponse', isResponse: true, tableBytes: 36, vtable: [16, 36, 20, 24, 32, 4, 12, 28],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'action', slot: 8, bytes: 1, kind: FieldKind.Name, required: false, names: txnActionNames, struct: undefined, table: undefined },
    { path: 'lockTtl', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lock', slot: 14, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
  ],
}

export const kvCheckSecondaryLocksRequestLayout: Layout = {
  name: 'KvCheckSecondaryLocksRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCheckSecondaryLocksResponseLayout: Layout = {
  name: 'KvCheckSecondaryLocksResponse', isResponse: true, tableBytes: 24, vtable: [12, 24, 12, 16, 20, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'locks', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
    { path: 'commitTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCommitRequestLayout: Layout = {
  name: 'KvCommitRequest', isResponse: false, tableBytes: 28, vtable: [12, 28, 20, 24, 4, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const keyErrorsResponseLayout: Layout = {
  name: 'KeyErrorsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
  ],
}

export const kvCleanupRequestLayout: Layout = {
  name: 'KvCleanupRequest', isResponse: false, tableBytes: 28, vtable: [12, 28, 20, 24, 4, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'currentTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvBatchRollbackRequestLayout: Layout = {
  name: 'KvBatchRollbackRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvScanLockRequestLayout: Layout = {
  name: 'KvScanLockRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 16, 20, 4, 24],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'maxTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'locksMax', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvScanLockResponseLayout: Layout = {
  name: 'KvScanLockResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'locks', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
    { path: 'resume', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCheckReadsRequestLayout: Layout = {
  name: 'KvCheckReadsRequest', isResponse: false, tableBytes: 36, vtable: [16, 36, 20, 4, 12, 24, 28, 32],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'readTs', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'keys', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'bounds', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'passedLocks', slot: 14, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvCheckReadsResponseLayout: Layout = {
  name: 'KvCheckReadsResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
    { path: 'resume', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const txnFateLayout: Layout = {
  name: 'TxnFate', isResponse: false, tableBytes: 20, vtable: [8, 20, 4, 12],
  fields: [
    { path: 'startTs', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'commitTs', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvResolveLockRequestLayout: Layout = {
  name: 'KvResolveLockRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'fates', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => txnFateLayout },
    { path: 'keys', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvFlushRequestLayout: Layout = {
  name: 'KvFlushRequest', isResponse: false, tableBytes: 56, vtable: [22, 56, 36, 40, 44, 4, 12, 20, 52, 28, 48],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'mutations', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'primary', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'generation', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lockTtl', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'assertionLevel', slot: 16, bytes: 1, kind: FieldKind.Name, required: false, names: assertionLevelNames, struct: undefined, table: undefined },
    { path: 'txnSource', slot: 18, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitMs', slot: 20, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvBufferGetRequestLayout: Layout = {
  name: 'KvBufferGetRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 12, 16, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'startTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvBufferGetResponseLayout: Layout = {
  name: 'KvBufferGetResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'rows', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'keysRead', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvInspectRequestLayout: Layout = {
  name: 'KvInspectRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'key', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'versionsMax', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvInspectResponseLayout: Layout = {
  name: 'KvInspectResponse', isResponse: true, tableBytes: 24, vtable: [14, 24, 4, 8, 12, 16, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'lock', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'writes', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'values', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'more', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvDeleteRangeRequestLayout: Layout = {
  name: 'KvDeleteRangeRequest', isResponse: false, tableBytes: 28, vtable: [14, 28, 12, 16, 20, 24, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isUnsafe', slot: 10, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sealTs', slot: 12, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvSealRangeRequestLayout: Layout = {
  name: 'KvSealRangeRequest', isResponse: false, tableBytes: 36, vtable: [18, 36, 12, 16, 20, 4, 24, 32, 28],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sealTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'holdMs', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isRenewal', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'elapsedMs', slot: 16, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const reportWaitsRequestLayout: Layout = {
  name: 'ReportWaitsRequest', isResponse: false, tableBytes: 24, vtable: [12, 24, 4, 20, 12, 16],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isAll', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'began', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => waitForEntryLayout },
    { path: 'ended', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => waitForEntryLayout },
  ],
}

export const deadlockLayout: Layout = {
  name: 'Deadlock', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'at', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'chain', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => waitForEntryLayout },
  ],
}

export const reportWaitsResponseLayout: Layout = {
  name: 'ReportWaitsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'deadlocks', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => deadlockLayout },
  ],
}

export const listLockWaitsRequestLayout: Layout = {
  name: 'ListLockWaitsRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'queuesMax', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitersMax', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const lockWaiterLayout: Layout = {
  name: 'LockWaiter', isResponse: false, tableBytes: 32, vtable: [12, 32, 4, 12, 20, 28],
  fields: [
    { path: 'txn', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitedMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitForTxn', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tag', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const lockQueueLayout: Layout = {
  name: 'LockQueue', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'key', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waiting', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waiters', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockWaiterLayout },
  ],
}

export const listLockWaitsResponseLayout: Layout = {
  name: 'ListLockWaitsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'queues', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockQueueLayout },
  ],
}

export const surveyLocksRequestLayout: Layout = {
  name: 'SurveyLocksRequest', isResponse: false, tableBytes: 20, vtable: [10, 20, 4, 12, 16],
  fields: [
    { path: 'maxTs', slot: 4, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'spans', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wantsDigests', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyLocksResponseLayout: Layout = {
  name: 'SurveyLocksResponse', isResponse: true, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'clean', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'digests', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const replicaReadLayout: Layout = {
  name: 'ReplicaRead', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'at', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => readAtLayout },
    { path: 'keys', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isRange', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvReadIndexRequestLayout: Layout = {
  name: 'KvReadIndexRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'reads', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => replicaReadLayout },
    { path: 'obtainsTs', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const blockedReadLayout: Layout = {
  name: 'BlockedRead', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'at', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'errors', slot: 6, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => keyErrorLayout },
  ],
}

export const kvReadIndexResponseLayout: Layout = {
  name: 'KvReadIndexResponse', isResponse: true, tableBytes: 28, vtable: [12, 28, 20, 4, 24, 12],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'index', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'blocked', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => blockedReadLayout },
    { path: 'readTs', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const safeTsChangeLayout: Layout = {
  name: 'SafeTsChange', isResponse: false, tableBytes: 48, vtable: [16, 48, 4, 12, 20, 28, 44, 36],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'term', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'index', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'ts', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isOpen', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'version', slot: 14, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const tellSafeTsRequestLayout: Layout = {
  name: 'TellSafeTsRequest', isResponse: false, tableBytes: 28, vtable: [12, 28, 4, 24, 12, 20],
  fields: [
    { path: 'sequence', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isAll', slot: 6, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'closedTs', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'changes', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => safeTsChangeLayout },
  ],
}

export const tellSafeTsResponseLayout: Layout = {
  name: 'TellSafeTsResponse', isResponse: true, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'doubted', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getSafeTsRequestLayout: Layout = {
  name: 'GetSafeTsRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'start', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getSafeTsResponseLayout: Layout = {
  name: 'GetSafeTsResponse', isResponse: true, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'safeTs', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvWatchRequestLayout: Layout = {
  name: 'KvWatchRequest', isResponse: false, tableBytes: 48, vtable: [22, 48, 20, 24, 28, 4, 32, 12, 36, 40, 44],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'start', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 8, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'after', slot: 10, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'afterKey', slot: 12, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'wanted', slot: 14, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'waitMs', slot: 16, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bounds', slot: 18, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'withOldValues', slot: 20, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const kvWatchResponseLayout: Layout = {
  name: 'KvWatchResponse', isResponse: true, tableBytes: 44, vtable: [20, 44, 20, 24, 4, 28, 32, 36, 12, 40],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'changes', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'next', slot: 8, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'nextKey', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'heldBy', slot: 12, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
    { path: 'alsoHeldBy', slot: 14, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => lockInfoLayout },
    { path: 'ingestedTs', slot: 16, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'oldValues', slot: 18, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const checkRegionRequestLayout: Layout = {
  name: 'CheckRegionRequest', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'context', slot: 4, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => requestContextLayout },
    { path: 'safePoint', slot: 6, bytes: 8, kind: FieldKind.U64Big, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const replicaVerdictLayout: Layout = {
  name: 'ReplicaVerdict', isResponse: false, tableBytes: 20, vtable: [10, 20, 4, 12, 16],
  fields: [
    { path: 'storeId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'verdict', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'detail', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
  ],
}

export const checkRegionResponseLayout: Layout = {
  name: 'CheckRegionResponse', isResponse: true, tableBytes: 24, vtable: [12, 24, 12, 16, 4, 20],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'region', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'index', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'replicas', slot: 10, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => replicaVerdictLayout },
  ],
}

export const checkOutcomeLayout: Layout = {
  name: 'CheckOutcome', isResponse: false, tableBytes: 12, vtable: [8, 12, 8, 4],
  fields: [
    { path: 'isComplete', slot: 4, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'differingStoreIds', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const getDigestRequestLayout: Layout = {
  name: 'GetDigestRequest', isResponse: false, tableBytes: 24, vtable: [10, 24, 4, 12, 20],
  fields: [
    { path: 'regionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'index', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'outcome', slot: 8, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => checkOutcomeLayout },
  ],
}

export const getDigestResponseLayout: Layout = {
  name: 'GetDigestResponse', isResponse: true, tableBytes: 20, vtable: [12, 20, 4, 8, 12, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'state', slot: 6, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'reason', slot: 8, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'parts', slot: 10, bytes: 4, kind: FieldKind.Strings, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyReplicasRequestLayout: Layout = {
  name: 'SurveyReplicasRequest', isResponse: false, tableBytes: 12, vtable: [6, 12, 4],
  fields: [
    { path: 'afterRegionId', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const replicaReportLayout: Layout = {
  name: 'ReplicaReport', isResponse: false, tableBytes: 44, vtable: [20, 44, 36, 4, 12, 20, 40, 41, 42, 28],
  fields: [
    { path: 'region', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'peerId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lastTerm', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lastIndex', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'hasTail', slot: 12, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isLeader', slot: 14, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'isDamaged', slot: 16, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'mergesInto', slot: 18, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const surveyReplicasResponseLayout: Layout = {
  name: 'SurveyReplicasResponse', isResponse: true, tableBytes: 20, vtable: [10, 20, 12, 4, 16],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'replicas', slot: 8, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => replicaReportLayout },
  ],
}

export const salvageRequestLayout: Layout = {
  name: 'SalvageRequest', isResponse: false, tableBytes: 32, vtable: [14, 32, 20, 4, 12, 24, 28],
  fields: [
    { path: 'action', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'regionId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'lastIndex', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'bounds', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'version', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const compactRangeRequestLayout: Layout = {
  name: 'CompactRangeRequest', isResponse: false, tableBytes: 16, vtable: [10, 16, 4, 8, 12],
  fields: [
    { path: 'start', slot: 4, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'end', slot: 6, bytes: 4, kind: FieldKind.Bytes, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'isPoll', slot: 8, bytes: 1, kind: FieldKind.Bool, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const compactRangeResponseLayout: Layout = {
  name: 'CompactRangeResponse', isResponse: true, tableBytes: 24, vtable: [12, 24, 12, 16, 20, 4],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'pending', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failed', slot: 8, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'diskBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeVitalsRequestLayout: Layout = {
  name: 'StoreVitalsRequest', isResponse: false, tableBytes: 12, vtable: [8, 12, 4, 8],
  fields: [
    { path: 'slowMax', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'slowWithinMs', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const requestLatenciesLayout: Layout = {
  name: 'RequestLatencies', isResponse: false, tableBytes: 40, vtable: [16, 40, 28, 32, 4, 12, 20, 36],
  fields: [
    { path: 'kind', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'buckets', slot: 6, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'count', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'sumMs', slot: 10, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'errors', slot: 12, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failedBuckets', slot: 14, bytes: 4, kind: FieldKind.U64s, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const processLoadLayout: Layout = {
  name: 'ProcessLoad', isResponse: false, tableBytes: 32, vtable: [12, 32, 4, 28, 12, 20],
  fields: [
    { path: 'cpuMs', slot: 4, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'cores', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'residentBytes', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'memoryBytes', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const coprocessorLoadLayout: Layout = {
  name: 'CoprocessorLoad', isResponse: false, tableBytes: 40, vtable: [14, 40, 4, 12, 20, 28, 36],
  fields: [
    { path: 'succeeded', slot: 4, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'failed', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'processMs', slot: 8, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'rows', slot: 10, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'tasks', slot: 12, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const slowRequestLayout: Layout = {
  name: 'SlowRequest', isResponse: false, tableBytes: 36, vtable: [18, 36, 12, 16, 4, 20, 24, 28, 32],
  fields: [
    { path: 'kind', slot: 4, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'msAgo', slot: 6, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'regionId', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'key', slot: 10, bytes: 4, kind: FieldKind.Bytes, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'client', slot: 12, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'outcome', slot: 14, bytes: 4, kind: FieldKind.String, required: true, names: undefined, struct: undefined, table: undefined },
    { path: 'waterfall', slot: 16, bytes: 4, kind: FieldKind.Table, required: true, names: undefined, struct: undefined, table: () => waterfallLayout },
  ],
}

export const feedLoadLayout: Layout = {
  name: 'FeedLoad', isResponse: false, tableBytes: 16, vtable: [8, 16, 12, 4],
  fields: [
    { path: 'subscriptions', slot: 4, bytes: 4, kind: FieldKind.U32, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'delayMs', slot: 6, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
  ],
}

export const storeVitalsResponseLayout: Layout = {
  name: 'StoreVitalsResponse', isResponse: true, tableBytes: 52, vtable: [22, 52, 28, 4, 12, 20, 32, 36, 40, 44, 48],
  fields: [
    { path: 'error', slot: 4, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => serverErrorLayout },
    { path: 'storeId', slot: 6, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'uptimeMs', slot: 8, bytes: 8, kind: FieldKind.U64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'slowThresholdMs', slot: 10, bytes: 8, kind: FieldKind.F64, required: false, names: undefined, struct: undefined, table: undefined },
    { path: 'requests', slot: 12, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => requestLatenciesLayout },
    { path: 'slow', slot: 14, bytes: 4, kind: FieldKind.Tables, required: false, names: undefined, struct: undefined, table: () => slowRequestLayout },
    { path: 'process', slot: 16, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => processLoadLayout },
    { path: 'coprocessor', slot: 18, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => coprocessorLoadLayout },
    { path: 'feeds', slot: 20, bytes: 4, kind: FieldKind.Table, required: false, names: undefined, struct: undefined, table: () => feedLoadLayout },
  ],
}
