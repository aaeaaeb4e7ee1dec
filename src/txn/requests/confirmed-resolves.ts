/**
 * Lets a tenant or a read-only certificate remove a lock only with the outcome that its transaction has.
 *
 * Even a read-only client must resolve the locks that it meets, and its request carries an outcome that the client claims to have found.
 * With a false one it could commit or roll back a part of another client's transaction, or commit below a resolved timestamp. So the store
 * repeats the status check. That costs a request per transaction, on a path that only slow, large and abandoned transactions take.
 */
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError } from '../../common/keys/key-error.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok } from '../../common/result.js'
import { keyspaceIn } from '../../common/tenant.js'
import type { RpcHandlerContext } from '../../transport/api.js'
import type { RequestContext } from '../../wire/messages.js'
import { txnNameOf, withClaims, type Claimed, type Claims, type Doubt, type PlainAction } from '../actions/claims.js'
import type { Outcome } from '../actions/decide.js'
import { abort } from '../actions/key-errors.js'
import type { ResolvedLock } from '../actions/resolve-lock.js'
import type { TxnChecks } from '../stream/txn-checks.js'
import type { Timestamps } from '../timestamps.js'
import { ofWaiter, type Adapt, type CommandRunner } from './command-runner.js'
import type { Done } from './responses.js'

export interface ConfirmedResolvePorts {
  readonly commands: CommandRunner
  readonly timestamps: Timestamps
  readonly checks: TxnChecks
}

/** A command that removes locks. */
export interface Removal<Request, Value> {
  readonly action: PlainAction<Request, Value>
  readonly request: Request
  /** Each key of the command, with the outcome that the command would give its lock. */
  readonly locks: readonly ResolvedLock[]
  /** Shared by the pages of one request. */
  readonly confirmed?: Set<string>
  readonly adapt?: Adapt<Request>
  /** Applies to every client. Default: a client that may write the keys is exempt, because it could send `KvBatchRollback` too. */
  readonly isExempt?: Claims['isExempt']
  /** For a command that also asks for the outcome: its response if the transaction turns out to have committed. Default: a refusal. */
  readonly ifCommitted?: (commitTs: Ts) => Outcome<Value>
}

const unknown = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: "the store could not confirm the transaction's outcome at its primary key",
  backoffMs: 20,
})

/** Whether the client lacks the right to write the key. */
export const isReaderOf = ({ identity }: RpcHandlerContext, key: Uint8Array): boolean =>
  identity?.role === 'read-only' &&
  (identity.standing !== 'tenant' || identity.tenant!.lacks(keyspaceIn('txn', key), 'read-write') !== undefined)

/** Runs the command, after a check of the outcomes unless the client is exempt. */
export function removeLocks<Request extends { readonly context: RequestContext }, Value>(
  { commands, timestamps, checks }: ConfirmedResolvePorts,
  { action, request, locks, confirmed = new Set(), adapt, isExempt, ifCommitted }: Removal<Request, Value>,
  rpc: RpcHandlerContext,
  done: Done<Value>,
): void {
  const keys = locks.map(({ key }) => key)
  if (isExempt === undefined && rpc.identity?.role !== 'read-only')
    return commands.run(action, request, keys, rpc, done, true, adapt, ofWaiter)
  const isWriter = !keys.some(key => isReaderOf(rpc, key))
  const checked = withClaims(action, { locks, confirmed, isExempt: isExempt ?? (() => isWriter) })
  const confirm = (doubts: Doubt[]): void => {
    const doubt = doubts.pop()
    if (doubt === undefined) return attempt()
    const { lock, commitTs } = doubt
    timestamps.fresh(now => {
      if (now === undefined) return done(unknown)
      checks.check({ lock, now, pushes: false }, status => {
        if (status === undefined) return done(unknown)
        const foundTs = 'commitTs' in status ? status.commitTs : undefined
        if (ifCommitted !== undefined && foundTs !== undefined && foundTs !== tsZero)
          return done(ok(ifCommitted(foundTs)))
        if (foundTs !== commitTs) return done(ok(err([refusalOf(doubt)])))
        confirmed.add(txnNameOf(lock.lockVersion, lock.primaryLock))
        confirm(doubts)
      })
    })
  }
  const onResult: Done<Claimed<Value>> = result => {
    if (!result.ok) return done(result)
    const outcome = result.value
    if (!outcome.ok) done(ok(outcome))
    else if ('doubts' in outcome.value) confirm([...outcome.value.doubts])
    else done(ok(ok(outcome.value.value)))
  }
  const attempt = (): void => commands.run(checked, request, keys, rpc, onResult, true, adapt, ofWaiter)
  attempt()
}

function refusalOf({ lock, commitTs }: Doubt): KeyError {
  const claimed = commitTs === tsZero ? 'rollback' : `commit at ${commitTs}`
  const detail = `the primary key shows no ${claimed}: check the transaction's status first`
  return abort('InvalidRequest', lock.lockVersion, lock.key, detail)
}
