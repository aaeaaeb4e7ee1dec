import { InFlightSet } from '../../common/flow/in-flight.js'
import { copyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { LogIndex, Ts } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { type KeyRange, overlaps } from '../../common/keys/key-range.js'
import { err, ok, type Result } from '../../common/result.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { Engine, EngineSnapshot, PendingRead, ReadDone, SharedSnapshot } from '../../engine/api.js'
import { PinEndedError, type Pin, type PinRequest } from '../api.js'
import { storeLimits } from '../config.js'
import { ContainedReader, containRead, type StartRead } from './contained-callbacks.js'

const knobs = {
  /** The number of recent removals that are kept, to validate the reads that were in progress. */
  deletionsMax: knob('store.pins.deletions', { usual: 256, least: 2 }),
}

/** Rows that are about to be removed in a way that ignores engine snapshots: by deleting files, or by a compaction filter. */
export interface Deletion extends KeyRange {
  /** If set, only versions that no read at or above this timestamp needs are removed. Otherwise all rows are. */
  readonly belowTs?: Ts
  /** If set, only versions that a new version at this timestamp hides are removed. Reads below it keep theirs. */
  readonly fromTs?: Ts
}

interface PastDeletion {
  readonly era: number
  readonly deletion: Deletion
  readonly refusal: ServerError
}

interface Holder {
  readonly env: Env
  readonly engine: Pick<Engine, 'snapshot'>
  readonly safePoint?: { readonly ts: Ts }
}

const overloaded: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'too many reads are holding engine snapshots',
  backoffMs: 20,
}
const late: ServerError = { kind: 'DeadlineExceeded' }
/** The error for a read that cannot be validated, because the row removals since its start are no longer all recorded. It is retried. */
const forgotten: ServerError = { kind: 'StaleCommand' }

const concerns = (deletion: Deletion, range: KeyRange, readTs: Ts | undefined): boolean =>
  (deletion.belowTs === undefined || (readTs !== undefined && readTs < deletion.belowTs)) &&
  (deletion.fromTs === undefined || (readTs !== undefined && readTs >= deletion.fromTs)) &&
  overlaps(deletion, range)

/**
 * Tracks the reads that use an engine snapshot across turns. A snapshot protects against writes, but not against deleted files
 * or compaction filters. Code that removes rows in those ways must call `end` *first*, and each read is validated when it
 * completes. A reader therefore gets an error instead of an incomplete result.
 */
export class Pins {
  readonly #limits: KnobValues<typeof knobs>
  readonly #holder: Holder
  readonly #pins = new InFlightSet<PinnedState>()
  #deletions: PastDeletion[] = []
  /** The number of removals so far. */
  #era = 0
  #expired = 0
  #ended = 0
  #refused = 0

  constructor(holder: Holder) {
    this.#limits = knobValues(knobs, holder.env.knobs)
    this.#holder = holder
  }

  /** A single asynchronous read records this when it starts, and passes it to `endedSince` to validate its result. */
  get era(): number {
    return this.#era
  }

  /** Pins the engine's current state. @param region  the region that the reader may read */
  take(region: Region, visibleIndex: LogIndex, { range, readTs, forMs }: PinRequest): Result<Pin, ServerError> {
    if (this.#pins.size >= storeLimits.pinsMax) {
      this.#refused++
      return err(overloaded)
    }
    const { env, engine, safePoint } = this.#holder
    // Copy the keys, which would otherwise keep the whole request buffer alive.
    const own =
      range === undefined
        ? { start: region.startKey, end: region.endKey }
        : { start: copyBytes(range.start), end: copyBytes(range.end) }
    const pin = new PinnedState(env, engine.snapshot(), {
      region,
      visibleIndex,
      range: own,
      readTs,
      heldTs: readTs !== undefined && safePoint !== undefined && safePoint.ts < readTs ? safePoint.ts : readTs,
      onReleased: () => {
        this.#pins.delete(pin)
      },
    })
    pin.renew(forMs)
    this.#pins.add(pin)
    return ok(pin)
  }

