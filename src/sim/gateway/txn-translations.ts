/** The transactional requests of karst's clients, sent as client-go sends them. */
import { assert } from '../../common/assert.js'
import { ceilDecoded, encodeBytes } from '../../common/encoding/memcomparable.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { afterKey } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { Action, Assertion, AssertionLevel, LockResult, Op, WakeUpMode } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { ReadAt } from '../../mvcc/read.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { ClientKeys } from './client-keys.js'
import { keyErrorOf, lockOf, nameIn } from './proto-errors.js'
import type { StoreTools, Translations } from './translation.js'

const file = 'sim/gateway/txn-translations.ts'
const pessimisticActions = ['SkipPessimisticCheck', 'DoPessimisticCheck', 'DoConstraintCheck']
const unreported = { commitTs: [], statistics: { processedVersions: 0, processedVersionsSize: 0, totalVersions: 0 } }

interface WithErrors {
  readonly error?: kvrpcpb.KeyError | undefined
  readonly errors?: readonly kvrpcpb.KeyError[]
  readonly pairs?: readonly kvrpcpb.KvPair[]
}

/** An error of the whole response replaces those of its pairs. @throws Refusal */
function errorsOf({ error, errors = [], pairs = [] }: WithErrors, keys: ClientKeys): readonly KeyError[] {
  const all = error === undefined ? [...errors, ...pairs.flatMap(pair => pair.error ?? [])] : [error]
  return all.map(one => keyErrorOf(one, keys))
}

/** Checks a rule that karst's client does not need, but without which client-go fails, panics or misreads the response. */
function checkForClientGo(holds: boolean, rule: string): void {
  if (!holds) throw new OracleFailure('client-go can use every response', file, `it requires that ${rule}`)
}

const rowsOf = (pairs: readonly kvrpcpb.KvPair[], { fromProto }: ClientKeys): PackedRows =>
  PackedRows.of(pairs.flatMap(({ key, value, error }) => (error ? [] : { key: fromProto(key), value })))

const passing = ({ resolvedLocks, committedLocks }: ReadAt): Sent<kvrpcpb.Context> => ({
  resolvedLocks,
  committedLocks,
})

async function get({ at, keys: wanted }: Requests['KvGet'], { call, keys }: StoreTools): Promise<Responses['KvGet']> {
  const common = { context: passing(at), version: at.ts }
  if (wanted.length === 1) {
    const response = await call('KvGet', { ...common, key: keys.toProto(wanted[0]!) })
    const { error, notFound, value } = response
    const rows = PackedRows.of(error !== undefined || notFound ? [] : [{ key: wanted[0]!, value }])
    return { ...unreported, rows, errors: errorsOf(response, keys), keysRead: 1 }
  }
  const response = await call('KvBatchGet', { ...common, keys: wanted.map(keys.toProto) })
  const keysRead = response.error === undefined ? wanted.length : 0
  return { ...unreported, rows: rowsOf(response.pairs, keys), errors: errorsOf(response, keys), keysRead }
}

/** kvproto has no key to resume from: a response with fewer pairs than the limit has reached the end of the region. */
async function scan(request: Requests['KvScan'], { call, keys }: StoreTools): Promise<Responses['KvScan']> {
  const { at, start, end, isReverse: reverse, rowsMax: limit, keysOnly: keyOnly } = request
  const [startKey, endKey] = (reverse ? [end, start] : [start, end]).map(key => keys.toProto(ceilDecoded(key)))
  const response = await call('KvScan', {
    context: passing(at),
    version: at.ts,
    startKey,
    endKey,
    limit,
    reverse,
    keyOnly,
  })
  const last = response.pairs.length < limit ? undefined : keys.fromProto(response.pairs.at(-1)!.key)
  const resume = last && encodeBytes(reverse ? last : afterKey(last))
  return { ...unreported, rows: rowsOf(response.pairs, keys), errors: errorsOf(response, keys), resume }
}

async function prewrite(request: Requests['KvPrewrite'], { call, keys }: StoreTools): Promise<Responses['KvPrewrite']> {
  const { mutations, forUpdateTs, lockTtl, txnSize, minCommitTs, maxCommitTs, tryOnePc, secondaries } = request
  const response = await call('KvPrewrite', {
    context: { isRetryRequest: request.isRetryRequest },
    mutations: mutations.map(({ op, key, value, assertion }) => ({
      op: Op[op],
      key: keys.toProto(key),
      value,
      assertion: Assertion[assertion],
    })),
    pessimisticActions: mutations.map(({ pessimisticAction }) => pessimisticActions.indexOf(pessimisticAction)),
    forUpdateTsConstraints: mutations.flatMap(({ expectedForUpdateTs }, index) =>
      expectedForUpdateTs === undefined ? [] : { index, expectedForUpdateTs },
    ),
    primaryLock: keys.toProto(request.primary),
    startVersion: request.startTs,
    useAsyncCommit: secondaries !== undefined,
    secondaries: secondaries?.map(keys.toProto),
    assertionLevel: AssertionLevel[request.assertionLevel],
    skipConstraintCheck: request.skipConstraintCheck,
    ...{ forUpdateTs, lockTtl, txnSize, minCommitTs, maxCommitTs, tryOnePc },
  })
  checkForClientGo(
    (tryOnePc ? response.minCommitTs : response.onePcCommitTs) === 0n || (tryOnePc && response.onePcCommitTs !== 0n),
    'only a 1PC prewrite commits, and that it has no min_commit_ts after a fallback',
  )
  return {
    errors: errorsOf(response, keys),
    minCommitTs: response.minCommitTs as Ts,
    onePcCommitTs: response.onePcCommitTs as Ts,
  }
}

