import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { Assertion } from '../../common/keys/key-error.js'
import type { Mutation } from '../../mvcc/commands.js'
import type { Requests } from '../../wire/messages.js'
import { APIVersion, LockResult, Op } from '../../kvproto/generated/kvrpcpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../kvproto/generated/tikvpb.js'
import type { Caller, UnaryCalls } from '../grpc/grpc-server.js'
import { keyErrorOut } from './key-errors.js'
import { lockInParts } from './lock-parts.js'
import { lockErrorsOut, waitTagOf } from './lock-waits.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { refuse } from './region-errors.js'
import { knownValue } from './request-checks.js'
import { withRefusals, inBothErrors, inKeyError, inKeyErrors, type StoreCalls } from './store-calls.js'
import { checkTxnKeys, inBatches, inSizedBatches } from '../keys/txn-keys.js'

type Writes = Pick<
  UnaryCalls<TikvService>,
  | 'KvPrewrite'
  | 'KvFlush'
  | 'KvCommit'
  | 'KvBatchRollback'
  | 'KvCleanup'
  | 'KvPessimisticLock'
  | 'KVPessimisticRollback'
>

const ops = new Map<number, Mutation['op']>([
  [Op.Put, 'Put'],
  [Op.Del, 'Del'],
  [Op.Lock, 'Lock'],
  [Op.Insert, 'Insert'],
  [Op.CheckNotExists, 'CheckNotExists'],
])
const assertions: readonly Assertion[] = ['None', 'Exist', 'NotExist']
const assertionLevels = ['Off', 'Fast', 'Strict'] as const
const pessimisticActions = ['SkipPessimisticCheck', 'DoPessimisticCheck', 'DoConstraintCheck'] as const

type PessimisticChecks = Pick<kvrpcpb.PrewriteRequest, 'pessimisticActions' | 'forUpdateTsConstraints'>
const noChecks: PessimisticChecks = { pessimisticActions: [], forUpdateTsConstraints: [] }

// --- Both the general and the fast path translate with these functions, which throw Refused. ---

type SentMutation = Pick<kvrpcpb.Mutation, 'op' | 'value' | 'assertion'>

/** @param actions  the number of `pessimistic_actions` @param constrained  the indexes in `for_update_ts_constraints` */
export function checkPessimisticChecks(
  mutations: number,
  actions: number,
  constrained: Iterable<number> | undefined,
): void {
  // More actions than mutations are fine: client-rust sends the actions of the whole transaction with each region's mutations.
  if (actions > 0 && actions < mutations)
    refuse(`${actions} pessimistic_actions for ${mutations} mutations: send one for each`)
  if (constrained === undefined) return
  for (const index of constrained)
    if (index >= mutations) refuse(`for_update_ts_constraints names mutation ${index}, but there are only ${mutations}`)
}

/** @param key  in its stored form */
export const mutationOf = (
  { op, value, assertion }: SentMutation,
  key: Uint8Array,
  action: number,
  expectedForUpdateTs: Ts | undefined,
): Mutation => ({
  op:
    ops.get(op) ??
    refuse(`a mutation of kind ${op} cannot be prewritten${op >= Op.SharedLock ? ' (karst has no shared locks)' : ''}`),
  key,
  value,
  assertion: knownValue('assertion', assertions, assertion),
  pessimisticAction: knownValue('pessimistic_actions', pessimisticActions, action),
  expectedForUpdateTs,
})

/** @param key  in its stored form */
export function lockKeyOf(
  { op, assertion }: SentMutation,
  key: Uint8Array,
): Requests['KvPessimisticLock']['keys'][number] {
  if (op < Op.Put || op >= Op.SharedLock)
    refuse(`a pessimistic lock of op ${op} is not supported: use PessimisticLock (karst has no shared locks)`)
  return { key, shouldNotExist: knownValue('assertion', assertions, assertion) === 'NotExist' }
}

export const assertionLevelOf = (level: number): (typeof assertionLevels)[number] =>
  knownValue('assertion_level', assertionLevels, level)

const wakeUpModes = ['Normal', 'ForceLock'] as const
export const isForceLock = (mode: number): boolean => knownValue('wake_up_mode', wakeUpModes, mode) === 'ForceLock'

