import { assert } from '../../common/assert.js'

export interface TsoConfig {
  /** `tso-save-interval`: how far the durable bound runs ahead of the clock. */
  readonly saveIntervalMs: number
  /**
   * A forward jump of the wall clock up to this size is followed at once, a larger one at twice real time. A new leader ignores
   * a larger one.
   */
  readonly forwardJumpMsMax: number
}

/** Timestamps (physicalMs, logical - count + 1 .. logical). */
export interface TsoBatch {
  readonly physicalMs: number
  readonly logical: number
}

/** Both clocks, read at the same moment. Only `monotonicMs` measures time; `wallMs` is a hint. */
export interface TsoNow {
  readonly wallMs: number
  readonly monotonicMs: number
}

/** A lead over the wall clock of up to this many save intervals is reduced gradually. A larger one means the clock was set back. */
const smallLeadWindows = 5
/** The longest `tso-save-interval`. A previous leader may have had it, whatever this member's is. */
export const saveIntervalMsMax = 60_000

/**
 * How far a batch may push physical ahead of the oracle's clock: from 100 ms for one timestamp down to 15 ms for the largest batch.
 * Large batches that use up all timestamps thus leave some for every smaller one.
 */
const leadMsMax = (count: number): number => 100 - 5 * Math.floor(Math.log2(count))

/**
 * Where timestamps continue after a restart of all of PD: at the bound, plus half the time since it was saved. An earlier start from the
 * same data has lost its lead at that rate, so it has issued nothing above the result. A copy of the folders that is put back within
 * seconds therefore skips the original's timestamps, and does not issue them again (meta/tso-gaps.ts).
 */
export const coldStartMs = (boundMs: number, wallMs: number, { saveIntervalMs }: TsoConfig): number =>
  boundMs + Math.min(saveIntervalMs, Math.max(0, wallMs - (boundMs - saveIntervalMs)) / 2)

/** The logical part of a timestamp has 18 bits. */
export const logicalMax = (1 << 18) - 1

/**
 * The timestamp oracle of one leadership.
 *
 *   … issued …  physical ──── durable bound            issued.physical < bound, always
 *                  │  at most saveIntervalMs  │
 *
 * The bound is raised through Raft *before* a timestamp at or above the old bound is issued. The next leader starts at the bound, so its
 * timestamps are above all of this leader's. The caller confirms its leadership after each request arrives, so that no
 * later leader has issued any before that.
 *
 * The physical part follows the oracle's own clock, which never goes back:
 * - If it is behind the wall clock, it jumps to it, unless the gap exceeds `forwardJumpMsMax`.
 * - If it is ahead, it advances by the monotonic clock, so TTLs still expire after the wall clock is set back by an hour.
 * - A lead that comes from starting at the bound shrinks by running at half speed. Otherwise the leads of
 *   successive leaders would add up.
 * - A new leader trusts its wall clock up to the durable bound, plus the time since it heard the old leader, plus
 *   `forwardJumpMsMax`. Beyond that, either its clock or the old leader's is wrong, and it cannot tell which.
 *
 * When the 18 logical bits run out, the physical part advances by 1 ms. It stays within `leadMsMax` of the clock, so no request
 * rate can make timestamps drift.
 */
export class TsoOracle {
  #isLeading = false
  #physicalMs = 0
  #logical = 0
  #boundMs = 0
  #savingMs = 0
  /** The window that is being saved was released, and must not be used. */
  #isSavingReleased = false
  /** The oracle's own clock, and the monotonic time of that reading. */
  #clockMs = 0
  #clockAtMs = 0
  /** The wall clock was too far ahead when this leadership began. It is ignored until it is within range again. */
  #isWallRefused = false
  #forwardJumpMs = 0
  /** The largest lead over the wall clock that is reduced gradually. */
  #smallLeadMs = 0

  constructor(readonly config: TsoConfig) {
    assert(config.saveIntervalMs >= 2, 'tso-save-interval is too short')
  }

  get boundMs(): number {
    return this.#boundMs
  }
  get physicalMs(): number {
    return this.#physicalMs
  }
  /** Whether the durable bound allows another millisecond of timestamps. */
  get hasWindow(): boolean {
    return this.#isLeading && this.#physicalMs + 1 < this.#boundMs
  }
  /** How far the wall clock is ahead of the oracle's clock. Anything but 0 needs an administrator's attention. */
  get forwardJumpMs(): number {
    return this.#forwardJumpMs
  }

  /** True while the wall clock is so far ahead that this leadership does not follow it at all. */
  get isWallRefused(): boolean {
    return this.#isWallRefused
  }

