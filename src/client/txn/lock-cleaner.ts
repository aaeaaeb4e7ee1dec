import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { allKeys, isBeforeEnd } from '../../common/keys/key-range.js'
import { AbortWatch } from '../../transport/outgoing/abort-watch.js'
import type { RpcChannel } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { ClientParts } from '../client.js'
import { outcomeError } from '../raw-scan.js'
import { openRouter } from '../routing/router.js'
import type { Router } from '../routing/router.js'
import type { StorePool } from '../routing/store-pool.js'
import { Background } from './background.js'
import { TxnCalls } from './calls.js'
import type { Deadline } from './calls.js'
import { lockOf, txnErrorOf } from './errors.js'
import { LockResolver } from './lock-resolver.js'
import { LockSurvey } from './lock-survey.js'
import type { Division } from './lock-survey.js'

const surveyMsMax = 10_000
const locksPerPage = 256

/** The progress of one call of `clear`. */
interface Sweep {
  readonly maxTs: Ts
  readonly deadline: Deadline
  readonly backoff: ReturnType<TxnCalls['backoff']>
  /** The keys below it are done; undefined if all are. */
  at: Uint8Array | undefined
  oldest: LockInfo | undefined
}

/**
 * Resolves leftover locks across all keys, for GC. The stores first report which keys have no old locks (lock-survey.ts), and only
 * the remaining regions are scanned.
 */
export class LockCleaner {
  readonly #pool: StorePool
  readonly #router: Router
  readonly #calls: TxnCalls
  readonly #resolver: LockResolver
  readonly #parts: ClientParts

  readonly #mayDiscard: ((lock: LockInfo) => boolean) | undefined

  /** @param mayDiscard  whether to roll back a lock that cannot be resolved. Default: never. */
  constructor(parts: ClientParts, mayDiscard?: (lock: LockInfo) => boolean) {
    this.#mayDiscard = mayDiscard
    const { env, pd, openChannel } = parts
    this.#parts = parts
    const aborts = parts.aborts ?? new AbortWatch()
    const { pool, router } = openRouter({ env, pd, openChannel, aborts })
    this.#pool = pool
    this.#router = router
    this.#calls = new TxnCalls({ env, router: this.#router, pd, aborts })
    this.#resolver = new LockResolver(this.#calls, new Background())
  }

  /**
   * Afterwards no transaction can commit at or below `maxTs`, and of those that started by then, only live ones still have locks.
   * @param division  of all keys. Without one, or with a single part, the stores list a range for each region.
   * @returns a lock of the oldest such transaction
   * @throws KarstError, PdUnavailableError if a store or PD did not respond
   */
  async clear(maxTs: Ts, timeoutMs: number, division?: Division): Promise<LockInfo | undefined> {
    const [deadline, backoff] = [this.#calls.deadline(timeoutMs), this.#calls.backoff()]
    const sweep: Sweep = { maxTs, deadline, backoff, at: emptyBytes, oldest: undefined }
    const stores = (await this.#parts.pd.getStores()).flatMap(one => (one.state === 'tombstone' ? [] : one.storeId))
    const survey = new LockSurvey({ env: this.#parts.env, send: this.#sendSurvey }, stores, maxTs)
    for (const batch of division === undefined ? [[allKeys]] : await survey.doubtful(division)) {
      const clean = await survey.cleanIn(batch)
      for (const part of batch) await this.#clearPart(sweep, part, clean)
    }
    return sweep.oldest
  }

  /** Scans the regions of a part that are in none of the clean ranges. */
  async #clearPart(sweep: Sweep, { start, end }: KeyRange, clean: KeyRange[]): Promise<void> {
    const { maxTs, deadline, backoff } = sweep
    if (sweep.at !== undefined && compareBytes(sweep.at, start) < 0) sweep.at = start
    while (sweep.at !== undefined && isBeforeEnd(sweep.at, end)) {
      const skipped = takeStretchAt(clean, sweep.at)
      if (skipped !== undefined) {
        sweep.at = skipped.end.length === 0 ? undefined : skipped.end
        continue
      }
      const { page, next } = await this.#page(sweep.at, maxTs, deadline)
      const [inFlight] = page.errors.map(inMemory)
      for (const lock of await this.#resolver.clearAll(page.locks, deadline, this.#mayDiscard)) {
        if (sweep.oldest === undefined || lock.lockVersion < sweep.oldest.lockVersion) sweep.oldest = lock
      }
      // The page is incomplete while a commit at or below maxTs is in flight. No new one can start, so a retry soon succeeds.
      if (inFlight === undefined) sweep.at = next
      else
        await this.#calls.pause(
          backoff.nextMs('lock'),
          deadline,
          `transaction ${inFlight.lockVersion} is still being written`,
        )
    }
  }

  readonly #sendSurvey = async (
    storeId: StoreId,
    request: Requests['SurveyLocks'],
  ): Promise<Responses['SurveyLocks'] | undefined> => {
    const channel = await this.#connected(storeId)
    const response = await channel?.call('SurveyLocks', request, { timeoutMs: surveyMsMax })
    return response?.answered === true && response.result.ok ? response.result.value : undefined
  }

  #connected(storeId: StoreId): Promise<RpcChannel | undefined> {
    return new Promise(resolve => {
      this.#pool.connect(storeId, resolve)
    })
  }

  #page(
    start: Uint8Array,
    maxTs: Ts,
    deadline: Deadline,
  ): Promise<{
    readonly page: Responses['KvScanLock']
    readonly next: Uint8Array | undefined
  }> {
    return new Promise((resolve, reject) => {
      const place = { key: start, isBefore: false }
      this.#router.request(
        'KvScanLock',
        place,
        context => ({ context, start, end: emptyBytes, maxTs, locksMax: locksPerPage }),
        this.#calls.settings('read', deadline),
        outcome => {
          if (outcome.kind !== 'done') return reject(outcomeError(outcome))
          const { endKey } = outcome.route.region
          const next = outcome.value.resume ?? (endKey.length === 0 ? undefined : endKey)
          resolve({ page: outcome.value, next })
        },
      )
    })
  }

  close(): void {
    this.#pool.close()
    this.#parts.pd.close()
    this.#parts.onClose?.()
  }
}

/**
 * Pops stretches until one contains `key`. Keys must ascend. Each stretch is examined once, because there is about one per
 * region and this runs on PD's event loop.
 * @param stretches  sorted by descending start; they may overlap
 */
export function takeStretchAt(stretches: KeyRange[], key: Uint8Array): KeyRange | undefined {
  for (let next = stretches.at(-1); next !== undefined && compareBytes(next.start, key) <= 0; next = stretches.at(-1)) {
    stretches.pop()
    if (isBeforeEnd(key, next.end)) return next
  }
  return undefined
}

/** The in-memory lock of a commit in flight. @throws any other error */
function inMemory(error: KeyError): LockInfo {
  const lock = lockOf(error)
  if (lock === undefined) throw txnErrorOf(error, 0n as Ts)
  return lock
}
