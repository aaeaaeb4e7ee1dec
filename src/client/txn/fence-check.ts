/**
 * Makes a transaction commit only while a lock is held with a given token.
 *
 * Reading the holder's record in the snapshot would not do: under snapshot isolation a takeover could commit between that read and this
 * commit. Writing or locking the record would, but then the holder's own transactions would conflict with each other. So the record is
 * read at the commit timestamp, after the prewrite. A takeover at or below that timestamp is seen, and the read forces any other one
 * above it. README.md has the whole argument.
 */
import type { Ts } from '../../common/ids.js'
import type { History } from '../history.js'
import type { Deadline } from './calls.js'
import { toTxnKey } from './keys.js'
import type { TxnContext } from './snapshot.js'
import { SnapshotReads, type CommitCheck } from './snapshot-reads.js'
import { LockLostError } from '../fencing/errors.js'
import type { CheckedFence, FenceOption } from '../fencing/fence.js'
import { holderKey, toHolder } from '../fencing/records.js'

/** The check for a transaction's commit, which throws LockLostError. @param fence  from `withFences` */
export const fenceCheck =
  (keyspace: number, fence: NonNullable<FenceOption['fence']>): CommitCheck =>
  async (reads, deadline) => {
    const check = async ({ name, token, signal }: CheckedFence): Promise<void> => {
      const key = holderKey(name)
      const holder = toHolder(key, (await reads.get(toTxnKey(keyspace, key), deadline)).value)
      const loss = lossOf(token, holder?.token, await reads.calls.history(keyspace, deadline))
      if (loss !== undefined) throw new LockLostError(name, token, loss)
      if (signal?.reason instanceof LockLostError) throw signal.reason
    }
    await Promise.all((fence as readonly CheckedFence[]).map(check))
  }

/** Checks the fence at `ts`. Default: at a new timestamp, for a transaction that writes nothing. */
export async function checkFenceAt(
  { calls, resolver, keyspace }: TxnContext,
  fence: NonNullable<FenceOption['fence']>,
  deadline: Deadline,
  ts?: Ts,
): Promise<void> {
  const reads = new SnapshotReads(calls, resolver, ts ?? (await calls.timestamp(deadline)))
  await fenceCheck(keyspace, fence)(reads, deadline)
}

/**
 * Why a token does not hold its lock; undefined if it does. A holder's record from before a restore proves nothing, because the write that
 * replaced it may be lost.
 * @param held  the token in that record
 */
export function lossOf(token: bigint, held: bigint | undefined, { tokensFromTs }: History): string | undefined {
  if (token < tokensFromTs) return 'it is from before a restore, a rewind or an unsafe recovery. Acquire the lock again'
  if (held === token) return undefined
  return held === undefined ? 'it was released or has expired' : `it is now held with token ${held}`
}
