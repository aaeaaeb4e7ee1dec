/**
 * Commits locks for the ResolveLock of a tenant or a read-only certificate only at the timestamp that their primary key shows.
 *
 * Even a read-only client must resolve the locks that it meets, and the request carries an outcome that the client claims to have found.
 * With a false one it could commit a part of another client's transaction, or commit below a resolved timestamp. So the store repeats the
 * status check. That costs a request per transaction, on a path that only slow, large and abandoned transactions take.
 */
import type { ServerError } from '../../common/errors.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { err, ok } from '../../common/result.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import { abort } from '../actions/key-errors.js'
import { resolveLock, txnNameOf } from '../actions/resolve-lock.js'
import type { ResolveLockRequest } from '../actions/resolve-lock.js'
import type { TxnChecks } from '../stream/txn-checks.js'
import type { Timestamps } from '../timestamps.js'
import { ofWaiter } from './command-runner.js'
import type { CommandRunner } from './command-runner.js'
import type { Done } from './responses.js'

export interface ConfirmedResolvePorts {
  readonly commands: CommandRunner
  readonly timestamps: Timestamps
  readonly checks: TxnChecks
}

const unknown = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: "the store could not confirm the transaction's outcome at its primary key",
  backoffMs: 20,
})

/** @param confirmed  shared by the pages of one request, and extended here */
export function resolveConfirmed(
  { commands, timestamps, checks }: ConfirmedResolvePorts,
  request: ResolveLockRequest & { readonly context: RequestContext },
  confirmed: Set<string>,
  rpc: RpcHandlerContext,
  done: Done<undefined>,
): void {
  const keys = request.locks.map(({ key }) => key)
  const claimed = new Map(request.locks.map(({ startTs, commitTs }) => [startTs, commitTs]))
  const confirm = (doubted: LockInfo[]): void => {
    const lock = doubted.pop()
    if (lock === undefined) return attempt()
    const { lockVersion: startTs, key, primaryLock } = lock
    const commitTs = claimed.get(startTs)!
    timestamps.fresh(now => {
      if (now === undefined) return done(unknown)
      checks.check({ lock, now, pushes: false }, status => {
        if (status === undefined) return done(unknown)
        if (!('commitTs' in status) || status.commitTs !== commitTs) {
          const detail = `the primary key shows no commit at ${commitTs}: check the transaction's status first`
          return done(ok(err([abort('InvalidRequest', startTs, key, detail)])))
        }
        confirmed.add(txnNameOf(startTs, primaryLock))
        confirm(doubted)
      })
    })
  }
  const onResult: Done<undefined> = result => {
    const errors = result.ok && !result.value.ok ? result.value.error : []
    const doubted = errors.flatMap(error => (error.kind === 'Locked' ? [error.lock] : []))
    if (doubted.length === 0) done(result)
    else confirm(doubted)
  }
  const attempt = (): void =>
    commands.run(resolveLock, { ...request, confirmed }, keys, rpc, onResult, true, undefined, ofWaiter)
  attempt()
}
