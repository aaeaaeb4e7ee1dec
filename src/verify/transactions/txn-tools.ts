import { KarstError } from '../../client/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/key-error.js'
import { PdUnavailableError } from '../../pd/api.js'
import { TxnFailed } from './api.js'
import { describeError } from './lock-resolver.js'
import type { Place, RegionRequests } from './region-requests.js'

export interface ClientPlace extends Place {
  /** Of the locks that its transactions leave when they die; nobody prolongs them. */
  readonly lockTtlMs: number
}

export interface TextRange { readonly start: string; readonly end: string; readonly isReverse: boolean }

/** What a transaction has of its client. */
export interface TxnTools {
  readonly place: ClientPlace
  readonly regions: RegionRequests
  now(): Promise<Ts>
  snapshot(keys: readonly string[], ts: Ts): Promise<ReadonlyMap<string, string>>
  scan(range: TextRange, ts: Ts): Promise<ReadonlyMap<string, string>>
  /** Until it is worth while to try again. @throws TxnFailed when that takes too long */
  makeWay(locks: readonly LockInfo[], readTs: Ts, since: Since): Promise<readonly Ts[]>
  /** Decides a transaction whose outcome its own client does not know, so that its locks go. */
  end(startTs: Ts, primary: string, keys: readonly string[]): Promise<void>
}

/** For how long, and how often in vain, something has been tried. */
export interface Since { readonly startedMs: number; tries: number }

/** @throws TxnFailed for any other error */
export function locksOf(errors: readonly KeyError[]): readonly LockInfo[] {
  return errors.map(error => {
    if (error.kind !== 'Locked') throw new TxnFailed(describeError(error))
    return error.lock
  })
}

/** The cluster cannot be asked, or not in time. */
export const isTrouble = (error: unknown): error is Error => error instanceof KarstError || error instanceof PdUnavailableError

/** What fails here has written nothing. @throws TxnFailed, or what is a bug */
export async function certain<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (isTrouble(error)) throw new TxnFailed(error.message, { cause: error })
    throw error
  }
}
