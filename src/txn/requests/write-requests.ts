import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { keyspaceIn } from '../../common/tenant.js'
import type { PrewriteRequest } from '../../mvcc/commands.js'
import type { ConcurrencyManager } from '../../mvcc/concurrency-manager.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { Requests } from '../../wire/messages.js'
import { acquirePessimisticLock, conflictAfterWait, type LockedKey } from '../actions/acquire-pessimistic-lock.js'
import { commit } from '../actions/commit.js'
import type { Action } from '../actions/decide.js'
import { flush } from '../actions/flush.js'
import { abort } from '../actions/key-errors.js'
import { inTwoPhases, isAsyncCommit, prewrite, type PrewriteOutcome } from '../actions/prewrite.js'
import { carriesReads, type CheckedPrewrites } from '../commit/checked-prewrites.js'
import type { Commits } from '../commit/commits.js'
import { checkKeys } from '../limits.js'
import type { LockRequests } from '../lock-wait/lock-requests.js'
import type { ObtainedTimestamps } from '../obtained-timestamps.js'
import type { Timestamps } from '../timestamps.js'
import type { CommandRunner, Adapt } from './command-runner.js'
import { deadlineOf, keysMaxOf } from './request-limits.js'
import { reply, type Done, type Respond } from './responses.js'

/** What meta/guards.ts says of a key's keyspace. */
export interface Guards {
  readonly covers: (key: Uint8Array) => boolean
  readonly since: (key: Uint8Array) => Ts | undefined
}

export const noGuards: Guards = { covers: () => false, since: () => undefined }

export interface WriteRequestPorts {
  readonly commands: CommandRunner
  readonly timestamps: Timestamps
  readonly concurrency: ConcurrencyManager
  readonly obtained: ObtainedTimestamps
  readonly locks: LockRequests
  readonly commits: Commits
  readonly checked: CheckedPrewrites
  readonly guards: Guards
}

/** Compared by reference. A guarded write that meets it runs again, because client-rust does not retry this error. */
const notInStep: ServerError = { kind: 'MaxTimestampNotSynced' }

/** The requests by which a transaction locks, writes and commits its keys. */
export class WriteRequests {
  readonly #commands: CommandRunner
  readonly #timestamps: Timestamps
  readonly #concurrency: ConcurrencyManager
  readonly #obtained: ObtainedTimestamps
  readonly #locks: LockRequests
  readonly #commits: Commits
  readonly #checked: CheckedPrewrites
  readonly #guards: Guards

  constructor(ports: WriteRequestPorts) {
    this.#commands = ports.commands
    this.#timestamps = ports.timestamps
    this.#concurrency = ports.concurrency
    this.#obtained = ports.obtained
    this.#locks = ports.locks
    this.#commits = ports.commits
    this.#checked = ports.checked
    this.#guards = ports.guards
  }

