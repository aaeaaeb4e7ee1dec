import { assert } from '../../common/assert.js'
import { ts, type Ts } from '../../common/ids.js'
import { compareBytes, equalBytes } from '../../common/encoding/bytes.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import type { Mutation, PrewriteRequest, PrewriteResult, PrewriteTxn } from '../../mvcc/commands.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { type Lock, LockType, longerTtl, writeTypeOf } from '../../mvcc/lock.js'
import { newWrite, shortValueBytesMax, type Write } from '../../mvcc/write.js'
import type { Changes } from './changes.js'
import { earlierFloorTs, tooOld, withFloor, type Guardable } from './commit-floor.js'
import { readLock, readVersions, type Action, type Outcome } from './decide.js'
import { prewritable, requiresAbsence, type Free, type Prewritable } from './prewrite-key.js'

export interface PrewriteOutcome extends PrewriteResult {
  /** The client may get the result only once PD has reached this timestamp; 0: at once. */
  readonly awaitedTs: Ts
}

/** The first phase of commit (Percolator §2.2), in all of TiKV's variants. It writes all keys or none. */
export const prewrite: Action<Guardable<PrewriteRequest>, PrewriteOutcome> = {
  name: 'prewrite',
  reads: ({ mutations, startTs }) =>
    mutations.map(({ key, pessimisticAction }) =>
      pessimisticAction === 'DoPessimisticCheck' ? readLock(key, startTs) : readVersions(key, startTs),
    ),
  beganAt: ({ startTs }) => startTs,
  mutations: ({ mutations }) => mutations,
  commitsAbove: ({ startTs }) => startTs,
  latestTs: ({ startTs, forUpdateTs, minCommitTs }) => laterTs(startTs, laterTs(forUpdateTs, minCommitTs)),
  /** Checking that a key is absent is a read, so it must raise max_ts. */
  readTs: ({ mutations, startTs }) => (mutations.some(requiresAbsence) ? startTs : tsZero),
  run(request, keys, changes, concurrency) {
    const checked = checkMutations(request, request.mutations, keys)
    if (!checked.ok) {
      const [error] = checked.error
      return error?.kind === 'Committed' ? ok(resultOf(request, error.commitTs, tsZero)) : checked
    }
    const commitTs = calculatedCommitTs(request, keys, checked.value, concurrency)
    assert(commitTs === tsZero || commitTs > request.startTs, 'a transaction commits after it starts')
    const superseded = supersededIn(request.mutations)
    let floorTs = earlierFloorTs(checked.value)
    /** A 1PC lock only blocks readers, so the keys that had no lock can share one. */
    let shared: Lock | undefined
    for (let at = 0; at < keys.length; at++) {
      const mutation = request.mutations[at]!
      const found = checked.value[at]!
      if (found.kind === 'done' || mutation.op === 'CheckNotExists' || superseded?.has(at) === true) continue
      const view = keys[at]!
      const shortValue = keepValue(view, mutation, request.startTs, changes)
      if (request.tryOnePc && commitTs !== tsZero) {
        const type = lockTypes[mutation.op]
        const isShared = found.previous === undefined
        const lock = isShared && shared?.type === type ? shared : lockOf(request, mutation, found, commitTs, undefined)
        if (isShared) shared = lock
        changes.memoryLocks.push({ key: mutation.key, engineKey: view.engineKey, lock })
        const write = newWrite(writeTypeOf(type), request.startTs, shortValue, found.lastChange, request.txnSource)
        commitAtOnce(view, write, commitTs, changes)
        continue
      }
      let lock = lockOf(request, mutation, found, commitTs, shortValue)
      if (request.isGuarded === true) lock = withFloor(lock, view, concurrency.maxTs)
      const refusal = request.isFromTenant === true ? tooOld(mutation.key, lock) : undefined
      if (refusal !== undefined) return err([refusal])
      floorTs = laterTs(floorTs, lock.floorTs ?? tsZero)
      if (commitTs !== tsZero || lock.floorTs !== undefined)
        changes.memoryLocks.push({ key: mutation.key, engineKey: view.engineKey, lock })
      changes.putLock(view, lock)
    }
    if (request.tryOnePc && commitTs !== tsZero) return ok(resultOf(request, commitTs, tsZero))
    const unreportedTs = isAsyncCommit(request) && commitTs === tsZero ? earlierCommitTs(checked.value) : tsZero
    // A calculated commit timestamp is above the floors already.
    const boundTs = commitTs === tsZero ? laterTs(unreportedTs, floorTs) : tsZero
    return ok(resultOf(request, commitTs, laterTs(awaitedTsOf(request, keys), boundTs)))
  },
}

