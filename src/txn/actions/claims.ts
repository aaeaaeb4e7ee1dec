import { equalBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { ok } from '../../common/result.js'
import type { KeyView } from '../../mvcc/key-view.js'
import { lockInfo, LockType, type Lock } from '../../mvcc/lock.js'
import type { Action } from './decide.js'
import type { ResolvedLock } from './resolve-lock.js'

/** What a client says of the outcomes of the transactions whose locks its command would remove. */
export interface Claims {
  /** One for each of the command's keys, in order. */
  readonly locks: readonly ResolvedLock[]
  /** Whether the claim of a rollback needs no confirmation for this lock. */
  readonly isExempt: (lock: Lock) => boolean
  /** The `txnNameOf` of each transaction whose outcome the store has confirmed. */
  readonly confirmed: Set<string>
}

export interface Doubt {
  readonly lock: LockInfo
  /** The claimed outcome: 0 for a rollback. */
  readonly commitTs: Ts
}

export type Claimed<Value> = { readonly value: Value } | { readonly doubts: readonly Doubt[] }

export type PlainAction<Request, Value> = Omit<Action<Request, Value>, 'precondition'>

export const txnNameOf = (startTs: Ts, primary: Uint8Array): string => `${startTs} ${textKey(primary)}`

/** The action, which runs only if no claim is in doubt. Otherwise it changes nothing, and returns one lock of each such transaction. */
export const withClaims = <Request, Value>(
  action: PlainAction<Request, Value>,
  claims: Claims,
): Action<Request, Claimed<Value>> => ({
  ...action,
  run(request, views, ...rest) {
    const doubts = doubtsOf(claims, views)
    if (doubts.length > 0) return ok({ doubts })
    const outcome = action.run(request, views, ...rest)
    return outcome.ok ? ok({ value: outcome.value }) : outcome
  },
})

function doubtsOf({ locks, isExempt, confirmed }: Claims, views: readonly KeyView[]): Doubt[] {
  const found = new Map<string, Doubt>()
  for (const [at, { startTs, commitTs }] of locks.entries()) {
    const { key, lock } = views[at]!
    if (lock?.startTs !== startTs || lock.type === LockType.Pessimistic) continue
    // While the primary key of a two-phase commit is locked, its transaction has not committed.
    const isUndecided = !lock.useAsyncCommit && equalBytes(key, lock.primary)
    if (commitTs === tsZero && (isUndecided || isExempt(lock))) continue
    const name = txnNameOf(startTs, lock.primary)
    if (!confirmed.has(name)) found.set(name, { lock: lockInfo(key, lock), commitTs })
  }
  return [...found.values()]
}
