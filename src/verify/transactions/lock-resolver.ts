import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { PdClient } from '../../pd/api.js'
import type { Responses } from '../../wire/messages.js'
import type { TxnRequests } from '../../wire/txn-messages.js'
import { TxnRuleBroken } from './api.js'
import type { RequestSpec, RegionRequests } from './region-requests.js'
import { textOfKey, wireKeyOf } from './txn-keys.js'

export const describeError = (error: KeyError): string =>
  JSON.stringify(error, (_name, value: unknown) =>
    typeof value === 'bigint' ? String(value) : value instanceof Uint8Array ? textOfKey(value) : value,
  )

const physicalBits = 18n
const hasExpired = (lock: LockInfo, now: Ts): boolean =>
  (lock.lockVersion >> physicalBits) + lock.lockTtl < now >> physicalBits

type KeyedResponse = Responses[keyof TxnRequests]

/** Resolves locks as TiKV's clients do, by asking the primary key for the status of the transaction. */
export class LockResolver {
  constructor(
    readonly regions: RegionRequests,
    readonly pd: PdClient,
  ) {}

  /**
   * @param readTs  0 for a writer
   * @returns `pushed`: the reader may bypass the lock; `gone`: retry; `alive`: wait
   * @throws KarstError, PdUnavailableError
   */
  async resolve(lock: LockInfo, readTs: Ts): Promise<'pushed' | 'gone' | 'alive'> {
    const isPessimistic = lock.lockType === 'PessimisticLock'
    let rollbackIfNotExist = false
    let forceSyncCommit = false
    for (;;) {
      const now = lock.lockTtl === 0n ? tsMax : await this.pd.tso(1)
      const status = await this.#one(textOfKey(lock.primaryLock), {
        name: 'KvCheckTxnStatus',
        isRead: false,
        request: () => ({
          primary: lock.primaryLock,
          lockTs: lock.lockVersion,
          callerStartTs: readTs,
          currentTs: now,
          rollbackIfNotExist,
          forceSyncCommit,
          resolvingPessimisticLock: isPessimistic,
          verifyIsPrimary: true,
        }),
      })
      const [error] = status.errors
      if (error?.kind === 'TxnNotFound') {
        if (!hasExpired(lock, now)) return 'alive'
        rollbackIfNotExist = true
      } else if (error?.kind === 'PrimaryMismatch' && isPessimistic) return await this.#giveBack(lock)
      else if (error !== undefined)
        throw new TxnRuleBroken(`asked for the status of ${lock.lockVersion}: ${describeError(error)}`)
      else if (status.lock === undefined) {
        return isPessimistic
          ? await this.#giveBack(lock)
          : await this.#finish(lock.lockVersion, [lock.key], status.commitTs)
      } else if (!status.lock.useAsyncCommit || forceSyncCommit)
        return status.action === 'MinCommitTSPushed' ? 'pushed' : 'alive'
      else if (!hasExpired(status.lock, now)) return 'alive'
      else {
        const fate = await this.#fateOfAsyncCommit(status.lock)
        const keys = [lock.key, lock.primaryLock, ...status.lock.secondaries]
        if (fate !== 'fell back') return await this.#finish(lock.lockVersion, keys, fate)
        forceSyncCommit = true
      }
    }
  }

  /** Forces a transaction's outcome as if its TTL had expired, and resolves its locks on `keys`. @throws like `resolve` */
  async end(startTs: Ts, primary: string, keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      await this.resolve(
        {
          primaryLock: wireKeyOf(primary),
          key: wireKeyOf(key),
          lockVersion: startTs,
          lockTtl: 0n,
          txnSize: 1n,
          lockType: 'Put',
          lockForUpdateTs: tsZero,
          useAsyncCommit: false,
          minCommitTs: tsZero,
          secondaries: [],
        },
        tsZero,
      )
    }
  }

  async #giveBack(lock: LockInfo): Promise<'gone'> {
    await this.#one(textOfKey(lock.key), {
      name: 'KvPessimisticRollback',
      isRead: false,
      request: () => ({ keys: [lock.key], startTs: lock.lockVersion, forUpdateTs: tsMax }),
    })
    return 'gone'
  }

  /** Applies a decided outcome to `keys`. It must succeed, even if another resolver got there first. */
  async #finish(startTs: Ts, keys: readonly Uint8Array[], commitTs: Ts): Promise<'gone'> {
    let refusal: KeyError | undefined
    await this.regions.each(
      [...new Set(keys.map(textOfKey))],
      {
        name: 'KvResolveLock',
        isRead: false,
        request: part => ({ keys: part.map(wireKeyOf), fates: [{ startTs, commitTs }] }),
      },
      ({
        value: {
          errors: [error],
        },
      }) => {
        refusal = error
        return error === undefined ? [] : 'stop'
      },
    )
    // Below the safe point the transaction has ended on all keys, and GC may have removed its records.
    if (refusal === undefined || startTs < (await this.pd.getGcStatus()).safePoint) return 'gone'
    const fate = commitTs === tsZero ? 'rolled back' : `committed at ${commitTs}`
    throw new TxnRuleBroken(`${startTs} is ${fate}, but ${describeError(refusal)}`)
  }

  /** @returns the commit timestamp, or 0 if the transaction is rolled back */
  async #fateOfAsyncCommit(primary: LockInfo): Promise<Ts | 'fell back'> {
    let fate: Ts | 'fell back' = primary.minCommitTs
    await this.regions.each(
      primary.secondaries.map(textOfKey),
      {
        name: 'KvCheckSecondaryLocks',
        isRead: false,
        request: part => ({ keys: part.map(wireKeyOf), startTs: primary.lockVersion }),
      },
      ({
        part,
        value: {
          locks,
          commitTs,
          errors: [error],
        },
      }) => {
        if (error !== undefined) throw new TxnRuleBroken(`asked for secondary locks: ${describeError(error)}`)
        if (commitTs !== tsZero || locks.length < part.length) fate = commitTs
        else if (locks.some(lock => !lock.useAsyncCommit)) fate = 'fell back'
        else {
          fate = locks.reduce((latest, lock) => laterTs(latest, lock.minCommitTs), fate as Ts)
          return []
        }
        return 'stop'
      },
    )
    return fate
  }

  async #one<N extends keyof TxnRequests>(key: string, spec: RequestSpec<N>): Promise<Responses[N]> {
    let response: KeyedResponse | undefined
    await this.regions.each([key], spec, ({ value }) => {
      response = value
      return []
    })
    return response as Responses[N]
  }
}