export const isAsyncCommit = ({ secondaries, tryOnePc }: PrewriteRequest): boolean =>
  secondaries !== undefined && !tryOnePc

/** Forces the fallback to two-phase commit with a maxCommitTs that is too low. The result of an earlier duplicate is still reported. */
export const inTwoPhases = <Request extends PrewriteRequest>(request: Request): Request => ({
  ...request,
  maxCommitTs: ts(1n),
})

/** The latest timestamp in the async-commit locks that earlier attempts wrote. The client does not learn it from a fallback. */
const earlierCommitTs = (checked: readonly Prewritable[]): Ts =>
  checked.reduce(
    (latest, found) =>
      found.kind === 'done' && found.lock.useAsyncCommit ? laterTs(latest, found.lock.minCommitTs) : latest,
    tsZero,
  )

/**
 * The newest version of the keys that a commit timestamp from PD might not exceed, or 0. A calculated commit timestamp can be ahead of
 * PD, and a commit at or below it would overwrite that version or be hidden by it. An async commit counts too, because another region
 * may make it fall back to two phases.
 *
 * Versions up to the request's own timestamps are safe: the primary key refuses such a commit (commit.ts). A newer one can exist if
 * the key was not locked, or was locked despite a conflict.
 */
function awaitedTsOf({ mutations, startTs, forUpdateTs }: PrewriteRequest, keys: readonly KeyView[]): Ts {
  let newestTs = tsZero
  for (let at = 0; at < keys.length; at++) {
    const { op, pessimisticAction } = mutations[at]!
    const view = keys[at]!
    if (op === 'CheckNotExists') continue
    // The versions of a locked key are not read. None is above the lock's forUpdateTs, or above startTs if the lock was lost.
    const isLocked = pessimisticAction === 'DoPessimisticCheck'
    newestTs = laterTs(newestTs, isLocked ? (view.lock?.forUpdateTs ?? tsZero) : view.newestCommitTs)
  }
  return newestTs > laterTs(startTs, forUpdateTs) ? newestTs : tsZero
}

/**
 * A key may occur twice in a request. As in TiKV, every mutation is checked and the last one is written.
 * @returns the positions of the others; undefined for ascending keys, the usual case
 */
export function supersededIn(mutations: readonly Mutation[]): ReadonlySet<number> | undefined {
  if (mutations.every(({ key }, at) => at === 0 || compareBytes(mutations[at - 1]!.key, key) < 0)) return undefined
  const written = [...mutations.keys()]
    .filter(at => mutations[at]!.op !== 'CheckNotExists')
    .sort((left, right) => compareBytes(mutations[left]!.key, mutations[right]!.key) || left - right)
  return new Set(
    written.slice(0, -1).filter((at, rank) => equalBytes(mutations[at]!.key, mutations[written[rank + 1]!]!.key)),
  )
}

/** The response for a transaction that is or will be committed at `commitTs`. With 0, the client commits in two phases. */
const resultOf = (request: PrewriteRequest, commitTs: Ts, awaitedTs: Ts): PrewriteOutcome => ({
  minCommitTs: isAsyncCommit(request) ? commitTs : tsZero,
  onePcCommitTs: request.tryOnePc ? commitTs : tsZero,
  awaitedTs,
})

/**
 * Checks every key of a prewrite. All blocking locks are reported together. Any other error is reported alone, and a failed
 * assertion only after all keys are checked. `Committed` means that a duplicate of this request has already succeeded.
 */
export function checkMutations(
  txn: PrewriteTxn,
  mutations: readonly Mutation[],
  keys: readonly KeyView[],
): Outcome<readonly Prewritable[]> {
  const checked: Prewritable[] = []
  const locked: KeyError[] = []
  let failed: KeyError | undefined
  for (let at = 0; at < keys.length; at++) {
    const mutation = mutations[at]!
    const found = prewritable(txn, mutation, keys[at]!)
    if (found.kind === 'free' || found.kind === 'done') checked.push(found)
    else if (found.kind === 'Locked') locked.push(found)
    else if (found.kind === 'AssertionFailed') failed ??= found
    else return err([found])
  }
  if (failed !== undefined) return err([failed])
  return locked.length > 0 ? err(locked) : ok(checked)
}

