/**
 * Makes a transaction commit only while a lock is held with a given token.
 *
 * Reading the holder's record in the snapshot would not do: under snapshot isolation a takeover could commit between that read and this
 * commit. Writing or locking the record would, but then the holder's own transactions would conflict with each other. So the record is
 * read at the commit timestamp, after the prewrite. A takeover at or below that timestamp is seen, and the read forces any other one
 * above it. README.md has the whole argument.
 */
import type { Ts } from '../../common/ids.js'
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import type { Deadline } from '../txn/calls.js'
import { toTxnKey } from '../txn/keys.js'
import type { TxnContext } from '../txn/snapshot.js'
import { SnapshotReads } from '../txn/snapshot-reads.js'
import type { CommitCheck } from '../txn/snapshot-reads.js'
import { LockLostError } from './errors.js'
import { checkName, holderKey, isTimestampText, lockLimits, toHolder } from './records.js'

/** One tenure of a lock: a Lock, a Leadership or a Leader, or its `name` and `token` in another process. */
export interface Fence {
  readonly name: string
  /** A string is the token in decimal digits, as in `JSON.stringify(lock)`. */
  readonly token: bigint | string
}

export interface FenceOption {
  /**
   * Commit only while these locks are held with these tokens, and else fail with LockLostError. Up to 16. Such a transaction always
   * commits in two phases. It does not conflict with renewals, or with other transactions that have the same fence.
   */
  readonly fence?: Fence | readonly Fence[]
}

interface CheckedFence extends Fence {
  readonly token: bigint
  /** Present for a Lock of this process. */
  readonly signal: AbortSignal | undefined
}

/** @returns a copy of a transaction's options, with a validated copy of `fence`. @throws InvalidArgumentError, LimitExceededError */
export const withFences = <T extends FenceOption>(options: T): T =>
  'fence' in options ? { ...options, fence: toFences(options.fence) } : { ...options }

function toFences(option: unknown): readonly CheckedFence[] {
  const list: readonly unknown[] = Array.isArray(option) ? option : [option]
  if (list.length > lockLimits.fencesMax) throw new LimitExceededError('fencesMax', list.length, lockLimits.fencesMax)
  // Undefined is refused too: it is what `tryLock` returns for a lock that the caller does not hold.
  return (list.length === 0 ? [undefined] : list).map(fence => {
    const { name, token, signal } = (fence ?? {}) as Partial<Fence> & { readonly signal?: unknown }
    if (!isTimestampText(typeof token === 'bigint' ? String(token) : token))
      throw new InvalidArgumentError('fence must be a lock, its { name, token }, or a list of them; or omit the option')
    checkName(name)
    return { name, token: BigInt(token!), signal: signal instanceof AbortSignal ? signal : undefined }
  })
}

/** The check for a transaction's commit, which throws LockLostError. @param fence  from `withFences` */
export const fenceCheck =
  (keyspace: number, fence: NonNullable<FenceOption['fence']>): CommitCheck =>
  async (reads, deadline) => {
    const check = async ({ name, token, signal }: CheckedFence): Promise<void> => {
      const key = holderKey(name)
      const holder = toHolder(key, (await reads.get(toTxnKey(keyspace, key), deadline)).value)
      if (holder?.token !== token) throw new LockLostError(name, token, successorText(holder?.token))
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

export const successorText = (token: bigint | undefined): string =>
  token === undefined ? 'it was released or has expired' : `it is now held with token ${token}`
