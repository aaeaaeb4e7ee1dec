import type { Ts } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import type { FlushRequest, Mutation, PrewriteTxn } from '../../mvcc/commands.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { LockType, longerTtl, type Lock } from '../../mvcc/lock.js'
import type { Changes } from './changes.js'
import { earlierFloorTs, tooOld, withFloor, type Guardable } from './commit-floor.js'
import { readVersions, type Action } from './decide.js'
import { abort } from './key-errors.js'
import { checkMutations, keepValue, lockTypes, supersededIn } from './prewrite.js'
import { requiresAbsence, type Free } from './prewrite-key.js'

/** The `txnSize` of flushed locks. The final size is unknown, and the maximum makes clients resolve the locks region by region. */
const unknownTxnSize = 0xffff_ffff_ffff_ffffn

/**
 * Prewrites part of a large transaction, so that the client can drop it from its buffer. The result is the highest floor of its guarded
 * locks, which PD must reach before the client gets the response.
 */
export const flush: Action<Guardable<FlushRequest>, Ts | undefined> = {
  name: 'flush',
  reads: ({ mutations, startTs }) => mutations.map(({ key }) => readVersions(key, startTs)),
  beganAt: ({ startTs }) => startTs,
  mutations: ({ mutations }) => mutations,
  commitsAbove: ({ startTs }) => startTs,
  latestTs: ({ startTs }) => startTs,
  readTs: ({ mutations, startTs }) => (mutations.some(requiresAbsence) ? startTs : tsZero),
  run(request, keys, changes, concurrency) {
    const { startTs, generation, primary, assertionLevel } = request
    if (generation === 0n) return err([abort('InvalidRequest', startTs, primary, 'generations begin at 1')])
    const txn: PrewriteTxn = {
      startTs,
      primary,
      forUpdateTs: tsZero,
      skipConstraintCheck: false,
      isRetryRequest: false,
      assertionLevel,
      generation,
    }
    const checked = checkMutations(txn, request.mutations, keys)
    if (!checked.ok) return checked.error[0]?.kind === 'Committed' ? ok(undefined) : checked
    const superseded = supersededIn(request.mutations)
    let floorTs = earlierFloorTs(checked.value)
    for (let at = 0; at < keys.length; at++) {
      const found = checked.value[at]!
      const mutation = request.mutations[at]!
      const view = keys[at]!
      if (found.kind === 'done' || mutation.op === 'CheckNotExists' || superseded?.has(at) === true) continue
      let lock = flushedLock(request, mutation, view, found, changes)
      if (request.isGuarded === true) {
        lock = withFloor(lock, view, concurrency.maxTs)
        const refusal = request.isFromTenant === true ? tooOld(view.key, lock) : undefined
        if (refusal !== undefined) return err([refusal])
        floorTs = laterTs(floorTs, lock.floorTs!)
        changes.memoryLocks.push({ key: view.key, engineKey: view.engineKey, lock })
      }
      changes.putLock(view, lock)
    }
    return ok(floorTs === tsZero ? undefined : floorTs)
  },
}

function flushedLock(
  request: FlushRequest,
  mutation: Mutation,
  view: KeyView,
  { previous, lastChange }: Free,
  changes: Changes,
): Lock {
  const { startTs } = request
  const shortValue = keepValue(view, mutation, startTs, changes)
  const type = lockTypes[mutation.op]
  const carriesValue = type !== LockType.Put || shortValue !== undefined
  if (previous?.type === LockType.Put && previous.shortValue === undefined && carriesValue)
    changes.deleteValue(view, startTs)
  // Keep a minCommitTs that readers pushed, and a TTL that heartbeats extended.
  const minCommitTs = laterTs(tsNext(startTs), previous?.minCommitTs ?? tsZero)
  const ttl = longerTtl(request.lockTtl, previous?.ttl ?? 0n)
  return {
    type,
    primary: request.primary,
    startTs,
    ttl,
    shortValue,
    forUpdateTs: tsZero,
    txnSize: unknownTxnSize,
    minCommitTs,
    useAsyncCommit: false,
    useOnePc: false,
    secondaries: [],
    rollbackTs: previous?.rollbackTs ?? [],
    lastChange,
    txnSource: request.txnSource,
    isLockedWithConflict: false,
    generation: request.generation,
    floorTs: previous?.floorTs,
  }
}
