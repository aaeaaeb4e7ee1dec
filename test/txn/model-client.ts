import { assert } from '../../src/common/assert.js'
import type { Ts } from '../../src/common/ids.js'
import type { LockInfo } from '../../src/common/keys/key-error.js'
import { laterTs, tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import type { TxnStatus } from '../../src/mvcc/commands.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import { bytesText, describeKeyError, parseBytes } from '../../src/mvcc/text.js'
import { checkSecondaryLocks } from '../../src/txn/actions/check-secondary-locks.js'
import { checkTxnStatus } from '../../src/txn/actions/check-txn-status.js'
import { pessimisticRollback } from '../../src/txn/actions/pessimistic-rollback.js'
import { resolveLock } from '../../src/txn/actions/resolve-lock.js'
import type { Client, ModelNetwork } from './model-network.js'

export const readAt = (ts: Ts, resolvedLocks: readonly Ts[] = []): ReadAt => ({
  ts,
  isolation: 'SI',
  resolvedLocks,
  committedLocks: [],
  isReplicaRead: false,
  isIssued: true,
  needCommitTs: false,
})

/** Keys belong to two regions, so that a request never has all of a larger transaction. */
export const regionOf = (key: string): number => key.charCodeAt(key.length - 1) % 2

export function byRegion(keys: readonly string[]): string[][] {
  return [0, 1].map(region => keys.filter(key => regionOf(key) === region)).filter(group => group.length > 0)
}

const hasExpired = (lock: LockInfo, now: Ts): boolean => (lock.lockVersion >> 18n) + lock.lockTtl < now >> 18n

/**
 * What a client does that meets a lock, as TiKV's own do.
 *
 * @param readTs  0: it wants to write
 * @returns pushed: the lock may be passed; gone: look again; alive: wait
 */
export function* resolve(world: ModelNetwork, lock: LockInfo, readTs: Ts): Client<'pushed' | 'gone' | 'alive'> {
  const isPessimistic = lock.lockType === 'PessimisticLock'
  let rollbackIfNotExist = false
  let forceSyncCommit = false
  for (;;) {
    const now = lock.lockTtl === 0n ? tsMax : world.now()
    const asked = yield* world.act(checkTxnStatus, {
      primary: lock.primaryLock,
      lockTs: lock.lockVersion,
      callerStartTs: readTs,
      currentTs: now,
      rollbackIfNotExist,
      forceSyncCommit,
      resolvingPessimisticLock: isPessimistic,
      verifyIsPrimary: true,
    })
    if (asked === 'lost') continue
    if (!asked.ok) {
      const [error] = asked.error
      if (error?.kind === 'TxnNotFound' && !hasExpired(lock, now)) return 'alive'
      if (error?.kind === 'TxnNotFound') rollbackIfNotExist = true
      else if (error?.kind === 'PrimaryMismatch' && isPessimistic) return yield* giveBack(world, lock)
      else throw new Error(describeKeyError(error!))
      continue
    }
    const status = asked.value
    if (status.lock === undefined)
      return isPessimistic
        ? yield* giveBack(world, lock)
        : yield* finish(world, lock.lockVersion, [lock.key], status.commitTs)
    if (!status.lock.useAsyncCommit || forceSyncCommit)
      return status.action === 'MinCommitTSPushed' ? 'pushed' : 'alive'
    if (!hasExpired(status.lock, now)) return 'alive'
    const fate = yield* fateOfAsyncCommit(world, status)
    if (fate === 'fell back') forceSyncCommit = true
    else return yield* finish(world, lock.lockVersion, [lock.key, lock.primaryLock, ...status.lock.secondaries], fate)
  }
}

function* giveBack(world: ModelNetwork, lock: LockInfo): Client<'gone'> {
  const request = { keys: [lock.key], startTs: lock.lockVersion, forUpdateTs: tsMax }
  while ((yield* world.act(pessimisticRollback, request)) === 'lost') continue
  return 'gone'
}

function* finish(world: ModelNetwork, startTs: Ts, keys: readonly Uint8Array[], commitTs: Ts): Client<'gone'> {
  for (const group of byRegion([...new Set(keys.map(bytesText))])) {
    const locks = group.map(key => ({ key: parseBytes(key), startTs, commitTs }))
    for (;;) {
      const outcome = yield* world.act(resolveLock, { isLite: true, locks })
      if (outcome === 'lost') continue
      assert(
        outcome.ok,
        () => `decided ${commitTs}, but ${outcome.ok ? '' : outcome.error.map(describeKeyError).join()}`,
      )
      break
    }
  }
  return 'gone'
}

/** @returns the commit ts, 0: rolled back */
function* fateOfAsyncCommit(world: ModelNetwork, { lock }: TxnStatus): Client<Ts | 'fell back'> {
  let commitTs = lock!.minCommitTs
  for (const group of byRegion(lock!.secondaries.map(bytesText))) {
    const asked = yield* world.act(checkSecondaryLocks, { keys: group.map(parseBytes), startTs: lock!.lockVersion })
    if (asked === 'lost') return yield* fateOfAsyncCommit(world, { lock } as TxnStatus)
    assert(asked.ok, 'nothing speaks against asking')
    const { locks, commitTs: committed } = asked.value
    if (committed !== tsZero || locks.length < group.length) return committed
    if (locks.some(each => !each.useAsyncCommit)) return 'fell back'
    for (const each of locks) commitTs = laterTs(commitTs, each.minCommitTs)
  }
  return commitTs
}

/** Reads a snapshot, whatever stands in the way. */
export function* snapshot(world: ModelNetwork, keys: readonly string[], ts: Ts): Client<ReadonlyMap<string, string>> {
  const passed: Ts[] = []
  for (;;) {
    const values = yield* world.read(keys.map(parseBytes), readAt(ts, passed))
    if (values === 'lost') continue
    if (!('kind' in values)) return values
    assert(values.kind === 'Locked', () => describeKeyError(values as never))
    if ((yield* resolve(world, values.lock, ts)) === 'pushed') passed.push(values.lock.lockVersion)
  }
}
