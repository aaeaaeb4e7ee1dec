import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import type { RequestError } from '../../common/errors.js'
import { ts as toTs, type Ts } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { GcBarrier } from '../../wire/messages.js'

/** The barrier owner that external collectors use (TiDB's, or TiKV's clients). While it holds a barrier, PD's own collector is idle. */
export const foreignCollector = 'gc_worker'
export const gcLimits = { barriersMax: 1_024, ownerLengthMax: 256, reasonLengthMax: 1_024 } as const

export interface GcConfig {
  /** `gc.life-time`: the minimum time for which old versions stay readable. 0 disables PD's own collector. */
  readonly gcLifeTimeMs: number
  /** This member's file or flags give `gc.life-time`, so it limits external collectors too. */
  readonly isGcLifeTimeSet: boolean
}

export interface BarrierUpdate extends Omit<GcBarrier, 'leftMs'> {
  /** The expiry time on PD's clock. A value at or below `nowMs` drops the barrier. */
  readonly untilMs: number
}

type Held = Omit<BarrierUpdate, 'owner'>

const invalid = (reason: string): Result<never, RequestError> => err({ kind: 'InvalidArgument', reason })

/**
 * The GC safe point and the barriers that hold it back; part of PD's replicated state. Barriers are checked when a command that
 * raises the safe point is applied, in log order. No command can thus pass a barrier, however stale its proposer's view was.
 *
 *   deleted … ── safe point ──── barrier ────── now - life time ────── now
 *                readable from here on
 */
export class GcState {
  #safePoint = tsZero
  #clockMs = 0
  readonly #barriers = new Map<string, Held>()

  get safePoint(): Ts {
    return this.#safePoint
  }
  /** The latest time of the clock for barriers; 0 if it never ran. A new leader continues from it. */
  get clockMs(): number {
    return this.#clockMs
  }
  get isEmpty(): boolean {
    return this.#clockMs === 0
  }

  /** The unexpired barriers, lowest timestamp first. */
  barriers(nowMs: number): readonly GcBarrier[] {
    return [...this.#barriers]
      .filter(([, held]) => held.untilMs > nowMs)
      .map(([owner, { ts, reason, untilMs }]) => ({ owner, ts, reason, leftMs: untilMs - nowMs }))
      .sort((left, right) => (left.ts < right.ts ? -1 : left.ts > right.ts ? 1 : left.owner < right.owner ? -1 : 1))
  }

  isForeign(nowMs: number): boolean {
    return (this.#barriers.get(foreignCollector)?.untilMs ?? 0) > nowMs
  }

  /** Sets, renews, moves or drops the barrier of its owner. */
  setBarrier({ owner, ts, untilMs, reason }: BarrierUpdate, nowMs: number): Result<number, RequestError> {
    this.#clockMs = Math.max(this.#clockMs, nowMs)
    for (const [name, held] of this.#barriers) if (held.untilMs <= nowMs) this.#barriers.delete(name)
    if (untilMs <= nowMs) {
      this.#barriers.delete(owner)
      return ok(0)
    }
    if (owner === '' || owner.length > gcLimits.ownerLengthMax || reason.length > gcLimits.reasonLengthMax) {
      return invalid(
        `the owner must have 1 to ${gcLimits.ownerLengthMax} characters, the reason at most ${gcLimits.reasonLengthMax}`,
      )
    }
    // An external collector that starts below the current safe point is moved up to it.
    const from = owner === foreignCollector ? laterTs(ts, this.#safePoint) : ts
    // Refuse a barrier below the lowest one, because an external collector may already be raising the safe point to it.
    const [lowest] = this.isForeign(nowMs) ? this.barriers(nowMs) : []
    const safeTs = laterTs(lowest?.ts ?? tsZero, this.#safePoint)
    if (from < safeTs) return err({ kind: 'BelowSafePoint', safeTs })
    if (from === tsZero && owner !== foreignCollector) return invalid('a barrier needs a timestamp above 0')
    if (!this.#barriers.has(owner) && this.#barriers.size >= gcLimits.barriersMax) {
      return err({
        kind: 'LimitExceeded',
        limit: 'barriersMax',
        actual: this.#barriers.size + 1,
        max: gcLimits.barriersMax,
      })
    }
    this.#barriers.set(owner, { ts: from, untilMs, reason })
    return ok(0)
  }

  /**
   * Raises the safe point, but never past a barrier.
   * @param foreignMs  0 for PD's own collector, which yields to external ones. Otherwise, how long this external one counts as active.
   */
  raise(wanted: Ts, nowMs: number, foreignMs: number): Result<number, RequestError> {
    this.#clockMs = Math.max(this.#clockMs, nowMs)
    if (foreignMs === 0 && this.isForeign(nowMs)) return ok(0)
    let least: Ts = wanted
    for (const { owner, ts } of this.barriers(nowMs)) if (ts < least && owner !== foreignCollector) least = ts
    this.#safePoint = laterTs(this.#safePoint, least)
    if (foreignMs > 0) {
      const ts = laterTs(this.#safePoint, this.#barriers.get(foreignCollector)?.ts ?? tsZero)
      this.#barriers.set(foreignCollector, {
        ts,
        untilMs: nowMs + foreignMs,
        reason: 'an external collector sets the safe point',
      })
    }
    return ok(0)
  }

  write(writer: ByteWriter): void {
    writer.u64(this.#safePoint).uint(this.#clockMs).uint(this.#barriers.size)
    for (const [owner, { ts, untilMs, reason }] of [...this.#barriers].sort(([left], [right]) =>
      left < right ? -1 : 1,
    )) {
      writer.text(owner).u64(ts).uint(untilMs).text(reason)
    }
  }

  /** @throws StorageError('corruption') */
  read(reader: ByteReader): void {
    this.#safePoint = toTs(reader.u64())
    this.#clockMs = reader.uint()
    for (let left = reader.uint(); left > 0; left--) {
      this.#barriers.set(reader.text(), { ts: toTs(reader.u64()), untilMs: reader.uint(), reason: reader.text() })
    }
  }
}
