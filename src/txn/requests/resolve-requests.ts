import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import { tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { TxnStatus } from '../../mvcc/commands.js'
import type { Lock } from '../../mvcc/lock.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import { checkSecondaryLocks } from '../actions/check-secondary-locks.js'
import { checkTxnStatus } from '../actions/check-txn-status.js'
import { batchRollback, cleanup, isExpired } from '../actions/cleanup.js'
import type { Outcome } from '../actions/decide.js'
import { pessimisticRollback } from '../actions/pessimistic-rollback.js'
import { resolveLock, resolvedLocks, type ResolvedLock } from '../actions/resolve-lock.js'
import { txnHeartBeat } from '../actions/txn-heart-beat.js'
import type { CommitRetries } from '../commit/commit-retries.js'
import type { LockRequests } from '../lock-wait/lock-requests.js'
import type { TxnReads } from '../read/txn-reads.js'
import { ofWaiter, type Adapt, type CommandRunner } from './command-runner.js'
import { reply, replyErrors, type Done, type Respond, type RespondErrors } from './responses.js'
import { isReaderOf, removeLocks, type ConfirmedResolvePorts } from './confirmed-resolves.js'

export interface ResolveRequestPorts extends ConfirmedResolvePorts {
  readonly env: Env
  readonly reads: TxnReads
  readonly locks: LockRequests
  readonly retries: CommitRetries
}

/** The requests that keep a transaction alive, find its outcome, or clean up its locks. All may use the disk reserve. */
export class ResolveRequests {
  readonly #env: Env
  readonly #commands: CommandRunner
  readonly #reads: TxnReads
  readonly #locks: LockRequests
  readonly #retries: CommitRetries
  readonly #forConfirming: ConfirmedResolvePorts

  constructor(ports: ResolveRequestPorts) {
    this.#env = ports.env
    this.#commands = ports.commands
    this.#reads = ports.reads
    this.#locks = ports.locks
    this.#retries = ports.retries
    this.#forConfirming = ports
  }

  heartBeat(request: Requests['KvTxnHeartBeat'], respond: Respond<'KvTxnHeartBeat'>, rpc: RpcHandlerContext): void {
    this.#commands.run(
      txnHeartBeat,
      request,
      [request.primary],
      rpc,
      reply(respond, { lockTtl: 0n }, lock => ({ lockTtl: lock.lockTtl })),
      true,
    )
  }

  checkTxnStatus(
    request: Requests['KvCheckTxnStatus'],
    respond: Respond<'KvCheckTxnStatus'>,
    rpc: RpcHandlerContext,
  ): void {
    const nothing = { action: 'NoAction', lockTtl: 0n, commitTs: tsZero, lock: undefined } as const
    const { primary: key, lockTs: startTs } = request
    const done: Done<TxnStatus> = reply(respond, nothing, status => status)
    // A caller without a timestamp pushes nothing.
    const adapt: Adapt<typeof request> = check =>
      ok(this.#retries.suspendsPush(startTs, check.callerStartTs, key) ? { ...check, callerStartTs: tsZero } : check)
    // The check must not push or roll back a secondary lock for a client that may not write it.
    const check = isReaderOf(rpc, key) ? { ...request, verifyIsPrimary: true } : request
    if (!check.forceSyncCommit)
      return this.#commands.run(checkTxnStatus, check, [key], rpc, done, true, adapt, ofWaiter)
    const locks = [{ key, startTs, commitTs: tsZero }]
    const ifCommitted = (commitTs: Ts): Outcome<TxnStatus> => ok({ ...nothing, commitTs })
    removeLocks(this.#forConfirming, { action: checkTxnStatus, request: check, locks, adapt, ifCommitted }, rpc, done)
  }

  checkSecondaryLocks(
    request: Requests['KvCheckSecondaryLocks'],
    respond: Respond<'KvCheckSecondaryLocks'>,
    rpc: RpcHandlerContext,
  ): void {
    this.#commands.run(
      checkSecondaryLocks,
      request,
      request.keys,
      rpc,
      reply(respond, { locks: [], commitTs: tsZero }, found => found),
      true,
      undefined,
      ofWaiter,
    )
  }

  cleanup(request: Requests['KvCleanup'], respond: Respond<'KvCleanup'>, rpc: RpcHandlerContext): void {
    const { key, startTs, currentTs } = request
    const locks = [{ key, startTs, commitTs: tsZero }]
    const ifCommitted = (commitTs: Ts): Outcome<undefined> => err([{ kind: 'Committed', startTs, commitTs, key }])
    // The senders of Cleanup do not know async commit, whose primary key can be locked after the commit. A live lock is only reported.
    const isExempt = (lock: Lock): boolean =>
      (currentTs !== tsZero && !isExpired(lock, currentTs)) || (!lock.useAsyncCommit && !isReaderOf(rpc, key))
    removeLocks(
      this.#forConfirming,
      { action: cleanup, request, locks, isExempt, ifCommitted },
      rpc,
      replyErrors(respond),
    )
  }

  batchRollback(
    request: Requests['KvBatchRollback'],
    respond: Respond<'KvBatchRollback'>,
    rpc: RpcHandlerContext,
  ): void {
    this.#commands.plain(batchRollback, request, request.keys, respond, rpc, true)
  }

  pessimisticRollback(
    request: Requests['KvPessimisticRollback'],
    respond: Respond<'KvPessimisticRollback'>,
    rpc: RpcHandlerContext,
  ): void {
    const { context, startTs, forUpdateTs, keys: given } = request
    const order = { kind: 'afterContenders', startTs } as const
    if (given.length > 0) {
      this.#locks.giveUp(startTs, given)
      return this.#commands.run(pessimisticRollback, request, given, rpc, replyErrors(respond), true, undefined, order)
    }
    this.#everyPage(context, { startTs: [startTs], forUpdateTsMax: forUpdateTs }, respond, (page, done) => {
      const keys = page.map(({ key }) => key)
      this.#commands.run(pessimisticRollback, { ...request, keys }, keys, rpc, done, true, undefined, order)
    })
  }

  resolveLock(request: Requests['KvResolveLock'], respond: Respond<'KvResolveLock'>, rpc: RpcHandlerContext): void {
    const { context, fates, keys } = request
    if (fates.length === 0) return respond(err({ kind: 'InvalidArgument', reason: 'the request names no transaction' }))
    const confirmed = new Set<string>()
    const run = (locks: readonly ResolvedLock[], done: Done<undefined>): void => {
      const command = { context, locks, isLite: keys.length > 0 }
      removeLocks(this.#forConfirming, { action: resolveLock, request: command, locks, confirmed }, rpc, done)
    }
    if (keys.length > 0) {
      const { startTs, commitTs } = fates[0]!
      const locks = keys.map(key => ({ key, startTs, commitTs }))
      return run(locks, replyErrors(respond))
    }
    const wanted = { startTs: fates.map(({ startTs }) => startTs), forUpdateTsMax: undefined }
    this.#everyPage(context, wanted, respond, (page, done) => run(resolvedLocks(page, fates), done))
  }

  /** Runs a command on all locks of the given transactions in a region, one page at a time. */
  #everyPage(
    context: RequestContext,
    wanted: Pick<Parameters<TxnReads['locks']>[1], 'startTs' | 'forUpdateTsMax'>,
    respond: RespondErrors,
    each: (page: readonly LockFound[], done: Done<undefined>) => void,
  ): void {
    const next = (start: Uint8Array | undefined): void => {
      this.#reads.locks(
        context,
        { ...wanted, start, maxTs: tsMax, locksMax: this.#reads.pageLimits.locksMax },
        found => {
          if (!found.ok) return respond(found)
          const { locks, resume } = found.value
          const nextPage = (): void => {
            if (resume === undefined) respond(ok({ errors: [] }))
            else
              this.#env.defer(() => {
                next(resume)
              })
          }
          if (locks.length === 0) return nextPage()
          each(locks, result => {
            if (!result.ok) respond(result)
            else if (!result.value.ok) respond(ok({ errors: result.value.error }))
            else nextPage()
          })
        },
      )
    }
    next(undefined)
  }
}

type LockFound = Parameters<typeof resolvedLocks>[0][number]