  /**
   * Starts a leadership. All earlier entries must be applied, so that `durableBoundMs` is final. Nothing is issued before `saved()`.
   * @param sinceContactMs  monotonic time since this member last heard a leader or led; undefined if it has not since it started,
   * in which case the length of the outage is unknown
   * @param resumeMs  what `release()` returned on the previous leader
   */
  begin(durableBoundMs: number, now: TsoNow, sinceContactMs?: number, resumeMs = durableBoundMs): void {
    const isFirst = durableBoundMs === 0
    const believableMs =
      isFirst || sinceContactMs === undefined
        ? Number.POSITIVE_INFINITY
        : durableBoundMs + sinceContactMs + this.config.forwardJumpMsMax
    this.#isLeading = true
    this.#isWallRefused = now.wallMs > believableMs
    this.#clockMs = Math.max(resumeMs, Math.min(now.wallMs, believableMs))
    this.#clockAtMs = now.monotonicMs
    const ownLeadMs = smallLeadWindows * this.config.saveIntervalMs
    const leadMs = this.#clockMs - now.wallMs
    this.#smallLeadMs = leadMs <= ownLeadMs + saveIntervalMsMax ? ownLeadMs + Math.max(0, leadMs) : ownLeadMs
    this.#physicalMs = Math.floor(this.#clockMs)
    this.#logical = 0
    this.#boundMs = 0
    this.#savingMs = 0
    this.#forwardJumpMs = Math.max(0, now.wallMs - Math.max(durableBoundMs, believableMs))
  }

  end(): void {
    this.#isLeading = false
  }

  /** Moves the oracle's clock forward. Timestamps follow once the durable bound has been raised. */
  advanceTo(physicalMs: number): void {
    this.#clockMs = Math.max(this.#clockMs, physicalMs)
  }

  /** @returns the bound to persist now; undefined if the current bound is far enough ahead, or a save is in progress */
  windowToSave(now: TsoNow): number | undefined {
    if (!this.#isLeading || this.#savingMs !== 0) return undefined
    const ahead = Math.max(this.#physicalMs, this.#advance(now))
    if (this.#boundMs - ahead > this.config.saveIntervalMs / 2) return undefined
    this.#isSavingReleased = false
    this.#savingMs = ahead + this.config.saveIntervalMs
    return this.#savingMs
  }

  saved(boundMs: number): void {
    if (!this.#isLeading || boundMs !== this.#savingMs) return
    this.#savingMs = 0
    if (!this.#isSavingReleased) this.#boundMs = Math.max(this.#boundMs, boundMs)
  }

  saveFailed(): void {
    this.#savingMs = 0
  }

  /**
   * Gives up the rest of the window, and one that is being saved. Nothing is issued until a later one is saved.
   * @returns a physical part above all issued ones
   */
  release(): number {
    this.#isSavingReleased = true
    this.#boundMs = 0
    return Math.max(this.#physicalMs, Math.floor(this.#clockMs)) + 1
  }

  /** @returns undefined when the durable bound or the clock must rise first */
  issue(count: number, now: TsoNow): TsoBatch | undefined {
    assert(count >= 1 && count <= logicalMax, () => `count of timestamps: ${count}`)
    if (!this.#isLeading || this.#physicalMs >= this.#boundMs) return undefined
    const clockMs = this.#advance(now)
    const hint = Math.min(clockMs, this.#boundMs - 1)
    let physicalMs = this.#physicalMs
    let logical = this.#logical
    if (hint > physicalMs) {
      physicalMs = hint
      logical = 0
    }
    if (logical + count > logicalMax) {
      if (physicalMs + 1 >= this.#boundMs) return undefined
      physicalMs++
      logical = 0
    }
    if (physicalMs > clockMs && physicalMs - clockMs > leadMsMax(count)) return undefined
    this.#physicalMs = physicalMs
    this.#logical = logical + count
    return { physicalMs, logical: this.#logical }
  }

  /** The oracle's clock now. It measures durations that outlive a leadership. */
  clockMs(now: TsoNow): number {
    return Math.max(this.#physicalMs, this.#advance(now))
  }

  /** @returns the oracle's clock now */
  #advance({ wallMs, monotonicMs }: TsoNow): number {
    const passedMs = Math.max(0, monotonicMs - this.#clockAtMs)
    this.#clockAtMs = Math.max(this.#clockAtMs, monotonicMs)
    const runningMs = this.#clockMs + passedMs
    this.#clockMs = this.#believed(wallMs, runningMs, passedMs)
    return Math.floor(this.#clockMs)
  }

  #believed(wallMs: number, runningMs: number, passedMs: number): number {
    this.#forwardJumpMs = 0
    if (wallMs <= runningMs + this.config.forwardJumpMsMax) {
      this.#isWallRefused = false
      if (wallMs >= runningMs) return wallMs
      const isSmallLead = runningMs - wallMs <= this.#smallLeadMs
      return isSmallLead ? Math.max(wallMs, runningMs - passedMs / 2) : runningMs
    }
    const believedMs = this.#isWallRefused ? runningMs : runningMs + passedMs
    this.#forwardJumpMs = wallMs - believedMs
    return believedMs
  }
}
