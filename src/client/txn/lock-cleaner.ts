import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { StoreId, Ts } from '../../common/ids.js'
import type { KeyError, LockInfo } from '../../common/keys/key-error.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { AbortWatch } from '../../transport/outgoing/abort-watch.js'
import type { RpcChannel } from '../../transport/api.js'
import type { Responses } from '../../wire/messages.js'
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

const surveyMsMax = 10_000
const locksPerPage = 256

/**
 * Resolves leftover locks across all keys, for GC. Each store first reports the ranges that have no old locks, and only the
 * remaining regions are scanned.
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
   * @returns a lock of the oldest such transaction
   * @throws KarstError, PdUnavailableError if a store or PD did not respond
   */
  async clear(maxTs: Ts, timeoutMs: number): Promise<LockInfo | undefined> {
    const deadline = this.#calls.deadline(timeoutMs)
    const clean = (await this.#survey(maxTs)).sort((left, right) => compareBytes(right.start, left.start))
    const backoff = this.#calls.backoff()
    let oldest: LockInfo | undefined
    for (let at: Uint8Array | undefined = emptyBytes; at !== undefined; ) {
      const from: Uint8Array = at
      const skipped = takeStretchAt(clean, from)
      if (skipped !== undefined) at = skipped.end.length === 0 ? undefined : skipped.end
      else {
        const { page, next } = await this.#page(from, maxTs, deadline)
        const inFlight = page.errors.map(inMemory)
        for (const lock of await this.#resolver.clearAll(page.locks, deadline, this.#mayDiscard)) {
          if (oldest === undefined || lock.lockVersion < oldest.lockVersion) oldest = lock
        }
        // The page is incomplete while a commit at or below maxTs is in flight. No new one can start, so a retry soon succeeds.
        if (inFlight.length === 0) at = next
        else
          await this.#calls.pause(
            backoff.nextMs('lock'),
            deadline,
            `transaction ${inFlight[0]!.lockVersion} is still being written`,
          )
      }
    }
    return oldest
  }

  /** The ranges that stores report as free of old locks. The regions of a store that does not respond are scanned instead. */
  async #survey(maxTs: Ts): Promise<KeyRange[]> {
    const stores = (await this.#parts.pd.getStores()).filter(store => store.state !== 'tombstone')
    const responses = await Promise.all(
      stores.map(async ({ storeId }) => {
        const channel = await this.#connected(storeId)
        const response = await channel?.call('SurveyLocks', { maxTs }, { timeoutMs: surveyMsMax })
        return response?.answered === true && response.result.ok ? response.result.value.clean : []
      }),
    )
    return responses.flatMap(keys =>
      Array.from({ length: keys.length >>> 1 }, (_, i) => ({ start: keys[2 * i]!, end: keys[2 * i + 1]! })),
    )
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
