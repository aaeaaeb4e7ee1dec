/** The option `fence` of transactions. txn/fence-check.ts enforces it. */
import { InvalidArgumentError, LimitExceededError } from '../errors.js'
import type { Warnings } from '../warnings.js'
import { checkName, isTimestampText, lockLimits } from './records.js'

/** One tenure of a lock: a Lock, a Leadership or a Leader, or its `name` and `token` in another process. */
export interface Fence {
  readonly name: string
  /** A string is the token in decimal digits, as in `JSON.stringify(lock)`. */
  readonly token: bigint | string
}

export interface FenceOption {
  /**
   * Commit only while these locks are held with these tokens, and else fail with LockLostError. Up to 16. Such a transaction always
   * commits in two phases. It does not conflict with renewals, or with other transactions that have the same fence.
   */
  readonly fence?: Fence | readonly Fence[]
}

export interface CheckedFence extends Fence {
  readonly token: bigint
  /** Present for a Lock of this process. */
  readonly signal: AbortSignal | undefined
}

/** @returns a copy of a transaction's options, with a validated copy of `fence`. @throws InvalidArgumentError, LimitExceededError */
export const withFences = <T extends FenceOption>(options: T): T =>
  'fence' in options ? { ...options, fence: toFences(options.fence) } : { ...options }

/** The services for a transaction with these options, from `withFences`. Its calls may repeat its fences, and refuse any other. */
export function servicesFor<T extends { readonly warnings: Warnings }>(services: T, { fence }: FenceOption): T {
  return fence === undefined ? services : { ...services, warnings: services.warnings.fenced(fence) }
}

function toFences(option: unknown): readonly CheckedFence[] {
  const list: readonly unknown[] = Array.isArray(option) ? option : [option]
  if (list.length > lockLimits.fencesMax) throw new LimitExceededError('fencesMax', list.length, lockLimits.fencesMax)
  // Undefined is refused too: it is what `tryLock` returns for a lock that the caller does not hold.
  return (list.length === 0 ? [undefined] : list).map(fence => {
    const { name, token, signal } = (fence ?? {}) as Partial<Fence> & { readonly signal?: unknown }
    if (!isTimestampText(typeof token === 'bigint' ? String(token) : token))
      throw new InvalidArgumentError('fence must be a lock, its { name, token }, or a list of them; or omit the option')
    checkName(name)
    return { name, token: BigInt(token!), signal: signal instanceof AbortSignal ? signal : undefined }
  })
}
