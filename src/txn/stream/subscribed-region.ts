import { type KeyRange, containsKey } from '../../common/keys/key-range.js'
import { logIndex, type LogIndex, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Change } from '../../mvcc/changes.js'
import { RangeIndex } from '../../mvcc/range-index.js'
import type { LedRegion } from '../resolved-ts/resolved-ts.js'
import type { RegionReader } from './followed-regions.js'

/** Comparing a key with this many ranges is cheaper than looking it up. */
const fewRanges = 8

/** More Raft entries with commits than this in one interval are a stream of commits. */
const streamEntriesMin = 8

/**
 * Tells single commits from a stream of them, for a whole store. A round for each commit of a stream would cost more
 * than its delivery, so the regions then advance at the interval of idle ones.
 */
export class CommitPace {
  #entries = 0
  #entriesBefore = 0

  get isStream(): boolean {
    return Math.max(this.#entries, this.#entriesBefore) > streamEntriesMin
  }

  onEntry(): void {
    this.#entries++
  }

  onInterval(): void {
    this.#entriesBefore = this.#entries
    this.#entries = 0
  }
}

/** A subscription, as its region sees it. */
export interface Subscriber extends KeyRange {
  /** Whether it wants a resolved timestamp right after each commit. */
  readonly isEager: boolean
  /** A commit in its range. */
  onCommit(change: Change): void
  /** The region's resolved timestamp has advanced. */
  onResolved(): void
}

/**
 * A region with subscriptions, during one leadership and one version of its epoch. A commit costs nothing for those of
 * other keys.
 */
export class SubscribedRegion<S extends Subscriber> implements RegionReader {
  readonly led: LedRegion
  readonly subscribers = new Set<S>()
  /** All commits up to this timestamp have been applied. */
  resolvedTs = tsZero
  /** An index that the replica is known to have applied. */
  visibleIndex: LogIndex = logIndex(0)
  /** When the region was last found lagging, or else when it got its first subscription. */
  checkedAtMs: number
  /** The subscribers that take commits. The others will find them in the engine. */
  readonly #listeners = new Set<S>()
  readonly #byRange = new RangeIndex<S>()
  /**
   * The eager subscribers with commits up to `#wantedTs`. The region is resolved by leader reads until it gets there.
   */
  readonly #eager = new Set<S>()
  #wantedTs = tsZero
  /** `#wantedTs` at the start of the current interval. */
  #wantedBeforeTs = tsZero
  readonly #pace: CommitPace
  /** The resolved timestamp that all subscribers have been told about. */
  #announcedTs = tsZero
  /** Whether the next round must resolve it once. */
  #isPrompted = false
  readonly #onAdvanced: () => void

  constructor(led: LedRegion, nowMs: number, pace: CommitPace, onAdvanced: () => void) {
    this.#pace = pace
    this.led = led
    this.checkedAtMs = nowMs
    this.#onAdvanced = onAdvanced
  }

  get isWaiting(): boolean {
    return this.#isPrompted || (this.#wantedTs > this.resolvedTs && !this.#pace.isStream)
  }

  /** Starts an interval. @returns whether open transactions have held a commit back for all of the last one */
  onInterval(): boolean {
    const isOverdue = this.#wantedBeforeTs > this.resolvedTs
    this.#wantedBeforeTs = this.#wantedTs
    return isOverdue
  }

  prompt(): void {
    this.#isPrompted = true
  }

  listen(subscriber: S): void {
    if (this.#listeners.has(subscriber)) return
    this.#listeners.add(subscriber)
    this.#byRange.add(subscriber)
  }

  stopListening(subscriber: S): void {
    this.#eager.delete(subscriber)
    if (this.#listeners.delete(subscriber)) this.#byRange.delete(subscriber)
  }

  // Hot path: measure changes with bench feed.
  onCommits(changes: readonly Change[]): void {
    this.#pace.onEntry()
    for (const change of changes) {
      // A rollback can rewrite a commit record. `FollowedRegions` reports those below the resolved timestamp.
      if (change.isRewritten || change.commitTs <= this.resolvedTs) continue
      const { engineKey } = change
      if (this.#listeners.size > fewRanges) {
        for (const { items } of this.#byRange.containing(engineKey)) for (const one of items) this.#pass(one, change)
        continue
      }
      for (const one of this.#listeners) {
        if (containsKey(one, engineKey)) this.#pass(one, change)
      }
    }
  }

  #pass(subscriber: S, change: Change): void {
    if (subscriber.isEager) {
      this.#eager.add(subscriber)
      if (change.commitTs > this.#wantedTs) this.#wantedTs = change.commitTs
    }
    subscriber.onCommit(change)
  }

  onRound(now: Ts, resolvedTs: Ts | undefined): void {
    this.#isPrompted = false
    this.led.locks.noteIssued(now)
    if (resolvedTs === undefined || resolvedTs <= this.resolvedTs) return
    this.#resolve(resolvedTs, this.subscribers.size > fewRanges ? this.#eager : this.subscribers)
    this.#onAdvanced()
  }

  /** Advances the region to `ts`, if it is not beyond that, and tells all subscribers. */
  announce(ts: Ts): void {
    if (ts <= this.#announcedTs && this.resolvedTs === this.#announcedTs) return
    this.#resolve(ts, this.subscribers)
    this.#announcedTs = this.resolvedTs
  }

  #resolve(ts: Ts, subscribers: ReadonlySet<S>): void {
    if (ts > this.resolvedTs) this.resolvedTs = ts
    for (const subscriber of subscribers) subscriber.onResolved()
    if (this.#eager.size > 0 && this.resolvedTs >= this.#wantedTs) this.#eager.clear()
  }
}