  /** Call it before rows are removed. The affected pins are released, and their reads fail with `refusal`. */
  end(deletion: Deletion, refusal: ServerError): void {
    this.#deletions.push({ era: ++this.#era, deletion, refusal })
    if (this.#deletions.length > this.#limits.deletionsMax)
      this.#deletions = this.#deletions.slice(this.#limits.deletionsMax / 2)
    for (const pin of this.#pins) {
      if (!concerns(deletion, pin.facts.range, pin.facts.readTs)) continue
      this.#ended++
      pin.end(refusal)
    }
  }

  /** The error for a read that began in `era`, if rows that it may need have been removed since. */
  endedSince(era: number, { startKey: start, endKey: end }: Region, readTs?: Ts): ServerError | undefined {
    if (era === this.#era) return undefined
    if (era + 1 < (this.#deletions[0]?.era ?? 0)) return forgotten
    return this.#deletions.find(one => one.era > era && concerns(one.deletion, { start, end }, readTs))?.refusal
  }

  /** Whether any pin overlaps the range. For removals that can wait. */
  isHeld(range: KeyRange): boolean {
    for (const pin of this.#pins) if (overlaps(range, pin.facts.range)) return true
    return false
  }

  /**
   * The timestamp that GC must not pass; undefined if no pin reads versions. A pin holds GC at the safe point of its
   * start, even if it reads later: a version that is ingested meanwhile hides older ones, and the pin does not see it.
   */
  get oldestReadTs(): Ts | undefined {
    let oldest: Ts | undefined
    for (const { facts } of this.#pins)
      if (facts.heldTs !== undefined && (oldest === undefined || facts.heldTs < oldest)) oldest = facts.heldTs
    return oldest
  }

  /** Releases the pins that have timed out. */
  poll(nowMs: number): void {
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
      store_pins_expired_total: this.#expired,
      store_pins_ended_total: this.#ended,
      store_pins_refused_total: this.#refused,
    }
  }
}

interface PinFacts {
  readonly region: Region
  readonly visibleIndex: LogIndex
  readonly range: KeyRange
  readonly readTs: Ts | undefined
  readonly heldTs: Ts | undefined
  readonly onReleased: () => void
}

class PinnedState extends ContainedReader implements Pin {
  readonly facts: PinFacts
  /** undefined once the pin is released. */
  #snapshot: EngineSnapshot | undefined
  #refusal: ServerError | undefined
  readonly sinceMs: number
  untilMs = 0

  constructor(env: Env, snapshot: EngineSnapshot, facts: PinFacts) {
    super(env, snapshot)
    this.#snapshot = snapshot
    this.facts = facts
    this.sinceMs = env.clock.monotonicMs()
  }

  get region(): Region {
    return this.facts.region
  }
  get visibleIndex(): LogIndex {
    return this.facts.visibleIndex
  }
  get shared(): SharedSnapshot | undefined {
    return this.reader.shared
  }

  renew(forMs: number = storeLimits.requestTimeoutMs): void {
    this.untilMs = this.env.clock.monotonicMs() + Math.min(forMs, storeLimits.pinMsMax)
  }

  end(refusal: ServerError): void {
    this.#refusal = refusal
    this.release()
  }

  release(): void {
    if (this.#snapshot === undefined) return
    this.#snapshot.release()
    this.#snapshot = undefined
    this.facts.onReleased()
  }

  /** @throws PinEndedError */
  protected override get reader(): EngineSnapshot {
    if (this.#snapshot !== undefined) return this.#snapshot
    throw this.#failure
  }

  get #failure(): PinEndedError {
    return new PinEndedError(this.#refusal ?? late)
  }

  /**
   * Runs an asynchronous read, whose result is valid only if the pin has not ended by then. On a released pin it fails through
   * the callback and does not throw, because the caller may itself be a read callback, with nothing above it to catch.
   */
  protected override later<T>(start: StartRead<T>, callback: ReadDone<T>): PendingRead | undefined {
    const done = containRead(this.env, callback)
    if (this.#snapshot !== undefined) {
      return start(this.#snapshot, (result, blocks, wasResident) => {
        done(this.#refusal === undefined ? result : err(this.#failure), blocks, wasResident)
      })
    }
    let isWanted = true
    this.env.defer(() => {
      if (isWanted) done(err(this.#failure))
    })
    return {
      cancel: () => {
        isWanted = false
      },
    }
  }
}
