/** Samples of transactions for samples.ts. */
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId, ts } from '../../src/common/ids.js'
import type { KeyError, LockInfo } from '../../src/common/keys/key-error.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import type { Mutation } from '../../src/mvcc/commands.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import type { RequestContext } from '../../src/wire/messages.js'
import type { TxnRequests, TxnResponses } from '../../src/wire/txn-messages.js'

const context: RequestContext = {
  regionId: regionId(2),
  epoch: { confVer: 3, version: 4 },
  peerId: peerId(5),
  timeoutMs: 4_000,
  extras: undefined,
}
const key = utf8('x-key')
const primary = utf8('x-primary')
const startTs = ts(460_000_000_000_000_001n)
const commitTs = ts(2n ** 63n + 5n)
const lock: LockInfo = {
  primaryLock: primary,
  lockVersion: startTs,
  key,
  lockTtl: 3_000n,
  txnSize: 2n ** 64n - 1n,
  lockType: 'PessimisticLock',
  lockForUpdateTs: commitTs,
  useAsyncCommit: true,
  isGuarded: true,
  minCommitTs: commitTs,
  secondaries: [key, emptyBytes],
}
const at: ReadAt = {
  ts: tsMax,
  isolation: 'SI',
  resolvedLocks: [startTs, commitTs],
  committedLocks: [],
  isReplicaRead: true,
  needCommitTs: false,
  isEstimated: false,
  isIssued: true,
  checksDestructions: true,
}
const bareAt: ReadAt = {
  ts: startTs,
  isolation: 'RcCheckTs',
  resolvedLocks: [],
  committedLocks: [startTs],
  isReplicaRead: false,
  needCommitTs: true,
  isEstimated: true,
  isIssued: false,
  checksDestructions: false,
}
const mutations: readonly Mutation[] = [
  {
    op: 'Put',
    key,
    value: utf8('value'),
    assertion: 'Exist',
    pessimisticAction: 'DoPessimisticCheck',
    expectedForUpdateTs: commitTs,
    wasRead: true,
  },
  {
    op: 'CheckNotExists',
    key: emptyBytes,
    value: emptyBytes,
    assertion: 'None',
    pessimisticAction: 'SkipPessimisticCheck',
    expectedForUpdateTs: undefined,
  },
]
const txn = { startTs, primary }
const prewrite = {
  readRegions: [],
  context,
  ...txn,
  mutations,
  forUpdateTs: commitTs,
  skipConstraintCheck: true,
  isRetryRequest: true,
  assertionLevel: 'Strict',
  generation: 7n,
  lockTtl: 3_000n,
  txnSize: 2n,
  minCommitTs: startTs,
  maxCommitTs: commitTs,
  secondaries: [key],
  tryOnePc: true,
  txnSource: 9n,
  waitMs: 200,
} as const
export const keyErrors: readonly KeyError[] = [
  { kind: 'Locked', lock },
  {
    kind: 'WriteConflict',
    startTs,
    conflictTs: commitTs,
    conflictCommitTs: tsMax,
    key,
    primary,
    reason: 'LazyUniquenessCheck',
  },
  { kind: 'AlreadyExist', key },
  { kind: 'CommitTsExpired', startTs, attemptedCommitTs: commitTs, key, minCommitTs: tsMax },
  { kind: 'TxnNotFound', startTs, primaryKey: primary },
  { kind: 'TxnLockNotFound', startTs, commitTs, key },
  { kind: 'Committed', startTs, commitTs, key },
  {
    kind: 'AssertionFailed',
    startTs,
    key,
    assertion: 'NotExist',
    existingStartTs: startTs,
    existingCommitTs: commitTs,
  },
  { kind: 'PrimaryMismatch', lock: { ...lock, secondaries: [] } },
  { kind: 'Deadlock', startTs, lock, waitChain: [{ txn: startTs, waitForTxn: commitTs, key, tag: key }] },
  { kind: 'Abort', reason: 'InvalidMaxTsUpdate', startTs, key, detail: 'far ahead' },
]
const wait = { txn: startTs, waitForTxn: commitTs, key, tag: undefined }
const rows = PackedRows.of([
  { key, value: utf8('v') },
  { key: primary, value: emptyBytes },
])
const noRows = PackedRows.of([])
const statistics = { processedVersions: 1, processedVersionsSize: 2 ** 40, totalVersions: 9 }
const noErrors = { errors: [] }

