import { unreachable } from '../../common/assert.js'
import type { Assertion, KeyError, LockInfo, WriteConflictReason } from '../../common/keys/key-error.js'
import { Assertion as AssertionNumber, ConflictReason, Op } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'

const lockTypes: Readonly<Record<LockInfo['lockType'], number>> = {
  Put: Op.Put,
  Del: Op.Del,
  Lock: Op.Lock,
  PessimisticLock: Op.PessimisticLock,
}
const reasons: Readonly<Record<WriteConflictReason, number>> = ConflictReason
const assertions: Readonly<Record<Assertion, number>> = AssertionNumber

export const lockOut = (lock: LockInfo): Sent<kvrpcpb.LockInfo> => ({ ...lock, lockType: lockTypes[lock.lockType] })

/** Converts a key error to kvproto. Where TiKV has only a message, the text contains the words that clients match. */
export function keyErrorOut(error: KeyError): Sent<kvrpcpb.KeyError> {
  switch (error.kind) {
    case 'Locked':
      return { locked: lockOut(error.lock) }
    case 'WriteConflict':
      return {
        conflict: { ...error, reason: reasons[error.reason] },
        // Older clients know only this text.
        retryable: `WriteConflict: start ${error.startTs}, conflicting commit ${error.conflictCommitTs}`,
      }
    case 'AlreadyExist':
      return { alreadyExist: { key: error.key } }
    case 'CommitTsExpired':
      return { commitTsExpired: error }
    case 'TxnNotFound':
      return { txnNotFound: error }
    case 'TxnLockNotFound':
      return {
        txnLockNotFound: { key: error.key },
        retryable: `TxnLockNotFound: start ${error.startTs}, commit ${error.commitTs}`,
      }
    case 'Committed':
      return { abort: `Committed: start ${error.startTs}, commit ${error.commitTs}` }
    case 'AssertionFailed':
      return { assertionFailed: { ...error, assertion: assertions[error.assertion] } }
    case 'PrimaryMismatch':
      return { primaryMismatch: { lockInfo: lockOut(error.lock) } }
    case 'Deadlock':
      return { deadlock: deadlockOut(error) }
    case 'Abort':
      return { abort: `${error.reason}: start ${error.startTs}${error.detail === '' ? '' : `, ${error.detail}`}` }
    default:
      return unreachable(error, 'key error')
  }
}

/** The wait that closed the circle comes last. @param tag  of its request */
export function deadlockOut(
  { startTs, lock, waitChain }: KeyError & { readonly kind: 'Deadlock' },
  tag?: Uint8Array,
): Sent<kvrpcpb.Deadlock> {
  const last = { txn: startTs, waitForTxn: lock.lockVersion, key: lock.key, resourceGroupTag: tag }
  const chain = [...waitChain.map(entry => ({ ...entry, resourceGroupTag: entry.tag })), last]
  const held = waitChain.find(entry => entry.waitForTxn === startTs)
  return { lockTs: lock.lockVersion, lockKey: lock.key, waitChain: chain, ...(held && { deadlockKey: held.key }) }
}