function checkLockResponse(
  { keys, allowLockWithConflict, returnValues, checkExistence }: Requests['KvPessimisticLock'],
  { errors, results, values, notFounds }: kvrpcpb.PessimisticLockResponse,
): void {
  if (allowLockWithConflict) {
    const hasFailed = results[0]?.type === LockResult.LockResultFailed
    return checkForClientGo(hasFailed || errors[0]?.locked === undefined, 'a blocked fair lock has a failed result')
  }
  checkForClientGo(results.length === 0, 'an ordinary lock has no results')
  if (errors.length > 0) return
  checkForClientGo(!returnValues || values.length === keys.length, 'each locked key has a value')
  checkForClientGo(!(returnValues || checkExistence) || notFounds.length === keys.length, 'each locked key has a flag')
}

/** A fair lock has a result for its key. An ordinary one has a list of values and a list of flags. */
async function lock(
  request: Requests['KvPessimisticLock'],
  { call, keys }: StoreTools,
): Promise<Responses['KvPessimisticLock']> {
  const { forUpdateTs, lockTtl, minCommitTs, returnValues, checkExistence, lockOnlyIfExists, waitMs } = request
  const response = await call('KvPessimisticLock', {
    mutations: request.keys.map(({ key, shouldNotExist }) => ({
      op: Op.PessimisticLock,
      key: keys.toProto(key),
      assertion: shouldNotExist ? Assertion.NotExist : Assertion.None,
    })),
    primaryLock: keys.toProto(request.primary),
    startVersion: request.startTs,
    waitTimeout: waitMs === 0 ? -1n : BigInt(Math.ceil(waitMs)),
    wakeUpMode: request.allowLockWithConflict ? WakeUpMode.WakeUpModeForceLock : WakeUpMode.WakeUpModeNormal,
    ...{ forUpdateTs, lockTtl, minCommitTs, returnValues, checkExistence, lockOnlyIfExists },
  })
  const errors = errorsOf(response, keys)
  checkLockResponse(request, response)
  if (errors.length > 0) return { errors, locked: [] }
  const locked = request.keys.map((_key, at) => {
    const { existence, value, lockedWithConflictTs } = request.allowLockWithConflict
      ? response.results[at]!
      : { existence: response.notFounds[at] !== true, value: response.values[at], lockedWithConflictTs: tsZero }
    return { exists: existence, value: existence ? value : undefined, lockedWithConflictTs: lockedWithConflictTs as Ts }
  })
  return { errors, locked }
}

export const txnTranslations: Translations<StoreTools> = {
  // A slow commit looks for a destruction of its primary key. kvproto cannot ask for that, and the keys of its clients are not destroyed.
  KvCheckReads: ({ readTs, commitTs }) => {
    assert(readTs === commitTs, 'kvproto has no serializable transactions')
    return Promise.resolve({ errors: [], resume: undefined })
  },
  KvGet: get,
  KvScan: scan,
  KvPrewrite: prewrite,
  KvPessimisticLock: lock,
  KvCommit: async ({ keys: all, startTs: startVersion, commitTs: commitVersion }, { call, keys }) => ({
    errors: errorsOf(await call('KvCommit', { keys: all.map(keys.toProto), startVersion, commitVersion }), keys),
  }),
  KvBatchRollback: async ({ keys: all, startTs: startVersion }, { call, keys }) => ({
    errors: errorsOf(await call('KvBatchRollback', { keys: all.map(keys.toProto), startVersion }), keys),
  }),
  KvPessimisticRollback: async ({ keys: all, startTs: startVersion, forUpdateTs }, { call, keys }) => ({
    errors: errorsOf(
      await call('KVPessimisticRollback', { keys: all.map(keys.toProto), startVersion, forUpdateTs }),
      keys,
    ),
  }),
  KvResolveLock: async ({ keys: all, fates }, { call, keys }) => {
    const outcomes =
      fates.length === 1
        ? { startVersion: fates[0]!.startTs, commitVersion: fates[0]!.commitTs, keys: all.map(keys.toProto) }
        : { txnInfos: fates.map(({ startTs, commitTs }) => ({ txn: startTs, status: commitTs })) }
    return { errors: errorsOf(await call('KvResolveLock', outcomes), keys) }
  },
  KvTxnHeartBeat: async ({ primary, startTs: startVersion, adviseLockTtl, minCommitTs }, { call, keys }) => {
    const primaryLock = keys.toProto(primary)
    const response = await call('KvTxnHeartBeat', { primaryLock, startVersion, adviseLockTtl, minCommitTs })
    return { errors: errorsOf(response, keys), lockTtl: response.lockTtl }
  },
  KvCheckTxnStatus: async ({ context: _context, primary, ...rest }, { call, keys }) => {
    const response = await call('KvCheckTxnStatus', { ...rest, primaryKey: keys.toProto(primary) })
    return {
      errors: errorsOf(response, keys),
      action: nameIn(Action, response.action),
      lockTtl: response.lockTtl,
      commitTs: response.commitVersion as Ts,
      lock: response.lockInfo && lockOf(response.lockInfo, keys),
    }
  },
  KvCheckSecondaryLocks: async ({ keys: all, startTs: startVersion }, { call, keys }) => {
    const response = await call('KvCheckSecondaryLocks', { keys: all.map(keys.toProto), startVersion })
    const locks = response.locks.map(one => lockOf(one, keys))
    return { errors: errorsOf(response, keys), locks, commitTs: response.commitTs as Ts }
  },
}