  prewrite(request: Requests['KvPrewrite'], respond: Respond<'KvPrewrite'>, rpc: RpcHandlerContext): void {
    if (!carriesReads(request)) return this.#prewrite(prewrite, request, respond, rpc)
    this.#checked.admit(request, rpc, admitted => {
      if (admitted.ok) this.#prewrite(this.#checked.action, admitted.value, respond, rpc)
      else respond(admitted)
    })
  }

  #prewrite<Request extends Requests['KvPrewrite']>(
    action: Action<NoInfer<Request>, PrewriteOutcome>,
    request: Request,
    respond: Respond<'KvPrewrite'>,
    rpc: RpcHandlerContext,
  ): void {
    if (request.obtainsTs === true) return this.#prewriteFresh(action, { ...request, obtainsTs: false }, respond, rpc)
    const nothing = { minCommitTs: tsZero, onePcCommitTs: tsZero }
    const isCalculated = request.tryOnePc || request.secondaries !== undefined
    const adapt: Adapt<typeof request> = (current, { region, term }) => {
      if (!this.#concurrency.isAhead(current.minCommitTs)) this.#commits.prewritten.observe(current)
      if (this.#timestamps.isInStep(region.regionId, term)) return ok(current)
      const isRetried = rpc.protocol === 'kvproto' || this.#timestamps.isRetryQuicker(rpc.arrivedAtMs)
      return isRetried ? err({ kind: 'MaxTimestampNotSynced' }) : ok(inTwoPhases(current))
    }
    this.#commits.delayed.onPrewrite(request.context.regionId)
    const done = reply(respond, nothing, ({ minCommitTs, onePcCommitTs }: PrewriteOutcome) => {
      const maxTs = minCommitTs === tsZero ? undefined : this.#concurrency.maxTs
      if (onePcCommitTs === tsZero) this.#commits.prewritten.add(request, maxTs)
      return { minCommitTs, onePcCommitTs }
    })
    const decided = this.#spansTenant(request) ? inTwoPhases(request) : request
    this.#write(action, decided, rpc, this.#afterPd(request, rpc, done), isCalculated ? adapt : undefined)
  }

  /** Any key can decide an async commit, or undo it. One that a tenant can write must not do so for another keyspace. */
  #spansTenant({ primary, secondaries, tryOnePc }: PrewriteRequest): boolean {
    if (secondaries === undefined || tryOnePc) return false
    const keyspace = keyspaceIn('txn', primary)
    return secondaries.some(
      key => keyspaceIn('txn', key) !== keyspace && (this.#guards.covers(key) || this.#guards.covers(primary)),
    )
  }

  /**
   * Holds a prewrite's response until PD has reached its `awaitedTs`. The client requests its commit timestamp after the response.
   * The locks are written first, so that no newer version can prolong the wait. A failure is therefore `Undetermined`.
   *
   * A kvproto async commit falls back only by exceeding its maxCommitTs, which bounds the transaction's async-commit locks in all
   * regions. So it also waits for that timestamp: a reader would pass a lock that is above the commit, and miss the key.
   */
  #afterPd(
    request: Requests['KvPrewrite'],
    rpc: RpcHandlerContext,
    done: Done<PrewriteOutcome>,
  ): Done<PrewriteOutcome> {
    return result => {
      if (!result.ok || !result.value.ok) return done(result)
      const outcome = result.value.value
      const isOverBound = rpc.protocol === 'kvproto' && isAsyncCommit(request) && outcome.minCommitTs === tsZero
      const awaitedTs = isOverBound ? laterTs(outcome.awaitedTs, request.maxCommitTs) : outcome.awaitedTs
      if (awaitedTs === tsZero) return done(result)
      this.#timestamps.whenReached(awaitedTs, deadlineOf(request.context, rpc), isReached => {
        if (isReached) return done(result)
        // After a fallback the locks decide nothing, and client-go must not conclude that the transaction may have committed.
        if (isOverBound) return done(err({ kind: 'MaxTimestampNotSynced' }))
        const reason = `the keys are prewritten, but PD is not known to have reached their version at ${awaitedTs}: repeat the prewrite`
        done(err({ kind: 'Undetermined', reason }))
      })
    }
  }

  /**
   * Prewrites after obtaining a timestamp from PD, which takes effect through max_ts. As `minCommitTs` it would give a repeated
   * async-commit prewrite a higher commit timestamp than the one in its locks.
   */
  #prewriteFresh<Request extends Requests['KvPrewrite']>(
    action: Action<NoInfer<Request>, PrewriteOutcome>,
    request: Request,
    respond: Respond<'KvPrewrite'>,
    rpc: RpcHandlerContext,
  ): void {
    this.#obtained.obtain(now => {
      this.#prewrite(
        action,
        now === undefined ? inTwoPhases(request) : { ...request, maxCommitTs: tsZero },
        respond,
        rpc,
      )
    })
  }

  commit(request: Requests['KvCommit'], respond: Respond<'KvCommit'>, rpc: RpcHandlerContext): void {
    const refusal = checkKeys(request.keys, keysMaxOf(rpc))
    if (refusal !== undefined) return respond(err(refusal))
    const isFromTenant = rpc.identity?.standing === 'tenant'
    const tooEarly = isFromTenant ? this.#beforeGrant(request.keys[0], request.startTs) : undefined
    if (tooEarly !== undefined) return respond(ok({ errors: [tooEarly] }))
    const one = {
      request: isFromTenant ? { ...request, isFromTenant } : request,
      respond,
      untilMs: deadlineOf(request.context, rpc),
    }
    this.#timestamps.whenKnown(commit.latestTs(request), respond, () => {
      this.#commits.run(one)
    })
  }

  lock(request: Requests['KvPessimisticLock'], respond: Respond<'KvPessimisticLock'>, rpc: RpcHandlerContext): void {
    const onLocked = reply<readonly LockedKey[], { readonly locked: readonly ReturnType<typeof lockedKey>[] }>(
      respond,
      { locked: [] },
      locked => ({ locked: locked.map(lockedKey) }),
    )
    const keys = request.keys.map(({ key }) => key)
    this.#locks.run(
      request,
      (done, order, waitedFor) => {
        const mustRetry = waitedFor !== undefined && rpc.protocol === 'kvproto' && !request.allowLockWithConflict
        const action = mustRetry ? conflictAfterWait(waitedFor) : acquirePessimisticLock
        this.#commands.run(action, request, keys, rpc, done, false, undefined, order)
      },
      onLocked,
    )
  }

  flush(request: Requests['KvFlush'], respond: Respond<'KvFlush'>, rpc: RpcHandlerContext): void {
    this.#write(flush, request, rpc, result => {
      if (!result.ok) return respond(result)
      if (!result.value.ok) return respond(ok({ errors: result.value.error }))
      const floorTs = result.value.value ?? tsZero
      this.#timestamps.whenReached(floorTs, deadlineOf(request.context, rpc), isReached => {
        if (isReached) return respond(ok({ errors: [] }))
        const reason = `the keys are flushed, but PD is not known to have reached ${floorTs}: repeat the flush`
        respond(err({ kind: 'Undetermined', reason }))
      })
    })
  }

  /**
   * Guards the locks (actions/commit-floor.ts) of every client if a tenant can or could write their primary key. It can then choose the
   * transaction's commit timestamp, also for the keys in other keyspaces.
   */
  #write<Request extends Requests['KvPrewrite' | 'KvFlush'], Value>(
    action: Action<NoInfer<Request>, Value>,
    request: Request,
    rpc: RpcHandlerContext,
    done: Done<Value>,
    adapt?: Adapt<Request>,
  ): void {
    const isFromTenant = rpc.identity?.standing === 'tenant'
    if (!isFromTenant && !this.#guards.covers(request.primary)) return this.#run(action, request, rpc, done, adapt)
    const tooEarly = isFromTenant ? this.#beforeGrant(request.primary, request.startTs) : undefined
    if (tooEarly !== undefined) return done(ok(err([tooEarly])))
    const inStep: Adapt<Request> = (current, view) =>
      this.#timestamps.isInStep(view.region.regionId, view.term)
        ? (adapt?.(current, view) ?? ok(current))
        : err(notInStep)
    const attempt = (): void => {
      const retry: Done<Value> = result => {
        if (result.ok || result.error !== notInStep) return done(result)
        this.#timestamps.fetch(isKnown => (isKnown ? attempt() : done(result)))
      }
      this.#run(action, { ...request, isGuarded: true, isFromTenant }, rpc, retry, inStep)
    }
    attempt()
  }

  /** Refuses a tenant's write if its start timestamp may be that of another client's transaction which has unguarded locks. */
  #beforeGrant(key: Uint8Array | undefined, startTs: Ts): KeyError | undefined {
    if (key === undefined) return undefined
    const sinceTs = this.#guards.since(key)
    if (sinceTs !== undefined && startTs > sinceTs) return undefined
    const detail =
      sinceTs === undefined
        ? "not every store has confirmed the keyspace's first read-write grant: the operator must add the grant again"
        : "the transaction began before the keyspace's first read-write grant: start a new one"
    return abort('InvalidRequest', startTs, key, detail)
  }

  #run<Request extends Requests['KvPrewrite' | 'KvFlush'], Value>(
    action: Action<NoInfer<Request>, Value>,
    request: Request,
    rpc: RpcHandlerContext,
    done: Done<Value>,
    adapt?: Adapt<Request>,
  ): void {
    const keys = request.mutations.map(({ key }) => key)
    if (request.waitMs === undefined) return this.#commands.run(action, request, keys, rpc, done, false, adapt)
    this.#locks.runWrite(
      request,
      (tried, order) => {
        this.#commands.run(action, request, keys, rpc, tried, false, adapt, order)
      },
      done,
    )
  }
}

const lockedKey = ({
  exists,
  value,
  lockedWithConflictTs,
}: LockedKey): {
  readonly exists: boolean
  readonly value: Uint8Array | undefined
  readonly lockedWithConflictTs: typeof tsZero
} => ({ exists: exists === true, value, lockedWithConflictTs: lockedWithConflictTs ?? tsZero })
