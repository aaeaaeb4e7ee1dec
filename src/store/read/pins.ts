import { compareBytes, copyBytes } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { LogIndex, Ts } from '../../common/ids.js'
import type { PackedKeys } from '../../common/packed-keys.js'
import type { Region } from '../../common/region.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import type {
  Cf, Engine, EngineSnapshot, Hot, PendingRead, ReadDone, RecordReader, ScanOptions, ScanPage, SharedSnapshot, ValuesPage,
} from '../../engine/api.js'
import { PinEndedError } from '../api.js'
import type { Pin, PinWish } from '../api.js'
import { storeLimits } from '../config.js'
import { containRead } from '../contained-callbacks.js'

/** [start, end) of engine keys; an empty end is no bound. */
interface Range {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

/** Rows that go in a way that snapshots do not stop: whole files, or in a compaction filter. */
export interface Going extends Range {
  /** Only versions that nobody needs who reads at this timestamp or above. Absent: everything. */
  readonly belowTs?: Ts
}

interface Gone {
  readonly era: number
  readonly going: Going
  readonly refusal: ServerError
}

interface Holder {
  readonly env: Env
  readonly engine: Pick<Engine, 'snapshot'>
}

const crowded: ServerError = { kind: 'ServerIsBusy', reason: 'too many reads are holding engine snapshots', backoffMs: 20 }
const late: ServerError = { kind: 'DeadlineExceeded' }
/** Nobody remembers what went since: the reader looks again. */
const forgotten: ServerError = { kind: 'StaleCommand' }
/** What went lately is remembered for reads that were under way. */
const goneMax = 256

const overlap = (left: Range, right: Range): boolean =>
  (right.end.length === 0 || compareBytes(left.start, right.end) < 0) && (left.end.length === 0 || compareBytes(right.start, left.end) < 0)

const concerns = (going: Going, range: Range, readTs: Ts | undefined): boolean =>
  (going.belowTs === undefined || (readTs !== undefined && readTs < going.belowTs)) && overlap(going, range)

/**
 * Who reads a state of the engine beyond one turn of the loop. The engine keeps such a state against writes, not against files that
 * are deleted whole and not against compaction filters: whoever lets rows go in such a way says so here *before*, and every reader
 * is told, after each read, whether he may believe what he read. So nobody ever gets a thinner result than he asked for.
 */
export class Pins {
  readonly #holder: Holder
  readonly #pins = new Set<PinnedState>()
  #gone: Gone[] = []
  /** Counts what went. */
  #era = 0
  #expired = 0
  #ended = 0
  #refused = 0