/**
 * The commit timestamp for async commit or 1PC, above all earlier reads. It is 0, and the whole request uses two-phase commit,
 * if neither was requested, maxCommitTs is exceeded, or an earlier duplicate of the request fell back.
 */
function calculatedCommitTs(
  request: PrewriteRequest,
  keys: readonly KeyView[],
  checked: readonly Prewritable[],
  concurrency: ConcurrencyManager,
): Ts {
  if (!request.tryOnePc && request.secondaries === undefined) return tsZero
  let commitTs = laterTs(request.minCommitTs, tsNext(request.startTs))
  for (let at = 0; at < checked.length; at++) {
    const found = checked[at]!
    if (found.kind === 'done') {
      if (request.tryOnePc || !found.lock.useAsyncCommit) return tsZero
      commitTs = laterTs(commitTs, found.lock.minCommitTs)
    } else if (request.mutations[at]!.op !== 'CheckNotExists') {
      commitTs = laterTs(commitTs, tsNext(laterTs(concurrency.maxTs, request.forUpdateTs)))
      // The commit must be above the key's newest version, which can be newer than the request's forUpdateTs. No version is above the
      // forUpdateTs of the key's own lock.
      const { previous } = found
      commitTs = laterTs(commitTs, tsNext(previous?.forUpdateTs ?? keys[at]!.newestTs))
      commitTs = laterTs(commitTs, previous?.minCommitTs ?? tsZero)
      // Existing locks are exempt from this bound, because other transactions may already have acted on them.
      if (request.maxCommitTs !== tsZero && commitTs > request.maxCommitTs) return tsZero
    }
  }
  return commitTs
}

const noSecondaries: readonly Uint8Array[] = []
const noRollbacks: readonly Ts[] = []

function lockOf(
  request: PrewriteRequest,
  mutation: Mutation,
  found: Free,
  commitTs: Ts,
  shortValue: Uint8Array | undefined,
): Lock {
  const { previous } = found
  const isAsync = commitTs !== tsZero && !request.tryOnePc
  const minCommitTs = previous === undefined ? request.minCommitTs : laterTs(request.minCommitTs, previous.minCommitTs)
  return {
    type: lockTypes[mutation.op],
    primary: request.primary,
    startTs: request.startTs,
    ttl: longerTtl(request.lockTtl, previous?.ttl ?? 0n),
    shortValue,
    forUpdateTs: previous === undefined ? request.forUpdateTs : laterTs(request.forUpdateTs, previous.forUpdateTs),
    txnSize: request.txnSize,
    minCommitTs: commitTs === tsZero ? minCommitTs : commitTs,
    useAsyncCommit: isAsync,
    useOnePc: commitTs !== tsZero && request.tryOnePc,
    secondaries: isAsync && equalBytes(mutation.key, request.primary) ? request.secondaries! : noSecondaries,
    rollbackTs: previous?.rollbackTs ?? noRollbacks,
    lastChange: found.lastChange,
    txnSource: request.txnSource,
    isLockedWithConflict: false,
    generation: request.generation,
  }
}

export const lockTypes = {
  Put: LockType.Put,
  Insert: LockType.Put,
  Del: LockType.Delete,
  Lock: LockType.Lock,
  CheckNotExists: LockType.Lock,
} as const

/** @returns the value if it is short enough to be inline. A longer one is written to CF default. */
export function keepValue(
  view: KeyView,
  { op, value }: Mutation,
  startTs: Ts,
  changes: Changes,
): Uint8Array | undefined {
  if (op !== 'Put' && op !== 'Insert') return undefined
  if (value.length <= shortValueBytesMax) return value
  changes.putValue(view, startTs, value)
  return undefined
}

/**
 * 1PC: writes the commit record directly. The lock exists only in memory, to block readers until the record is visible. No
 * protected rollback can exist at this commit timestamp, because it would have raised max_ts.
 */
function commitAtOnce(view: KeyView, write: Write, commitTs: Ts, changes: Changes): void {
  changes.putWrite(view, commitTs, write)
  if (view.lock !== undefined) changes.unlock(view, write.startTs, commitTs)
}
