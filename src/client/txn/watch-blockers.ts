import type { RegionId, Ts } from '../../common/ids.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { KarstError } from '../errors.js'
import type { TxnCalls } from './calls.js'
import type { LockResolver } from './lock-resolver.js'

const timeoutMs = 5_000
/** Status checks in flight for one region. */
const checksMax = 32

/** Deals with the transactions that hold watches back, for all watches of a client. */
export class WatchBlockers {
  readonly #calls: TxnCalls
  readonly #resolver: LockResolver
  /** The region and start timestamp of each resolution in progress. */
  readonly #busy = new Set<string>()

  constructor(calls: TxnCalls, resolver: LockResolver) {
    this.#calls = calls
    this.#resolver = resolver
  }

  /**
   * Resolves the locks that finished and expired transactions have in a region, and pushes live ones above the present. What fails is
   * left out: the store reports it again with the next poll.
   *
   * @param key  an engine key in the region. A reported lock only identifies its transaction: it may be gone, or in another region by now
   * @returns `bounds` of KvWatch, for the live ones
   */
  async clear(regionId: RegionId, key: Uint8Array, locks: readonly LockInfo[], signal: AbortSignal): Promise<Ts[]> {
    const nameOf = (lock: LockInfo): string => `${regionId} ${lock.lockVersion}`
    const own = locks.filter(lock => !this.#busy.has(nameOf(lock)))
    if (own.length === 0) return []
    for (const lock of own) this.#busy.add(nameOf(lock))
    const calls = this.#calls
    const deadline = calls.deadline(timeoutMs, signal)
    const bounds: Ts[] = []
    const fates: { readonly startTs: Ts; readonly commitTs: Ts }[] = []
    try {
      const now = await calls.timestamp(deadline)
      const queue = own.values()
      await Promise.all(
        own.slice(0, checksMax).map(async () => {
          for (const lock of queue) {
            const startTs = lock.lockVersion
            const status = await this.#resolver.status(lock, now, deadline).catch(skip)
            if (status === undefined) continue
            if ('commitTs' in status) fates.push({ startTs, commitTs: status.commitTs })
            else if (status.minCommitTs > startTs) bounds.push(startTs, status.minCommitTs)
          }
        }),
      )
      if (fates.length > 0) {
        await calls.router.call(
          'KvResolveLock',
          { key, isBefore: false },
          context => ({ context, fates, keys: [] }),
          calls.settings('read', calls.deadline(timeoutMs, signal)),
        )
      }
    } catch (error) {
      skip(error)
    } finally {
      for (const lock of own) this.#busy.delete(nameOf(lock))
    }
    return bounds
  }
}

/** Ignores a failed request. @throws any other error, which is a bug */
function skip(error: unknown): undefined {
  if (!(error instanceof KarstError)) throw error
  return undefined
}
