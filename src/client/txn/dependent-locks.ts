/**
 * Resolves the locks outside a range whose outcome is stored inside it, before the range is destroyed. Afterwards a resolver would find
 * no trace of their commit, and roll them back (docs/design/ingest.md, "Range destructions").
 */
import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { containsKey, intersection, isBeforeEnd, overlaps, type KeyRange } from '../../common/keys/key-range.js'
import { txnRanges } from '../../common/keys/row-kinds.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { keyspaceIdOf, keyspaceRanges } from '../../meta/keyspaces.js'
import { engineKeyOf } from '../../rawkv/codec.js'
import type { Deadline } from './calls.js'
import { statusAt } from './commit-records.js'
import { lockPages } from './lock-pages.js'
import { groupsOf } from './lock-resolver.js'
import type { TxnContext } from './snapshot.js'

type Parts = Pick<TxnContext, 'calls' | 'resolver'>

/** The keys of a TiDB without a keyspace. One transaction can write to both ranges. */
const tidbRanges = txnRanges.filter(({ start }) => keyspaceIdOf(start) === undefined)

/** The transactional keys of the keyspace that a bound divides, if any. */
function keyspaceCutBy(bound: Uint8Array): KeyRange | undefined {
  const id = keyspaceIdOf(bound)
  if (id === undefined) return undefined
  const [, keys] = keyspaceRanges(id)
  return compareBytes(keys.start, bound) < 0 && isBeforeEnd(bound, keys.end) ? keys : undefined
}

/** The keys outside the range that can share a transaction with keys inside it. Whole keyspaces and raw keys have none. */
export function survivorsOf(range: KeyRange): KeyRange[] {
  const { start, end } = range
  if (!isBeforeEnd(start, end)) return []
  const tidb = tidbRanges.some(keys => overlaps(keys, range)) ? tidbRanges : []
  const before = start.length === 0 ? [] : [keyspaceCutBy(start) ?? [], tidb].flat()
  const after = end.length === 0 ? [] : [keyspaceCutBy(end) ?? [], tidb].flat()
  return [
    ...before.flatMap(keys => intersection(keys, { start: keys.start, end: start }) ?? []),
    ...after.flatMap(keys => intersection(keys, { start: end, end: keys.end }) ?? []),
  ]
}

/**
 * Resolves the locks in `part` that depend on `destroyed`. It neither waits for an undecided transaction nor rolls back a live one.
 * @param maxTs  a timestamp from after the destruction was requested
 */
export async function resolveDependentLocks(
  parts: Parts,
  destroyed: KeyRange,
  part: KeyRange,
  maxTs: Ts,
  deadline: Deadline,
): Promise<void> {
  const isDestroyed = (key: Uint8Array): boolean => containsKey(destroyed, engineKeyOf(key))
  const isDependent = ({ lockType, primaryLock, secondaries }: LockInfo): boolean =>
    lockType !== 'PessimisticLock' && (isDestroyed(primaryLock) || secondaries.some(isDestroyed))
  for await (const page of lockPages(parts.calls, { ...part }, maxTs, deadline)) {
    for (const locks of groupsOf(page.filter(isDependent))) {
      const [lock] = locks as [LockInfo]
      if (lock.useAsyncCommit && (await isDecidedByLocks(parts, lock, deadline)))
        await parts.resolver.end(lock.lockVersion, lock.primaryLock, deadline)
      if (!('commitTs' in (await parts.resolver.status(lock, tsZero, deadline)))) continue
      if ((await parts.resolver.clearAll(locks, deadline)).length === 0) continue
      // A lock that another destruction has just removed fails the request for all.
      for (const one of locks) await parts.resolver.clearAll([one], deadline)
    }
  }
}

/**
 * Ends the transactions whose outcome could still be decided in `part` of a sealed range. One with two phases would lose its primary lock
 * anyway, so it is rolled back. An async commit is awaited: its rollback record could be destroyed while its client repeats a prewrite.
 * @param maxTs  a timestamp from after the range was sealed
 * @returns the primary locks that it has rolled back
 */
export async function endDecidingLocks(
  parts: Parts,
  part: KeyRange,
  maxTs: Ts,
  deadline: Deadline,
): Promise<LockInfo[]> {
  const { calls, resolver } = parts
  const isDeciding = ({ lockType, key, primaryLock, useAsyncCommit }: LockInfo): boolean =>
    lockType !== 'PessimisticLock' && (useAsyncCommit || equalBytes(key, primaryLock))
  const rolledBack: LockInfo[] = []
  for await (const page of lockPages(calls, { ...part }, maxTs, deadline)) {
    for (const locks of groupsOf(page.filter(isDeciding))) {
      const [lock] = locks as [LockInfo]
      if (lock.useAsyncCommit) await awaitAsyncCommit(parts, lock, deadline)
      else if ((await resolver.end(lock.lockVersion, lock.primaryLock, deadline)) === tsZero) rolledBack.push(lock)
    }
  }
  return rolledBack
}

async function awaitAsyncCommit(parts: Parts, lock: LockInfo, deadline: Deadline): Promise<void> {
  const { calls, resolver } = parts
  const obstacle = `transaction ${lock.lockVersion} is still committing to the range`
  // A client that gives up rolls back only the keys that it has locked, so the primary may never show an outcome.
  const isLocked = async (): Promise<boolean> =>
    (await statusAt(calls, lock.lockVersion, lock.key, deadline)).lock !== undefined
  for (const backoff = calls.backoff(); await isLocked();) {
    if (await isDecidedByLocks(parts, lock, deadline)) await resolver.end(lock.lockVersion, lock.primaryLock, deadline)
    if ('commitTs' in (await resolver.status(lock, tsZero, deadline))) return
    await calls.pause(backoff.nextMs('lock'), deadline, obstacle)
  }
}

/** Writes the rollback record of a primary again after its destruction, or a repeated prewrite could revive the transaction. */
export async function restoreRollback(
  { calls }: Parts,
  { key, lockVersion: startTs }: LockInfo,
  deadline: Deadline,
): Promise<void> {
  await calls.ask('KvCleanup', key, context => ({ context, key, startTs, currentTs: tsZero }), deadline)
}

/** Whether an async commit has prewritten all keys, and its primary is still locked. Resolvers would wait for its TTL. */
async function isDecidedByLocks({ calls }: Parts, lock: LockInfo, deadline: Deadline): Promise<boolean> {
  const statusOf = (key: Uint8Array) => statusAt(calls, lock.lockVersion, key, deadline)
  const primary = (await statusOf(lock.primaryLock)).lock
  if (primary?.useAsyncCommit !== true) return false
  const others = await Promise.all(primary.secondaries.map(statusOf))
  return others.every(other => other.commitTs !== tsZero || other.lock?.useAsyncCommit === true)
}
