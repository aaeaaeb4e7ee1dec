import { ignore } from '../../common/assert.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsMax, tsZero } from '../../common/keys/ts-codec.js'
import type { Requests, Responses } from '../../wire/messages.js'
import { givenMsOf, keyText, TimeoutError } from '../errors.js'
import type { Background } from './background.js'
import type { Deadline, TxnCalls } from './calls.js'
import { lockOf, LockTimeoutError, TxnEndedError, txnErrorOf, TxnLostError, userKey, type TxnEnd } from './errors.js'
import { HotKeys } from './hot-keys.js'
import { ttlFrom, type LockAttempts } from './keeper.js'
import type { LockResolver } from './lock-resolver.js'
import type { TakenLock } from './write-buffer.js'

export interface LockRequest {
  readonly key: Uint8Array
  readonly shouldNotExist: boolean
}

export interface LockWait {
  /** The total time to wait for other transactions' locks. */
  readonly waitMs: number
  readonly deadline: Deadline
  /** Fail if a key has changed since this timestamp. If undefined, the latest version is locked. */
  readonly unchangedSince?: Ts | undefined
  /** Fetch the values with the locks. */
  readonly withValues: boolean
  /** For the primary key, which is locked alone. */
  readonly attempts?: LockAttempts
}

export interface LockOwner {
  readonly startTs: Ts
  readonly startedAtMs: number
  readonly ttlMs: number
  /** Returns a value once the transaction has ended. No more locks are then taken, and those in flight are released. */
  readonly end: () => TxnEnd | undefined
  /** Throws if the transaction cannot hold these locks and their values. */
  readonly checkCapacity: (locks: readonly TakenLock[]) => void
}

interface LockParts {
  readonly calls: TxnCalls
  readonly resolver: LockResolver
  readonly background: Background
}

/** The lock that currently blocks the call. */
interface Met {
  living: LockInfo | undefined
}

interface How extends LockWait {
  readonly forUpdateTs: Ts
}
interface Round {
  readonly errors: readonly KeyError[]
  readonly left: readonly LockRequest[]
}

/**
 * Several keys are locked at one timestamp, which fails if any has changed since. After this many conflicts, each key is locked
 * separately at its latest version. Otherwise a waiter would get a write conflict every time its turn came.
 */
const conflictsMax = 2

/** How long a store waits per request before the client checks the holder. The first wait is short, as the holder may be long dead. */
const firstWaitMs = 200
const sliceMs = 1_000
/** Requests in flight when keys are locked one by one. */
const requestsAtOnceMax = 256

/** Takes pessimistic locks for one transaction. */
export class PessimisticLocks {
  readonly #calls: TxnCalls
  readonly #resolver: LockResolver
  readonly #background: Background
  readonly #owner: LockOwner
  /** The timestamp of the last release. Later locks use a higher one, so a delayed copy of the release cannot remove them. */
  #givenBackAt: Promise<Ts> | undefined
  /** Requests for a single key that were sent and have had no response. Any of them may have taken its lock. */
  #unanswered = 0

  constructor({ calls, resolver, background }: LockParts, owner: LockOwner) {
    this.#background = background
    this.#calls = calls
    this.#resolver = resolver
    this.#owner = owner
  }