export const txnRequests: { readonly [N in keyof TxnRequests]: readonly TxnRequests[N][] } = {
  KvGet: [
    { context, at, keys: [key, primary], obtainsTs: true },
    { context, at: bareAt, keys: [], obtainsTs: false },
  ],
  KvScan: [
    {
      context,
      at,
      start: key,
      end: emptyBytes,
      isReverse: true,
      rowsMax: 9,
      keysOnly: true,
      sampleStep: 3,
      obtainsTs: true,
    },
    {
      context,
      at: bareAt,
      start: emptyBytes,
      end: key,
      isReverse: false,
      rowsMax: 0,
      keysOnly: false,
      sampleStep: 0,
      obtainsTs: false,
    },
  ],
  KvPrewrite: [
    { ...prewrite, obtainsTs: true },
    { ...prewrite, secondaries: [], obtainsTs: false },
    { ...prewrite, obtainsTs: false, readTs: commitTs, readKeys: [key], readBounds: [key, primary] },
    {
      ...prewrite,
      obtainsTs: false,
      readTs: commitTs,
      readKeys: [key],
      readRegions: [
        {
          regionId: context.regionId,
          epoch: context.epoch,
          peerId: context.peerId,
          storeId: storeId(3),
          keys: 1,
          ranges: 0,
        },
      ],
    },
    { ...prewrite, mutations: [], secondaries: undefined, tryOnePc: false, assertionLevel: 'Off', obtainsTs: false },
  ],
  KvPessimisticLock: [
    {
      context,
      ...txn,
      keys: [
        { key, shouldNotExist: true },
        { key: primary, shouldNotExist: false },
      ],
      forUpdateTs: commitTs,
      lockTtl: 1n,
      minCommitTs: tsZero,
      returnValues: true,
      checkExistence: true,
      lockOnlyIfExists: false,
      allowLockWithConflict: true,
      waitMs: 1_000,
    },
  ],
  KvPessimisticRollback: [
    { context, keys: [key], startTs, forUpdateTs: commitTs },
    { context, keys: [], startTs, forUpdateTs: tsMax },
  ],
  KvTxnHeartBeat: [{ context, primary, startTs, adviseLockTtl: 20_000n, minCommitTs: tsZero }],
  KvCheckTxnStatus: [
    {
      context,
      primary,
      lockTs: startTs,
      callerStartTs: tsMax,
      currentTs: commitTs,
      rollbackIfNotExist: true,
      forceSyncCommit: true,
      resolvingPessimisticLock: false,
      verifyIsPrimary: true,
    },
  ],
  KvCheckSecondaryLocks: [{ context, keys: [key], startTs }],
  KvCommit: [{ context, keys: [key, primary], startTs, commitTs }],
  KvCleanup: [{ context, key, startTs, currentTs: tsZero }],
  KvBatchRollback: [{ context, keys: [key], startTs }],
  KvScanLock: [{ context, start: emptyBytes, end: key, maxTs: tsMax, locksMax: 256 }],
  KvResolveLock: [
    {
      context,
      fates: [
        { startTs, commitTs },
        { startTs: commitTs, commitTs: tsZero },
      ],
      keys: [],
    },
    { context, fates: [], keys: [key] },
  ],
  KvFlush: [
    { context, ...txn, mutations, generation: 3n, lockTtl: 3_000n, assertionLevel: 'Fast', txnSource: 0n, waitMs: 200 },
  ],
  KvCheckReads: [
    { context, readTs: startTs, commitTs, keys: [key], bounds: [key, primary], passedLocks: [startTs] },
    { context, readTs: startTs, commitTs, keys: [], bounds: [], passedLocks: [] },
  ],
  KvCheckCarriedReads: [{ context, readTs: startTs, commitTs, keys: [key], bounds: [], passedLocks: [startTs] }],
  KvBufferGet: [{ context, keys: [key], startTs }],
  KvInspect: [{ context, key, versionsMax: 10 }],
  KvDeleteRange: [
    { context, start: emptyBytes, end: key, isUnsafe: false },
    { context, start: key, end: emptyBytes, isUnsafe: true, sealTs: startTs },
  ],
  KvSealRange: [
    { context, start: key, end: emptyBytes, sealTs: startTs, holdMs: 10_000, isRenewal: true, elapsedMs: 7 },
  ],
  SurveyLocks: [
    { maxTs: ts(2n ** 60n), wantsDigests: false },
    { maxTs: ts(1n), spans: [utf8('a'), emptyBytes], wantsDigests: true },
  ],
  KvWatch: [
    {
      context,
      start: key,
      end: emptyBytes,
      after: startTs,
      afterKey: primary,
      wanted: commitTs,
      waitMs: 1_000,
      bounds: [startTs, commitTs],
      withOldValues: true,
    },
  ],
  GetSafeTs: [{ start: key, end: emptyBytes }],
  TellSafeTs: [
    {
      sequence: 7,
      isAll: true,
      closedTs: startTs,
      changes: [{ regionId: regionId(7), term: 3, version: 2, index: 9, ts: commitTs, isOpen: true }],
    },
    { sequence: 8, isAll: false, closedTs: tsZero, changes: [] },
  ],
  KvReadIndex: [
    {
      context,
      reads: [
        { at, keys: [key, primary], isRange: false },
        { at: bareAt, keys: [key, emptyBytes], isRange: true },
      ],
      obtainsTs: false,
    },
    { context, reads: [], obtainsTs: true },
  ],
  ReportWaits: [
    { regionId: regionId(7), isAll: true, began: [wait, wait], ended: [] },
    { regionId: regionId(7), isAll: false, began: [], ended: [wait] },
  ],
  ListLockWaits: [{ queuesMax: 100, waitersMax: 5 }],
}