  constructor(holder: Holder) { this.#holder = holder }

  /** For a read that leaves the loop with a single question: `endedSince` tells whether its answer is one. */
  get era(): number { return this.#era }

  /** @param region  what the reader may see */
  take(region: Region, visibleIndex: LogIndex, { range, readTs, forMs }: PinWish): Result<Pin, ServerError> {
    if (this.#pins.size >= storeLimits.pinsMax) {
      this.#refused++
      return err(crowded)
    }
    const { env, engine } = this.#holder
    // Keys of a request would keep all of its bytes.
    const own = range === undefined ? { start: region.startKey, end: region.endKey }
      : { start: copyBytes(range.start), end: copyBytes(range.end) }
    const pin = new PinnedState(env, engine.snapshot(), {
      region, visibleIndex, range: own, readTs, onReleased: () => { this.#pins.delete(pin) },
    })
    pin.renew(forMs)
    this.#pins.add(pin)
    return ok(pin)
  }

  /** Before rows go: who stands on them stands no more, and hears `refusal`. */
  end(going: Going, refusal: ServerError): void {
    this.#gone.push({ era: ++this.#era, going, refusal })
    if (this.#gone.length > goneMax) this.#gone = this.#gone.slice(goneMax / 2)
    for (const pin of this.#pins) {
      if (!concerns(going, pin.range, pin.readTs)) continue
      this.#ended++
      pin.end(refusal)
    }
  }

  /** Has anything gone from under a read that began in `era`? */
  endedSince(era: number, { startKey: start, endKey: end }: Region, readTs?: Ts): ServerError | undefined {
    if (era === this.#era) return undefined
    if (era + 1 < (this.#gone[0]?.era ?? 0)) return forgotten
    return this.#gone.find(one => one.era > era && concerns(one.going, { start, end }, readTs))?.refusal
  }

  /** For whoever can wait until nobody reads there. */
  isHeld(range: Range): boolean {
    for (const pin of this.#pins) if (overlap(range, pin.range)) return true
    return false
  }

  /** Versions that are needed to read at this timestamp, or above, may not go. undefined: nobody holds any. */
  get oldestReadTs(): Ts | undefined {
    let oldest: Ts | undefined
    for (const { readTs } of this.#pins) if (readTs !== undefined && (oldest === undefined || readTs < oldest)) oldest = readTs
    return oldest
  }

  /** Lets go of what nobody came back for. */
  patrol(nowMs: number): void {
    for (const pin of this.#pins) {
      if (nowMs < pin.untilMs) continue
      this.#expired++
      pin.end(late)
    }
  }

  metrics(): Readonly<Record<string, number>> {
    let since = Infinity
    for (const pin of this.#pins) since = Math.min(since, pin.sinceMs)
    return {
      store_pins: this.#pins.size,
      store_pin_oldest_seconds: this.#pins.size === 0 ? 0 : (this.#holder.env.clock.monotonicMs() - since) / 1_000,
      store_pins_expired_total: this.#expired, store_pins_ended_total: this.#ended, store_pins_refused_total: this.#refused,
    }
  }
}

interface PinFacts {
  readonly region: Region
  readonly visibleIndex: LogIndex
  readonly range: Range
  readonly readTs: Ts | undefined
  readonly onReleased: () => void
}

class PinnedState implements Pin {
  readonly #env: Env
  readonly #facts: PinFacts
  /** undefined: let go. */
  #snapshot: EngineSnapshot | undefined
  #refusal: ServerError | undefined
  readonly sinceMs: number
  untilMs = 0

  constructor(env: Env, snapshot: EngineSnapshot, facts: PinFacts) {
    this.#env = env
    this.#snapshot = snapshot
    this.#facts = facts
    this.sinceMs = env.clock.monotonicMs()
  }

  get region(): Region { return this.#facts.region }
  get visibleIndex(): LogIndex { return this.#facts.visibleIndex }
  get shared(): SharedSnapshot | undefined { return this.#state.shared }
  get range(): Range { return this.#facts.range }
  get readTs(): Ts | undefined { return this.#facts.readTs }

  renew(forMs: number = storeLimits.requestTimeoutMs): void {
    this.untilMs = this.#env.clock.monotonicMs() + Math.min(forMs, storeLimits.pinMsMax)
  }

  end(refusal: ServerError): void {
    this.#refusal = refusal
    this.release()
  }

  release(): void {
    if (this.#snapshot === undefined) return
    this.#snapshot.release()
    this.#snapshot = undefined
    this.#facts.onReleased()
  }

  /** @throws PinEndedError */
  get #state(): EngineSnapshot {
    if (this.#snapshot !== undefined) return this.#snapshot
    throw this.#failure
  }

  get #failure(): PinEndedError { return new PinEndedError(this.#refusal ?? late) }

  /**
   * Who comes back from another read to ask the next one has nobody above him who would catch: he is answered.
   * What was read counts if the state still stood when it was there.
   */
  #later<T>(start: (state: EngineSnapshot, done: ReadDone<T>) => PendingRead | undefined, callback: ReadDone<T>): PendingRead | undefined {
    const done = containRead(this.#env, callback)
    if (this.#snapshot !== undefined) {
      return start(this.#snapshot, (result, blocks) => { done(this.#refusal === undefined ? result : err(this.#failure), blocks) })
    }
    let isWanted = true
    this.#env.defer(() => { if (isWanted) done(err(this.#failure)) })
    return { cancel: () => { isWanted = false } }
  }

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined { return this.#state.get(cf, key) }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage { return this.#state.multiGet(cf, keys, bytesMax) }
  scan(options: ScanOptions): ScanPage { return this.#state.scan(options) }
  tryGet(cf: Cf, key: Uint8Array, tailBytes?: number): Hot<Uint8Array | undefined> { return this.#state.tryGet(cf, key, tailBytes) }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> { return this.#state.tryMultiGet(cf, keys, bytesMax) }
  tryScan(options: ScanOptions): Hot<ScanPage> { return this.#state.tryScan(options) }
  getLater(cf: Cf, key: Uint8Array, tailBytes: number, done: ReadDone<Uint8Array | undefined>): PendingRead | undefined {
    return this.#later((state, answer) => state.getLater(cf, key, tailBytes, answer), done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead | undefined {
    return this.#later((state, answer) => state.multiGetLater(cf, keys, bytesMax, answer), done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead | undefined {
    return this.#later((state, answer) => state.scanLater(options, answer), done)
  }

  get records(): RecordReader | undefined {
    if (this.#state.records === undefined) return undefined
    return {
      read: request => this.#state.records!.read(request), tryRead: request => this.#state.records!.tryRead(request),
      readLater: (request, done) => this.#later((state, answer) => state.records!.readLater(request, answer), done),
    }
  }
}