  /**
   * Takes all the locks or none: if the call fails, those that it took are released.
   *
   * @throws LockTimeoutError, DeadlockError, WriteConflictError, KeyExistsError, TxnLostError, or any request error
   */
  async take(keyLocks: readonly LockRequest[], primary: Uint8Array, wait: LockWait): Promise<TakenLock[]> {
    const taken: TakenLock[] = []
    const met: Met = { living: undefined }
    try {
      await this.#rounds(keyLocks, primary, wait, taken, met)
      this.#owner.checkCapacity(taken)
      return taken
    } catch (error) {
      // The store has refused the only key, so there is nothing to release.
      if (error instanceof LockTimeoutError && keyLocks.length === 1 && this.#unanswered === 0) throw error
      // Release the locks that the call took, including those whose response was lost.
      void this.#background.run(() =>
        this.#giveBackNow(
          keyLocks.map(lock => lock.key),
          this.#owner.ttlMs,
        ),
      )
      if (!(error instanceof TimeoutError) || met.living === undefined) throw error
      throw new LockTimeoutError(userKey(met.living.key), met.living.lockVersion, givenMsOf(wait.deadline))
    }
  }

  /**
   * Checks that these locks have protected their keys until now. A lock that was only in a leader's memory is lost with that leader;
   * it is taken again if no other transaction has locked or changed the key since. A prewrite makes the same check.
   *
   * @throws TxnLostError
   */
  async confirm(
    held: readonly Pick<TakenLock, 'key' | 'forUpdateTs'>[],
    primary: Uint8Array,
    deadline: Deadline,
  ): Promise<void> {
    const byTs = new Map<Ts, LockRequest[]>()
    for (const { key, forUpdateTs } of held) {
      if (!byTs.has(forUpdateTs)) byTs.set(forUpdateTs, [])
      byTs.get(forUpdateTs)!.push({ key, shouldNotExist: false })
    }
    const groups = [...byTs]
    for (let at = 0; at < groups.length; at += requestsAtOnceMax) {
      await allEnded(
        groups.slice(at, at + requestsAtOnceMax).map(async ([forUpdateTs, keyLocks]) => {
          const how = { deadline, waitMs: 0, forUpdateTs, unchangedSince: forUpdateTs, withValues: false }
          const {
            errors: [error],
          } = await this.#request(keyLocks, primary, how, [])
          if (error === undefined) return
          const key = error.kind === 'WriteConflict' ? error.key : lockOf(error)?.key
          if (key === undefined) throw txnErrorOf(error, this.#owner.startTs)
          throw new TxnLostError(this.#owner.startTs, `the lock on ${keyText(userKey(key))} was lost`)
        }),
      )
    }
  }

  async #rounds(
    keyLocks: readonly LockRequest[],
    primary: Uint8Array,
    wait: LockWait,
    taken: TakenLock[],
    met: Met,
  ): Promise<void> {
    const startedAtMs = this.#calls.nowMs
    let slice = firstWaitMs
    let conflicts = 0
    let hotKeys: HotKeys | undefined
    for (let wanted = keyLocks; wanted.length > 0;) {
      this.#checkEnd()
      const { timeoutMs } = this.#calls.settings('read', wait.deadline, 'waiting for locks of other transactions')
      const waitMs = Math.max(0, Math.min(slice, startedAtMs + wait.waitMs - this.#calls.nowMs, timeoutMs - 10))
      // A single key is locked at its latest version and returns that value, so it needs no new timestamp.
      const isFair = wanted.length === 1 && conflicts === 0 && this.#givenBackAt === undefined
      const forUpdateTs = wait.unchangedSince ?? (isFair ? this.#owner.startTs : await this.#now(wait.deadline))
      const how = { ...wait, waitMs, forUpdateTs }
      const round = await (conflicts < conflictsMax
        ? this.#request(wanted, primary, how, taken)
        : this.#requestEach(wanted, primary, how, taken))
      const locks: LockInfo[] = []
      for (const error of round.errors) {
        const lock = lockOf(error)
        if (lock !== undefined) locks.push(lock)
        // Another transaction committed first. A retry at a new timestamp resolves the conflict.
        else if (
          error.kind !== 'WriteConflict' ||
          error.reason === 'SelfRolledBack' ||
          wait.unchangedSince !== undefined
        ) {
          throw txnErrorOf(error, this.#owner.startTs)
        } else conflicts++
      }
      // Lock the keys one by one, because a single request needs all of them free together, which hot keys never are.
      if (wanted.length > 1 && locks.length > 0 && (hotKeys ??= new HotKeys()).add(locks) !== undefined)
        conflicts = conflictsMax
      met.living = locks[0]
      const living = met.living && (await this.#resolver.clearDead(locks, wait.deadline))
      if (living !== undefined && this.#calls.nowMs - startedAtMs >= wait.waitMs) {
        throw new LockTimeoutError(userKey(living.key), living.lockVersion, wait.waitMs)
      }
      // After removing dead locks, retry without waiting, because there may be more of them.
      slice = living === undefined && locks.length > 0 ? 0 : sliceMs
      wanted = round.left
    }
    this.#checkEnd()
  }

  #checkEnd(): void {
    const end = this.#owner.end()
    if (end !== undefined) throw new TxnEndedError(end)
  }

  async #now(deadline: Deadline): Promise<Ts> {
    await this.#givenBackAt?.catch((error: unknown) => {
      ignore(error, 'then it was not given back')
    })
    return await this.#calls.timestamp(deadline)
  }

  async #requestEach(
    keyLocks: readonly LockRequest[],
    primary: Uint8Array,
    how: How,
    taken: TakenLock[],
  ): Promise<Round> {
    for (let at = 0; at < keyLocks.length;) {
      this.#checkEnd()
      const rounds = await allEnded(
        keyLocks.slice(at, (at += requestsAtOnceMax)).map(lock => this.#request([lock], primary, how, taken)),
      )
      const errors = rounds.flatMap(round => round.errors)
      if (errors.length > 0) return { errors, left: rounds.flatMap(round => round.left).concat(keyLocks.slice(at)) }
    }
    return { errors: [], left: [] }
  }

  async #request(keyLocks: readonly LockRequest[], primary: Uint8Array, how: How, taken: TakenLock[]): Promise<Round> {
    const errors: KeyError[] = []
    const left: LockRequest[] = []
    const take = (part: readonly LockRequest[], response: Responses['KvPessimisticLock']): void => {
      errors.push(...response.errors)
      if (response.errors.length > 0) left.push(...part)
      else
        part.forEach(({ key }, at) => {
          const { value, exists, lockedWithConflictTs } = response.locked[at]!
          const forUpdateTs = laterTs(how.forUpdateTs, lockedWithConflictTs)
          taken.push({
            key,
            forUpdateTs,
            existed: exists,
            isKnown: how.withValues,
            value: exists && how.withValues ? value : undefined,
          })
        })
    }
    const request = (part: readonly LockRequest[]): Omit<Requests['KvPessimisticLock'], 'context'> => ({
      keys: part,
      primary,
      startTs: this.#owner.startTs,
      forUpdateTs: how.forUpdateTs,
      waitMs: how.waitMs,
      minCommitTs: tsZero,
      lockTtl: ttlFrom(this.#owner.startedAtMs, this.#calls.nowMs, this.#owner.ttlMs),
      lockOnlyIfExists: false,
      returnValues: how.withValues,
      checkExistence: !how.withValues && how.unchangedSince === undefined,
      allowLockWithConflict: part.length === 1 && how.unchangedSince === undefined,
    })
    const [only] = keyLocks
    if (keyLocks.length === 1) {
      take(
        keyLocks,
        await this.#calls.ask(
          'KvPessimisticLock',
          only!.key,
          context => {
            this.#unanswered++
            how.attempts?.onSent()
            return { context, ...request(keyLocks) }
          },
          how.deadline,
          undefined,
          how.attempts?.onUndetermined,
        ),
      )
      this.#unanswered--
    } else {
      await this.#calls.batch(
        {
          name: 'KvPessimisticLock',
          keys: keyLocks.map(lock => lock.key),
          valueBytes: () => 0,
          request: (context, part) => ({ context, ...request(part.map(at => keyLocks[at]!)) }),
          take: (part, response) => {
            take(
              part.map(at => keyLocks[at]!),
              response,
            )
            return part.length
          },
        },
        how.deadline,
      )
    }
    return { errors, left }
  }

  /** Releases the locks of a failed call. The transaction continues, and may lock the keys again. */
  async #giveBackNow(keys: readonly Uint8Array[], timeoutMs: number): Promise<void> {
    this.#givenBackAt = this.#calls.timestamp(this.#calls.deadline(timeoutMs))
    await this.giveBack(keys, timeoutMs, await this.#givenBackAt)
  }

  /** @param until  locks with a later for-update timestamp are kept */
  giveBack(keys: readonly Uint8Array[], timeoutMs: number, until = tsMax): Promise<void> {
    const { startTs } = this.#owner
    return this.#calls.each(
      'KvPessimisticRollback',
      keys,
      (context, part) => ({ context, startTs, forUpdateTs: until, keys: part }),
      this.#calls.deadline(timeoutMs),
    )
  }
}

/** Like Promise.all, but it waits for every request: one that is still running could take a lock after the rollback. */
async function allEnded<T>(requests: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(requests)
  return await Promise.all(requests)
}
