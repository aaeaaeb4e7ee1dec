import { KarstError } from '../../client/errors.js'
import { emptyBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import { laterTs, tsNext, tsZero } from '../../common/keys/ts-codec.js'
import type { Mutation } from '../../mvcc/commands.js'
import type { Requests } from '../../wire/messages.js'
import { TxnFailed, TxnRuleBroken, type CheckedTxn, type Fate, type TxnOptions } from './api.js'
import { describeError } from './lock-resolver.js'
import { certain, isTrouble, locksOf, type Since, type TxnTools } from './txn-tools.js'
import { wireKeyOf } from './txn-keys.js'

const failed = (reason: string): Fate => ({ kind: 'failed', reason })
const unknown = (reason: string): Fate => ({ kind: 'unknown', reason })
const committed = (commitTs: Ts): Fate => ({ kind: 'committed', commitTs })

interface PrewriteHow {
  readonly keys: readonly string[]
  readonly primary: string
  readonly minCommitTs: Ts
  readonly tryOnePc: boolean
  readonly isAgain: boolean
}

/** A transaction that buffers its writes, and commits with 2PC, async commit or 1PC. */
export class Txn implements CheckedTxn {
  /** The buffered writes by key; undefined for a delete. */
  readonly #writes = new Map<string, string | undefined>()
  /** The for-update timestamp of each locked key. */
  readonly #locked = new Map<string, Ts>()
  #primary: string | undefined

  constructor(
    readonly startTs: Ts,
    readonly options: TxnOptions,
    readonly tools: TxnTools,
  ) {}

  get(keys: readonly string[]): Promise<ReadonlyMap<string, string>> {
    return certain(() => this.tools.snapshot(keys, this.startTs))
  }

  scan(start: string, end: string, isReverse: boolean): Promise<ReadonlyMap<string, string>> {
    return certain(() => this.tools.scan({ start, end, isReverse }, this.startTs))
  }

  put(key: string, value: string): void {
    this.#writes.set(key, value)
  }
  delete(key: string): void {
    this.#writes.set(key, undefined)
  }

  getForUpdate(key: string): Promise<string | undefined> {
    this.#primary ??= key
    return certain(async () => {
      const since = this.#since()
      for (;;) {
        const forUpdateTs = await this.tools.now()
        const response = await this.#lock(key, forUpdateTs)
        if ('value' in response) return response.value
        // After a write conflict, retry with a new for-update timestamp.
        const isConflict = response.errors[0]?.kind === 'WriteConflict'
        await this.tools.makeWay(isConflict ? [] : locksOf(response.errors), tsZero, since)
      }
    })
  }

  async #lock(
    key: string,
    forUpdateTs: Ts,
  ): Promise<{ readonly value: string | undefined } | { readonly errors: readonly KeyError[] }> {
    const { place, regions } = this.tools
    const isFair = place.env.random.below(2) === 0
    let found: { readonly value: string | undefined } | { readonly errors: readonly KeyError[] } | undefined
    // Recorded before the request, so that a rollback releases the lock even if the response is lost.
    this.#locked.set(key, forUpdateTs)
    await regions.each(
      [key],
      {
        name: 'KvPessimisticLock',
        isRead: false,
        request: () => ({
          keys: [{ key: wireKeyOf(key), shouldNotExist: false }],
          primary: wireKeyOf(this.#primary!),
          startTs: this.startTs,
          forUpdateTs,
          lockTtl: BigInt(place.lockTtlMs),
          minCommitTs: tsZero,
          returnValues: true,
          checkExistence: false,
          lockOnlyIfExists: false,
          allowLockWithConflict: isFair,
          waitMs: 200,
        }),
      },
      ({
        value: {
          errors,
          locked: [locked],
        },
      }) => {
        found = errors.length > 0 ? { errors } : { value: locked!.value && fromUtf8(locked!.value) }
        if (locked !== undefined) this.#locked.set(key, laterTs(forUpdateTs, locked.lockedWithConflictTs))
        return []
      },
    )
    return found!
  }

  async commit(): Promise<Fate> {
    const keys = [...new Set([...this.#writes.keys(), ...this.#locked.keys()])]
    this.#primary ??= keys[0]!
    const primary = this.#primary
    const ordered = [primary, ...keys.filter(key => key !== primary)]
    const fate = (await this.#prewrite(ordered, primary)) ?? (await this.#commitPrimary(primary))
    if (fate.kind === 'failed') this.#later(this.rollback())
    if (fate.kind === 'unknown') this.#later(this.tools.end(this.startTs, primary, ordered))
    // The other keys are committed in the background, or by whichever reader meets their locks.
    if (fate.kind === 'committed') this.#later(this.#commitOthers(ordered, fate.commitTs))
    return fate
  }

  async #commitOthers(keys: readonly string[], commitTs: Ts): Promise<void> {
    const error = await this.#commitKeys(keys, commitTs)
    if (error !== undefined)
      throw new TxnRuleBroken(`${this.startTs} is committed at ${commitTs}, but ${describeError(error)}`)
  }

  /** @returns undefined if all keys are prewritten and the primary must still be committed */
  async #prewrite(keys: readonly string[], primary: string): Promise<Fate | undefined> {
    const { mode } = this.options
    const isCalculated = mode !== '2pc'
    const prewritten = { commitTs: tsZero, isPlain: mode !== 'async', onePcTs: tsZero, triedOnePc: false }
    let mayBeDone = false
    try {
      const minCommitTs = tsNext(isCalculated ? await this.tools.now() : this.startTs)
      const since = this.#since()
      for (let open = keys; open.length > 0;) {
        const errors: KeyError[] = []
        const refused: string[] = []
        await this.tools.regions.each(
          open,
          {
            name: 'KvPrewrite',
            isRead: false,
            before: part => {
              if (!prewritten.triedOnePc || part.length === keys.length) return
              mayBeDone = true
              throw new TxnFailed('the region was cut under a commit in one phase')
            },
            request: (part, isAgain) => {
              const tryOnePc = mode === '1pc' && part.length === keys.length
              prewritten.triedOnePc ||= tryOnePc
              mayBeDone ||= isCalculated && isAgain
              return this.#prewriteRequest(part, { keys, primary, minCommitTs, tryOnePc, isAgain })
            },
          },
          response => {
            if (response.value.errors.length > 0) {
              errors.push(...response.value.errors)
              refused.push(...response.part)
              return []
            }
            prewritten.isPlain ||= response.value.minCommitTs === tsZero
            prewritten.commitTs = laterTs(prewritten.commitTs, response.value.minCommitTs)
            prewritten.onePcTs = laterTs(prewritten.onePcTs, response.value.onePcCommitTs)
            return []
          },
        )
        if (errors.length > 0) await this.#outwait(locksOf(errors), since, refused.length < keys.length)
        open = refused
      }
    } catch (error) {
      if (!(error instanceof TxnFailed) && !isTrouble(error)) throw error
      // A request whose response was lost may have completed an async or one-phase commit.
      const isOpen = isCalculated && (mayBeDone || (error instanceof KarstError && error.isUndetermined))
      return isOpen ? unknown(error.message) : failed(error.message)
    }
    if (prewritten.onePcTs !== tsZero) return committed(prewritten.onePcTs)
    return prewritten.isPlain ? undefined : committed(prewritten.commitTs)
  }

  /**
   * Waits for locks without deadlocking. Stores do not detect deadlocks between prewrites, so two transactions would block each other, and
   * all watches, until their locks expire. A transaction that holds locks therefore aborts in favour of an older or a pessimistic one.
   * @throws TxnFailed
   */
  async #outwait(locks: readonly LockInfo[], since: Since, isHolding: boolean): Promise<void> {
    const stronger = locks.find(
      ({ lockVersion, lockType }) => lockVersion < this.startTs || lockType === 'PessimisticLock',
    )
    if (isHolding && stronger !== undefined && since.tries > 0)
      throw new TxnFailed(`it gives way to ${stronger.lockVersion}`)
    await this.tools.makeWay(locks, tsZero, since)
  }

  #prewriteRequest(part: readonly string[], how: PrewriteHow): Omit<Requests['KvPrewrite'], 'context'> {
    const { keys, primary, minCommitTs, tryOnePc, isAgain } = how
    const secondaries = part.includes(primary) ? keys.filter(key => key !== primary).map(wireKeyOf) : []
    return {
      mutations: part.map(key => this.#mutation(key)),
      primary: wireKeyOf(primary),
      startTs: this.startTs,
      skipConstraintCheck: false,
      forUpdateTs: this.options.isPessimistic ? [...this.#locked.values()].reduce(laterTs, this.startTs) : tsZero,
      isRetryRequest: isAgain,
      assertionLevel: 'Off',
      generation: 0n,
      lockTtl: BigInt(this.tools.place.lockTtlMs),
      txnSize: BigInt(keys.length),
      minCommitTs,
      maxCommitTs: tsZero,
      secondaries: this.options.mode === 'async' ? secondaries : undefined,
      tryOnePc,
      txnSource: 0n,
    }
  }

  #mutation(key: string): Mutation {
    const value = this.#writes.get(key)
    const expectedForUpdateTs = this.#locked.get(key)
    return {
      op: !this.#writes.has(key) ? 'Lock' : value === undefined ? 'Del' : 'Put',
      key: wireKeyOf(key),
      value: value === undefined ? emptyBytes : utf8(value),
      assertion: 'None',
      expectedForUpdateTs,
      pessimisticAction: expectedForUpdateTs === undefined ? 'SkipPessimisticCheck' : 'DoPessimisticCheck',
    }
  }

  /** The commit point. */
  async #commitPrimary(primary: string): Promise<Fate> {
    for (;;) {
      let commitTs: Ts
      try {
        commitTs = await this.tools.now()
      } catch (error) {
        if (!isTrouble(error)) throw error
        return failed(error.message)
      }
      try {
        const error = await this.#commitKeys([primary], commitTs)
        if (error === undefined) return committed(commitTs)
        if (error.kind !== 'CommitTsExpired') return failed(describeError(error))
      } catch (error) {
        if (!isTrouble(error)) throw error
        return error instanceof KarstError && error.isUndetermined ? unknown(error.message) : failed(error.message)
      }
    }
  }

  async #commitKeys(keys: readonly string[], commitTs: Ts): Promise<KeyError | undefined> {
    let refusal: KeyError | undefined
    await this.tools.regions.each(
      keys,
      {
        name: 'KvCommit',
        isRead: false,
        request: part => ({ keys: part.map(wireKeyOf), startTs: this.startTs, commitTs }),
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
    return refusal
  }

  async rollback(): Promise<void> {
    const keys = [...new Set([...this.#locked.keys(), ...this.#writes.keys()])]
    try {
      await this.tools.regions.each(
        keys,
        {
          name: 'KvBatchRollback',
          isRead: false,
          request: part => ({ keys: part.map(wireKeyOf), startTs: this.startTs }),
        },
        () => [],
      )
    } catch (error) {
      if (!isTrouble(error)) throw error
    }
  }

  #later(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      if (!isTrouble(error)) this.tools.place.onBroken(error)
    })
  }

  #since(): Since {
    return { startedMs: this.tools.place.env.clock.monotonicMs(), tries: 0 }
  }
}
