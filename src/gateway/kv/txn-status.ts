import type { Ts } from '../../common/ids.js'
import { describeKeyError } from '../../mvcc/text.js'
import { Action } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { keyErrorOut, lockOut } from './key-errors.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { refuse } from './region-errors.js'
import { withRefusals, inBothErrors, inKeyError, type StoreCalls } from './store-calls.js'
import { checkTxnKeys, inBatches, readTsOf } from '../keys/txn-keys.js'

type Status = Pick<
  UnaryCalls<TikvService>,
  'KvTxnHeartBeat' | 'KvCheckTxnStatus' | 'KvCheckSecondaryLocks' | 'KvResolveLock' | 'BroadcastTxnStatus'
>

/** The commands that extend a transaction's TTL, check its status and resolve its locks. */
export const statusCommands = (calls: StoreCalls): Status => ({
  KvTxnHeartBeat: withRefusals(
    inKeyError,
    async ({ context, primaryLock, startVersion, adviseLockTtl, minCommitTs }, caller) => {
      checkTxnKeys(context, [primaryLock])
      const {
        errors: [error],
        lockTtl,
      } = await calls.send(
        'KvTxnHeartBeat',
        {
          context: calls.contextOf(context),
          primary: primaryLock,
          startTs: startVersion as Ts,
          adviseLockTtl,
          minCommitTs: minCommitTs as Ts,
        },
        caller,
      )
      return error === undefined ? { lockTtl } : { error: keyErrorOut(error) }
    },
  ),
  KvCheckTxnStatus: withRefusals(inKeyError, (request, caller) => checkTxnStatus(calls, request, caller)),
  KvCheckSecondaryLocks: withRefusals(inBothErrors, async ({ context, keys, startVersion }, caller) => {
    checkTxnKeys(context, keys)
    const request = { context: calls.contextOf(context), keys, startTs: startVersion as Ts }
    const {
      errors: [error],
      locks,
      commitTs,
    } = await calls.send('KvCheckSecondaryLocks', request, caller)
    return error === undefined ? { locks: locks.map(lockOut), commitTs } : inBothErrors(describeKeyError(error))
  }),
  KvResolveLock: withRefusals(inKeyError, async ({ context, startVersion, commitVersion, txnInfos, keys }, caller) => {
    checkTxnKeys(context, keys)
    if (keys.length > 0 && startVersion === 0n) refuse('a ResolveLock with keys needs a start_version')
    // As in TiKV, txn_infos count only without a start_version.
    const fates =
      startVersion > 0n || txnInfos.length === 0
        ? [{ startTs: startVersion as Ts, commitTs: commitVersion as Ts }]
        : txnInfos.map(({ txn, status }) => ({ startTs: txn as Ts, commitTs: status as Ts }))
    const request = { context: calls.contextOf(context), fates }
    const [error] = await inBatches(keys, some => calls.send('KvResolveLock', { ...request, keys: some }, caller))
    return error === undefined ? {} : { error: keyErrorOut(error) }
  }),
  /** Does nothing: the request is a hint for transaction status caches, which karst's stores do not have. */
  BroadcastTxnStatus: () => Promise.resolve({}),
})

async function checkTxnStatus(
  calls: StoreCalls,
  request: kvrpcpb.CheckTxnStatusRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.CheckTxnStatusResponse>> {
  const { context, primaryKey, rollbackIfNotExist, forceSyncCommit, resolvingPessimisticLock, verifyIsPrimary } =
    request
  checkTxnKeys(context, [primaryKey])
  const {
    errors: [error],
    lockTtl,
    commitTs,
    action,
    lock,
  } = await calls.send(
    'KvCheckTxnStatus',
    {
      context: calls.contextOf(context),
      primary: primaryKey,
      lockTs: request.lockTs as Ts,
      callerStartTs: readTsOf(request.callerStartTs),
      currentTs: request.currentTs as Ts,
      rollbackIfNotExist,
      forceSyncCommit,
      resolvingPessimisticLock,
      verifyIsPrimary,
    },
    caller,
  )
  if (error !== undefined) return { error: keyErrorOut(error) }
  return { lockTtl, commitVersion: commitTs, action: Action[action], lockInfo: lock && lockOut(lock) }
}
