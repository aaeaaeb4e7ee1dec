/**
 * Keeps a tenant from committing at or below a timestamp that is resolved, that a snapshot has read at, or that a version of the key has.
 *
 * Other clients are trusted to get their commit timestamp from PD after their prewrites, and to commit every key at that timestamp. A
 * secondary key can check neither. So where a tenant can write, each prewritten lock is *guarded*: it records a floor, and nobody can
 * commit it at or below that (commit.ts). Resolved timestamps do not pass the floor while the lock exists (mvcc/lock-index.ts). Both rules
 * need only the lock, so they hold after a leader change, a split, a merge, a restart and the withdrawal of the grant. A region can
 * raise the floors of a transaction's locks (stream/floor-raiser.ts), and a `KeyView` shows them raised.
 *
 * The floor is chosen like the timestamp of an async commit: from a synced max_ts, with a memory lock until the write is visible. The store
 * responds once PD has reached it, so a correct client's commit timestamp is always above it. It is not the lock's `min_commit_ts`, because
 * a client that leaves that at 0 may be unable to retry after a reader has pushed it.
 */
import { physicalOf, type Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { laterTs, tsPrevious, tsZero } from '../../common/keys/ts-codec.js'
import { tenantLimits } from '../../common/tenant.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { LockType, type Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { abort } from './key-errors.js'
import type { Prewritable } from './prewrite-key.js'

/** A prewrite or flush. The store sets these fields, and no client can. */
export type Guardable<Request> = Request & { readonly isGuarded?: boolean; readonly isFromTenant?: boolean }

export function withFloor(lock: Lock, view: KeyView, maxTs: Ts): Lock {
  const { lock: previous } = view
  // No version is above the forUpdateTs of the key's own pessimistic lock, so its versions need not be read.
  const newestTs = previous?.type === LockType.Pessimistic ? previous.forUpdateTs : view.newestCommitTs
  return { ...lock, floorTs: [lock.startTs, newestTs, previous?.floorTs ?? tsZero].reduce(laterTs, maxTs) }
}

/**
 * A commit may wait between its decision and its Raft entry, and the floor may be raised meanwhile. So a memory lock keeps the region's
 * streams below the commit until it is visible. It blocks no reader. A command needs only the one of its earliest commit.
 */
export function holdStreams({ key, engineKey }: KeyView, lock: Lock, commitTs: Ts, { memoryLocks }: Changes): void {
  const floorTs = tsPrevious(commitTs)
  if (memoryLocks.length === 0 || floorTs < memoryLocks[0]!.lock.floorTs!)
    memoryLocks[0] = { key, engineKey, lock: { ...lock, type: LockType.Lock, floorTs } }
}

/**
 * The error for a tenant's new lock in a transaction that has outlived its longest TTL. A region's streams wait for a transaction that
 * cannot be pushed, so a tenant could otherwise hold them for ever by adding locks as fast as they are rolled back.
 */
export function tooOld(key: Uint8Array, { startTs, floorTs = startTs }: Lock): KeyError | undefined {
  const ageMs = physicalOf(floorTs) - physicalOf(startTs)
  const limitMs = tenantLimits.lockTtlMsMax
  if (ageMs <= limitMs) return undefined
  const detail = `the transaction began ${ageMs} ms ago, and a tenant's may last ${limitMs} ms: start a new one`
  return abort('InvalidRequest', startTs, key, detail)
}

/** The highest floor of the locks that an earlier attempt wrote. Its response may have been lost before PD reached them. */
export const earlierFloorTs = (checked: readonly Prewritable[]): Ts =>
  checked.reduce(
    (latest, found) => laterTs(latest, (found.kind === 'done' ? found.lock.floorTs : undefined) ?? tsZero),
    tsZero,
  )