// --- The general path. ---

function mutationsOf(mutations: readonly kvrpcpb.Mutation[], checks: PessimisticChecks): readonly Mutation[] {
  const { pessimisticActions: actions, forUpdateTsConstraints: constraints } = checks
  const expected = new Map(constraints.map(({ index, expectedForUpdateTs }) => [index, expectedForUpdateTs as Ts]))
  checkPessimisticChecks(mutations.length, actions.length, expected.keys())
  return mutations.map((mutation, at) => mutationOf(mutation, mutation.key, actions[at] ?? 0, expected.get(at)))
}

const keysOf = (mutations: readonly kvrpcpb.Mutation[]): readonly Uint8Array[] => mutations.map(({ key }) => key)

async function prewrite(
  calls: StoreCalls,
  request: kvrpcpb.PrewriteRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.PrewriteResponse>> {
  const { context, lockTtl, txnSize, tryOnePc, skipConstraintCheck } = request
  checkTxnKeys(context, [request.primaryLock, ...keysOf(request.mutations)])
  const { errors, minCommitTs, onePcCommitTs } = await calls.send(
    'KvPrewrite',
    {
      context: calls.contextOf(context),
      primary: request.primaryLock,
      // Without a for_update_ts the transaction is optimistic, and has no pessimistic locks to check.
      mutations: mutationsOf(request.mutations, request.forUpdateTs === 0n ? noChecks : request),
      startTs: request.startVersion as Ts,
      forUpdateTs: request.forUpdateTs as Ts,
      minCommitTs: request.minCommitTs as Ts,
      maxCommitTs: request.maxCommitTs as Ts,
      lockTtl,
      txnSize,
      tryOnePc,
      skipConstraintCheck,
      secondaries: request.useAsyncCommit ? request.secondaries : undefined,
      isRetryRequest: context?.isRetryRequest === true,
      assertionLevel: assertionLevelOf(request.assertionLevel),
      generation: 0n,
      txnSource: context?.txnSource ?? 0n,
    },
    caller,
  )
  return { errors: errors.map(keyErrorOut), minCommitTs, onePcCommitTs }
}

/**
 * Runs in batches, the primary's first. After an error the client sends the whole flush again, and keys that already have its
 * generation are skipped.
 */
async function flush(
  calls: StoreCalls,
  request: kvrpcpb.FlushRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.FlushResponse>> {
  const { context, primaryKey: primary, generation, lockTtl } = request
  checkTxnKeys(context, [primary, ...keysOf(request.mutations)])
  const all = [...mutationsOf(request.mutations, noChecks)]
  const primaryAt = all.findIndex(({ key }) => equalBytes(key, primary))
  if (primaryAt > 0) all.unshift(...all.splice(primaryAt, 1))
  const rest = {
    context: calls.contextOf(context),
    primary,
    startTs: request.startTs as Ts,
    generation,
    lockTtl,
    txnSource: context?.txnSource ?? 0n,
    assertionLevel: assertionLevelOf(request.assertionLevel),
  }
  // Count the primary key in each mutation's size, because each lock holds it.
  const errors = await inSizedBatches(
    all,
    ({ key, value }) => key.length + primary.length + (value?.length ?? 0),
    mutations => calls.send('KvFlush', { ...rest, mutations }, caller),
  )
  return { errors: errors.map(keyErrorOut) }
}

/** Lock waits are cut short, so that the client can check the lock's status between them. */
const waitMsMax = 1_000
export const waitMsOf = (waitTimeout: bigint): number =>
  waitTimeout < 0n ? 0 : waitTimeout === 0n || waitTimeout > waitMsMax ? waitMsMax : Number(waitTimeout)

/** A codec for removing the prefix, which has the same length in all keyspaces. */
const anyKeyspace = KeyCodec.keyspace(0)

async function lock(
  calls: StoreCalls,
  request: kvrpcpb.PessimisticLockRequest,
  caller: Caller,
): Promise<Sent<kvrpcpb.PessimisticLockResponse>> {
  const { context, mutations, lockTtl, returnValues, checkExistence, lockOnlyIfExists } = request
  checkTxnKeys(context, [request.primaryLock, ...keysOf(mutations)])
  const allowLockWithConflict = isForceLock(request.wakeUpMode)
  const keys = mutations.map(mutation => lockKeyOf(mutation, mutation.key))
  const tag = context && waitTagOf(context.resourceGroupTag)
  const { errors, locked } = await lockInParts(
    calls,
    {
      context: calls.contextOf(context),
      primary: request.primaryLock,
      startTs: request.startVersion as Ts,
      keys,
      forUpdateTs: request.forUpdateTs as Ts,
      minCommitTs: request.minCommitTs as Ts,
      lockTtl,
      returnValues,
      checkExistence,
      lockOnlyIfExists,
      allowLockWithConflict,
      waitMs: waitMsOf(request.waitTimeout),
      tag,
      isFirstLock: request.isFirstLock,
    },
    caller,
  )
  if (errors.length > 0) {
    const isFailed = allowLockWithConflict && errors[0]?.kind === 'Locked'
    const codec =
      calls.v1Keys !== undefined
        ? KeyCodec.v1
        : context?.apiVersion === APIVersion.V2
          ? anyKeyspace
          : KeyCodec.unprefixed
    return {
      errors: await lockErrorsOut(codec, errors, tag),
      ...(isFailed && { results: [{ type: LockResult.LockResultFailed }] }),
    }
  }
  if (allowLockWithConflict) {
    return {
      results: locked.map(({ value, exists, lockedWithConflictTs }) => ({
        type: lockedWithConflictTs === 0n ? LockResult.LockResultNormal : LockResult.LockResultLockedWithConflict,
        value,
        existence: exists,
        lockedWithConflictTs,
      })),
    }
  }
  return {
    ...(returnValues && { values: locked.map(({ value }) => value ?? new Uint8Array()) }),
    ...((returnValues || checkExistence) && { notFounds: locked.map(({ exists }) => !exists) }),
  }
}

export const writeCommands = (calls: StoreCalls): Writes => ({
  KvPrewrite: withRefusals(inKeyErrors, (request, caller) => prewrite(calls, request, caller)),
  KvFlush: withRefusals(inKeyErrors, (request, caller) => flush(calls, request, caller)),
  KvCommit: withRefusals(inBothErrors, async ({ context, keys, startVersion, commitVersion }, caller) => {
    checkTxnKeys(context, keys)
    const request = {
      context: calls.contextOf(context),
      keys,
      startTs: startVersion as Ts,
      commitTs: commitVersion as Ts,
    }
    const {
      errors: [error],
    } = await calls.send('KvCommit', request, caller)
    return error === undefined ? { commitVersion } : { error: keyErrorOut(error) }
  }),
  KvBatchRollback: withRefusals(inKeyError, async ({ context, keys, startVersion }, caller) => {
    checkTxnKeys(context, keys)
    const request = { context: calls.contextOf(context), startTs: startVersion as Ts }
    const [error] = await inBatches(keys, some => calls.send('KvBatchRollback', { ...request, keys: some }, caller))
    return error === undefined ? {} : { error: keyErrorOut(error) }
  }),
  KvCleanup: withRefusals(inKeyError, async ({ context, key, startVersion, currentTs }, caller) => {
    checkTxnKeys(context, [key])
    const request = { context: calls.contextOf(context), key, startTs: startVersion as Ts, currentTs: currentTs as Ts }
    const {
      errors: [error],
    } = await calls.send('KvCleanup', request, caller)
    if (error?.kind === 'Committed') return { commitVersion: error.commitTs }
    return error === undefined ? {} : { error: keyErrorOut(error) }
  }),
  KvPessimisticLock: withRefusals(inKeyErrors, (request, caller) => lock(calls, request, caller)),
  KVPessimisticRollback: withRefusals(inKeyErrors, async ({ context, keys, startVersion, forUpdateTs }, caller) => {
    checkTxnKeys(context, keys)
    const request = { context: calls.contextOf(context), startTs: startVersion as Ts, forUpdateTs: forUpdateTs as Ts }
    const errors = await inBatches(keys, some =>
      calls.send('KvPessimisticRollback', { ...request, keys: some }, caller),
    )
    return { errors: errors.map(keyErrorOut) }
  }),
})
