import { unreachable } from '../common/assert.js'
import { emptyBytes } from '../common/encoding/bytes.js'
import type { Ts } from '../common/ids.js'
import type { KeyError, LockInfo } from '../common/keys/key-error.js'
import { tsZero } from '../common/keys/ts-codec.js'
import type { FlatKeyError } from './generated/codec.js'

/** Flattens KeyError into one table and back, as variants.ts does for other unions. */
const nothing: FlatKeyError = {
  kind: 'Abort',
  lock: undefined,
  key: undefined,
  primary: undefined,
  startTs: undefined,
  commitTs: undefined,
  conflictTs: undefined,
  minCommitTs: undefined,
  conflict: 'Optimistic',
  assertion: 'None',
  cause: 'InvalidRequest',
  detail: undefined,
  waitChain: [],
}

export function flattenKeyError(error: KeyError): FlatKeyError {
  const { kind } = error
  switch (kind) {
    case 'Locked':
    case 'PrimaryMismatch':
      return { ...nothing, kind, lock: error.lock }
    case 'Deadlock':
      return { ...nothing, kind, startTs: error.startTs, lock: error.lock, waitChain: error.waitChain }
    case 'WriteConflict':
      return {
        ...nothing,
        kind,
        key: error.key,
        primary: error.primary,
        startTs: error.startTs,
        conflictTs: error.conflictTs,
        commitTs: error.conflictCommitTs,
        conflict: error.reason,
      }
    case 'AlreadyExist':
      return { ...nothing, kind, key: error.key }
    case 'CommitTsExpired':
      return {
        ...nothing,
        kind,
        key: error.key,
        startTs: error.startTs,
        commitTs: error.attemptedCommitTs,
        minCommitTs: error.minCommitTs,
      }
    case 'TxnNotFound':
      return { ...nothing, kind, startTs: error.startTs, primary: error.primaryKey }
    case 'TxnLockNotFound':
    case 'Committed':
      return { ...nothing, kind, key: error.key, startTs: error.startTs, commitTs: error.commitTs }
    case 'AssertionFailed':
      return {
        ...nothing,
        kind,
        key: error.key,
        startTs: error.startTs,
        assertion: error.assertion,
        conflictTs: error.existingStartTs,
        commitTs: error.existingCommitTs,
      }
    case 'Abort':
      return { ...nothing, kind, key: error.key, startTs: error.startTs, cause: error.reason, detail: error.detail }
    default:
      return unreachable(kind, 'key error')
  }
}

export function restoreKeyError(flat: FlatKeyError): KeyError {
  const { kind } = flat
  const key = flat.key ?? emptyBytes
  const startTs = tsOf(flat.startTs)
  const commitTs = tsOf(flat.commitTs)
  switch (kind) {
    case 'Locked':
    case 'PrimaryMismatch':
      return { kind, lock: flat.lock ?? noLock }
    case 'Deadlock':
      return { kind, startTs, lock: flat.lock ?? noLock, waitChain: flat.waitChain }
    case 'WriteConflict':
      return {
        kind,
        startTs,
        conflictTs: tsOf(flat.conflictTs),
        conflictCommitTs: commitTs,
        key,
        primary: flat.primary ?? emptyBytes,
        reason: flat.conflict,
      }
    case 'AlreadyExist':
      return { kind, key }
    case 'CommitTsExpired':
      return { kind, startTs, attemptedCommitTs: commitTs, key, minCommitTs: tsOf(flat.minCommitTs) }
    case 'TxnNotFound':
      return { kind, startTs, primaryKey: flat.primary ?? emptyBytes }
    case 'TxnLockNotFound':
    case 'Committed':
      return { kind, startTs, commitTs, key }
    case 'AssertionFailed':
      return {
        kind,
        startTs,
        key,
        assertion: flat.assertion,
        existingStartTs: tsOf(flat.conflictTs),
        existingCommitTs: commitTs,
      }
    case 'Abort':
      return { kind, reason: flat.cause, startTs, key, detail: flat.detail ?? '' }
    default:
      return unreachable(kind, 'key error')
  }
}

const tsOf = (value: bigint | undefined): Ts => (value ?? tsZero) as Ts

/** The substitute if the sender omitted the lock: it belongs to no transaction and may be resolved at once. */
const noLock: LockInfo = {
  primaryLock: emptyBytes,
  lockVersion: tsZero,
  key: emptyBytes,
  lockTtl: 0n,
  txnSize: 0n,
  lockType: 'Lock',
  lockForUpdateTs: tsZero,
  useAsyncCommit: false,
  minCommitTs: tsZero,
  secondaries: [],
}
