import { KarstError } from '../../client/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { PdUnavailableError } from '../../pd/api.js'
import { TxnFailed } from './api.js'
import { describeError } from './lock-resolver.js'
import type { Place, RegionRequests } from './region-requests.js'

export interface ClientPlace extends Place {
  /** The TTL of this client's locks. It sends no heartbeats to extend them. */
  readonly lockTtlMs: number
}

export interface TextRange {
  readonly start: string
  readonly end: string
  readonly isReverse: boolean
}

/** The services that a transaction gets from its client. */
export interface TxnTools {
  readonly place: ClientPlace
  readonly regions: RegionRequests
  now(): Promise<Ts>
  snapshot(keys: readonly string[], ts: Ts): Promise<ReadonlyMap<string, string>>
  scan(range: TextRange, ts: Ts): Promise<ReadonlyMap<string, string>>
  /** Resolves the locks or backs off, so that a retry can succeed. @throws TxnFailed on a timeout */
  makeWay(locks: readonly LockInfo[], readTs: Ts, since: Since): Promise<readonly Ts[]>
  /** Forces the outcome of a transaction whose client does not know it, so that its locks are released. */
  end(startTs: Ts, primary: string, keys: readonly string[]): Promise<void>
}

/** When an operation started, and how often it has backed off. */
export interface Since {
  readonly startedMs: number
  tries: number
}

/** @throws TxnFailed for any other error */
export function locksOf(errors: readonly KeyError[]): readonly LockInfo[] {
  return errors.map(error => {
    if (error.kind !== 'Locked') throw new TxnFailed(describeError(error))
    return error.lock
  })
}

/** True for errors that mean the cluster is unreachable or timed out. */
export const isTrouble = (error: unknown): error is Error =>
  error instanceof KarstError || error instanceof PdUnavailableError

/** Runs a step that writes nothing if it fails. @throws TxnFailed, or any error that indicates a bug */
export async function certain<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    if (isTrouble(error)) throw new TxnFailed(error.message, { cause: error })
    throw error
  }
}