export const txnResponses: { readonly [N in keyof TxnResponses]: readonly TxnResponses[N][] } = {
  KvGet: [
    { rows, commitTs: [startTs, commitTs], errors: [], keysRead: 2, statistics, waterfall: undefined, readTs: startTs },
    {
      rows: noRows,
      commitTs: [],
      errors: keyErrors,
      keysRead: 11,
      statistics,
      waterfall: { totalMs: 0, stages: [], blocksRead: 1, versionsSkipped: 2 },
    },
  ],
  KvScan: [
    { rows, commitTs: [], errors: [], resume: key, statistics, readTs: startTs },
    { rows: noRows, commitTs: [], errors: keyErrors.slice(0, 1), resume: undefined, statistics },
  ],
  KvPrewrite: [
    { ...noErrors, minCommitTs: commitTs, onePcCommitTs: tsZero },
    { errors: keyErrors, minCommitTs: tsZero, onePcCommitTs: tsMax },
  ],
  KvPessimisticLock: [
    {
      ...noErrors,
      locked: [
        { exists: true, value: key, lockedWithConflictTs: commitTs },
        { exists: false, value: undefined, lockedWithConflictTs: tsZero },
      ],
    },
  ],
  KvPessimisticRollback: [noErrors],
  KvTxnHeartBeat: [{ ...noErrors, lockTtl: 2n ** 63n }],
  KvCheckTxnStatus: [
    { ...noErrors, action: 'MinCommitTSPushed', lockTtl: 3n, commitTs: tsZero, lock },
    { ...noErrors, action: 'LockNotExistDoNothing', lockTtl: 0n, commitTs, lock: undefined },
  ],
  KvCheckSecondaryLocks: [{ ...noErrors, locks: [lock], commitTs: tsZero }],
  KvCommit: [noErrors, { errors: keyErrors }],
  KvCleanup: [noErrors],
  KvBatchRollback: [noErrors],
  KvScanLock: [
    { ...noErrors, locks: [lock, lock], resume: key },
    { ...noErrors, locks: [], resume: undefined },
  ],
  KvResolveLock: [noErrors],
  KvFlush: [noErrors],
  KvCheckReads: [
    { ...noErrors, resume: key },
    { errors: keyErrors, resume: undefined },
  ],
  KvCheckCarriedReads: [{ ...noErrors, resume: undefined }],
  KvBufferGet: [{ rows, keysRead: 3 }],
  KvDeleteRange: [{}],
  KvSealRange: [{}],
  SurveyLocks: [
    { clean: [utf8('a'), utf8('m'), utf8('x'), emptyBytes] },
    { clean: [], digests: utf8('0123456789abcdef') },
  ],
  KvWatch: [
    {
      changes: rows,
      next: startTs,
      nextKey: key,
      heldBy: lock,
      alsoHeldBy: [lock],
      ingestedTs: commitTs,
      oldValues: rows,
    },
    {
      changes: noRows,
      next: commitTs,
      nextKey: emptyBytes,
      heldBy: undefined,
      alsoHeldBy: [],
      ingestedTs: undefined,
      oldValues: undefined,
    },
  ],
  GetSafeTs: [{ safeTs: commitTs }, { safeTs: tsZero }],
  TellSafeTs: [{ doubted: [7, 8] }, { doubted: [] }],
  KvReadIndex: [
    { index: 7, blocked: [{ at: 1, errors: keyErrors }], readTs: startTs },
    { index: 0, blocked: [] },
  ],
  ReportWaits: [
    {
      deadlocks: [
        { at: 1, chain: [wait, wait] },
        { at: 3, chain: [] },
      ],
    },
    { deadlocks: [] },
  ],
  ListLockWaits: [
    {
      queues: [
        {
          key,
          waiting: 12,
          waiters: [
            { txn: startTs, waitedMs: 1_500.5, waitForTxn: commitTs, tag: key },
            { txn: commitTs, waitedMs: 0, waitForTxn: undefined, tag: undefined },
          ],
        },
      ],
    },
    { queues: [] },
  ],
  KvInspect: [
    { lock: key, writes: rows, values: noRows, more: true },
    { lock: undefined, writes: noRows, values: noRows, more: false },
  ],
}
