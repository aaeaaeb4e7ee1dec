/**
 * Finds out whether a request whose response was lost has committed its transaction. A destruction can remove the commit records of some
 * keys, so that a store refuses the repeated request as if nothing had been committed. Any other key still shows the commit.
 */
import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { Responses } from '../../wire/messages.js'
import { KarstError } from '../errors.js'
import type { Deadline, TxnCalls } from './calls.js'
import { CommitUndeterminedError, isBulkWriteConflict, userKey } from './errors.js'

/** What some keys hold of one transaction. */
export interface Traces {
  /** 0 if none of them has its commit record. */
  readonly commitTs: Ts
  readonly locked: readonly Uint8Array[]
  /** One of them has its rollback record. */
  readonly isRolledBack: boolean
}

interface Traced {
  readonly startTs: Ts
  readonly primary: Uint8Array
}

export const mayBeDestroyed = ({ startTs, primary }: Traced): CommitUndeterminedError =>
  new CommitUndeterminedError(
    startTs,
    userKey(primary),
    'a response was lost, and its keys may have been destroyed or ingested since',
  )

/** What one key holds of a transaction. It changes nothing. */
export const statusAt = (
  calls: TxnCalls,
  startTs: Ts,
  key: Uint8Array,
  deadline: Deadline,
): Promise<Responses['KvCheckTxnStatus']> =>
  calls.ask(
    'KvCheckTxnStatus',
    key,
    context => ({
      context,
      primary: key,
      lockTs: startTs,
      callerStartTs: tsZero,
      currentTs: startTs,
      rollbackIfNotExist: false,
      forceSyncCommit: false,
      resolvingPessimisticLock: false,
      verifyIsPrimary: false,
    }),
    deadline,
  )

/** Whether the ingest history has a bulk write at one of the keys since the transaction began. It writes nothing. */
export async function mayHaveLostRecord(
  calls: TxnCalls,
  { startTs, primary }: Traced,
  deadline: Deadline,
  keys: readonly Uint8Array[] = [primary],
): Promise<boolean> {
  const check = { readTs: startTs, commitTs: startTs, bounds: [], passedLocks: [] }
  let isFound = false
  await calls.batch(
    {
      name: 'KvCheckReads',
      keys,
      valueBytes: () => 0,
      request: (context, part) => ({ context, ...check, keys: part.map(at => keys[at]!) }),
      take: (part, { errors }) => {
        isFound ||= errors.some(isBulkWriteConflict)
        return part.length
      },
    },
    deadline,
  )
  return isFound
}

/** Sends one request for each key, and changes nothing. @throws CommitUndeterminedError */
export async function tracesAt(
  calls: TxnCalls,
  { startTs, primary }: Traced,
  keys: readonly Uint8Array[],
  deadline: Deadline,
): Promise<Traces> {
  const found = await Promise.all(keys.map(key => statusAt(calls, startTs, key, deadline))).catch((error: unknown) => {
    if (!(error instanceof KarstError)) throw error
    throw new CommitUndeterminedError(startTs, userKey(primary), error.message, { cause: error })
  })
  return {
    commitTs: found.reduce((latest, { commitTs }) => laterTs(latest, commitTs), tsZero),
    locked: keys.filter((_, at) => found[at]!.lock !== undefined),
    isRolledBack: found.some(({ errors, lock, commitTs }) => errors.length === 0 && !lock && commitTs === tsZero),
  }
}
