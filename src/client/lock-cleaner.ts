import { compareBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { StoreId, Ts } from '../common/ids.js'
import type { LockInfo } from '../common/keys/key-error.js'
import { type KeyRange, allKeys, isBeforeEnd } from '../common/keys/key-range.js'
import { knob, knobValue } from '../common/knobs.js'
import { AbortListeners } from '../transport/outgoing/abort-listeners.js'
import type { Requests, Responses } from '../wire/messages.js'
import type { ClientParts } from './client.js'
import { openRouter } from './routing/router.js'
import type { StorePool } from './routing/store-pool.js'
import { Background } from './txn/background.js'
import { TxnCalls, type Deadline } from './txn/calls.js'
import { lockPages, type Piece } from './txn/lock-pages.js'
import { LockResolver } from './txn/lock-resolver.js'
import { LockSurvey, type Division } from './txn/lock-survey.js'

const surveyMsMax = 10_000
const routesPerPage = 64
const scansAtOnce = knob('gc.scans-at-once', { usual: 32, least: 1 })

const keyAfter = ({ end }: KeyRange): Uint8Array | undefined => (end.length === 0 ? undefined : end)

/** The progress towards one timestamp, over one or more calls of `clear`. */
interface Sweep {
  readonly maxTs: Ts
  readonly historyMark: number
  /** The keys below it are done or in `open`; undefined if all are. */
  at: Uint8Array | undefined
  /** The pieces whose scan has begun and not finished. There are at most `scansAtOnce`. */
  readonly open: Set<Piece>
  oldest: LockInfo | undefined
}

/**
 * Resolves leftover locks across all keys, for GC. The stores first report which keys have no old locks (lock-survey.ts), and only
 * the remaining regions are scanned, several at once.
 */
export class LockCleaner {
  readonly #pool: StorePool
  readonly #calls: TxnCalls
  readonly #resolver: LockResolver
  readonly #parts: ClientParts

  readonly #mayDiscard: ((lock: LockInfo) => boolean) | undefined
  #unfinished: Sweep | undefined

  /** @param mayDiscard  whether to roll back a lock that cannot be resolved. Default: never. */
  constructor(parts: ClientParts, mayDiscard?: (lock: LockInfo) => boolean) {
    this.#mayDiscard = mayDiscard
    const { env, pd, openChannel } = parts
    this.#parts = parts
    const aborts = parts.aborts ?? new AbortListeners()
    const { pool, router } = openRouter({ env, pd, openChannel, aborts })
    this.#pool = pool
    this.#calls = new TxnCalls({ env, router, pd, aborts })
    this.#resolver = new LockResolver(this.#calls, new Background())
  }

  /** The timestamp of the last call of `clear`, if that has failed. A call with the same timestamp continues where it stopped. */
  get unfinishedTs(): Ts | undefined {
    return this.#unfinished?.maxTs
  }

  /**
   * Afterwards no transaction can commit at or below `maxTs`, and of those that started by then, only live ones still have locks.
   * @param division  of all keys. Without one, or with a single part, the stores list a range for each region.
   * @param historyMark  PD's. The progress of a failed call is dropped if it has changed, because locks may have come back.
   * @returns a lock of the oldest such transaction
   * @throws KarstError, PdUnavailableError if a store or PD did not respond
   */
  async clear(maxTs: Ts, timeoutMs: number, division?: Division, historyMark = 0): Promise<LockInfo | undefined> {
    const deadline = this.#calls.deadline(timeoutMs)
    const sweep: Sweep =
      this.#unfinished?.maxTs === maxTs && this.#unfinished.historyMark === historyMark
        ? this.#unfinished
        : { maxTs, historyMark, at: emptyBytes, open: new Set(), oldest: undefined }
    this.#unfinished = undefined
    const pieces = this.#pieces(sweep, division)
    // A worker that fails ends the generator, so the others finish their pieces and get no more.
    const work = async (): Promise<void> => {
      for await (const piece of pieces) await this.#scan(sweep, piece, deadline)
    }
    const outcomes = await Promise.allSettled(
      Array.from({ length: knobValue(scansAtOnce, this.#parts.env.knobs) }, work),
    )
    const failure = outcomes.find(outcome => outcome.status === 'rejected')
    if (failure === undefined) return sweep.oldest
    this.#unfinished = sweep
    throw failure.reason
  }

  /** Yields what is left to scan: the open pieces, and then the keys that no store reports as clean. */
  async *#pieces(sweep: Sweep, division: Division | undefined): AsyncGenerator<Piece, void> {
    const { env, pd } = this.#parts
    yield* [...sweep.open]
    const from = sweep.at
    if (from === undefined) return
    const stores = (await pd.getStores()).flatMap(one => (one.state === 'tombstone' ? [] : one.storeId))
    const survey = new LockSurvey({ env, send: this.#sendSurvey }, stores, sweep.maxTs)
    const rest = division && { ...division, parts: division.parts.filter(({ end }) => isBeforeEnd(from, end)) }
    for (const batch of rest === undefined ? [[allKeys]] : await survey.doubtful(rest)) {
      const clean = await survey.cleanIn(batch)
      for (const part of batch) yield* this.#piecesIn(sweep, part, clean)
    }
    sweep.at = undefined
  }

  /** Yields the regions of a part that are in none of the clean ranges. If PD's routes are out of date, the pieces are only uneven. */
  async *#piecesIn(sweep: Sweep, part: KeyRange, clean: KeyRange[]): AsyncGenerator<Piece, void> {
    let regionEnds: Uint8Array[] = []
    if (sweep.at !== undefined && compareBytes(sweep.at, part.start) < 0) sweep.at = part.start
    while (sweep.at !== undefined && isBeforeEnd(sweep.at, part.end)) {
      const start = sweep.at
      const skipped = takeStretchAt(clean, start)
      if (skipped !== undefined) {
        sweep.at = keyAfter(skipped)
        continue
      }
      const isAhead = (end: Uint8Array): boolean => isBeforeEnd(start, end)
      if (!regionEnds.some(isAhead))
        regionEnds = (await this.#parts.pd.scanRegions(start, part.end, routesPerPage)).map(one => one.region.endKey)
      const piece = { start, end: regionEnds.find(isAhead) ?? part.end }
      sweep.open.add(piece)
      sweep.at = keyAfter(piece)
      yield piece
    }
  }

  async #scan(sweep: Sweep, piece: Piece, deadline: Deadline): Promise<void> {
    for await (const page of lockPages(this.#calls, piece, sweep.maxTs, deadline)) {
      for (const lock of await this.#resolver.clearAll(page, deadline, this.#mayDiscard)) {
        if (sweep.oldest === undefined || lock.lockVersion < sweep.oldest.lockVersion) sweep.oldest = lock
      }
    }
    sweep.open.delete(piece)
  }

  readonly #sendSurvey = async (
    storeId: StoreId,
    request: Requests['SurveyLocks'],
  ): Promise<Responses['SurveyLocks'] | undefined> => {
    const channel = await this.#pool.reach(storeId)
    const response = await channel?.call('SurveyLocks', request, { timeoutMs: surveyMsMax })
    return response?.answered === true && response.result.ok ? response.result.value : undefined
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
