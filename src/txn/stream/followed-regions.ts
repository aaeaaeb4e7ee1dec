import type { Env, Timer } from '../../common/env.js'
import { peerId, type LogIndex, type RegionId, type Ts } from '../../common/ids.js'
import { wholeRegion } from '../../common/keys/request-range.js'
import { isDestruction, isOpen } from '../../meta/files/ingest-history.js'
import { afterKey, overlaps } from '../../common/keys/key-range.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import { commitsIn, type Change } from '../../mvcc/changes.js'
import type { RegionObserver, RegionStore } from '../../store/api.js'
import type { RequestContext } from '../../wire/messages.js'
import type { LedRegion, ResolvedTs } from '../resolved-ts/resolved-ts.js'
import type { Timestamps } from '../timestamps.js'

/** The delay that batches commits. It grows with the number of responses, which compete with other work for the CPU. */
const gapMsMin = 4
const gapMsMax = 80
/**
 * A commit this soon after the last responses suggests a stream of commits. The next round then waits this long too.
 */
const streamGapMs = 15
const gapMsPerResponse = 0.06
const againMs = 50

/** Reads the commits of one region during one leadership: the region's watches, or its subscriptions. */
export interface RegionReader {
  readonly led: LedRegion
  /** Whether it needs a later resolved timestamp now, instead of the next safe timestamp. */
  readonly isWaiting: boolean
  /** Its consumers may have been told that there are no further commits up to this timestamp. */
  readonly resolvedTs: Ts
  /** The commits of a Raft entry. It runs inside the store's turn, before they are visible. */
  onCommits(changes: readonly Change[]): void
  /** A round that began with another value is not passed on. */
  readonly generation?: unknown
  /** @param now  PD's timestamp @param resolvedTs  undefined until the region's locks are known */
  onRound(now: Ts, resolvedTs: Ts | undefined): void
}

export interface FollowPorts {
  readonly env: Env
  readonly store: RegionStore
  readonly timestamps: Timestamps
  readonly resolved: ResolvedTs
}

type LateCommits = (led: LedRegion, late: readonly Change[]) => void

export const contextOf = ({ region: { regionId, epoch } }: LedRegion, timeoutMs = 1_000): RequestContext => ({
  regionId,
  epoch,
  peerId: peerId(0),
  timeoutMs,
})

/**
 * The source of all change streams of a store. It decodes the commits of the followed regions as they are applied, and
 * resolves them in rounds: one timestamp from PD for all regions, then a leader read in each, which confirms that no
 * other store led it at that time.
 */
export class FollowedRegions implements RegionObserver {
  readonly #ports: FollowPorts
  readonly #onLate: LateCommits
  readonly #readers = new Map<RegionId, readonly RegionReader[]>()
  /** The readers that may be waiting. A round visits only these. */
  readonly #waiting = new Set<RegionReader>()
  #isDue = false
  /** A reader began to wait after the timestamp in flight was requested, so another round is needed. */
  #isStirred = false
  #retry: Timer | undefined
  #responses = 0
  #respondedAtMs = Number.NEGATIVE_INFINITY

  /** @param onLate  gets the commits that arrive at or below a timestamp that was resolved */
  constructor(ports: FollowPorts, onLate: LateCommits) {
    this.#ports = ports
    this.#onLate = onLate
  }

  follow(reader: RegionReader): void {
    const { regionId } = reader.led.region
    this.#readers.set(regionId, [...(this.#readers.get(regionId) ?? []), reader])
  }

  unfollow(reader: RegionReader): void {
    const { regionId } = reader.led.region
    this.#waiting.delete(reader)
    const others = this.#readers.get(regionId)?.filter(one => one !== reader) ?? []
    if (others.length > 0) this.#readers.set(regionId, others)
    else this.#readers.delete(regionId)
  }

  // Hot path: measure changes with bench txn, bench feed.
  onApplied(regionId: RegionId, _index: LogIndex, records: Uint8Array): void {
    if (this.#readers.size === 0) return
    const readers = this.#readers.get(regionId)
    if (readers === undefined) return
    const changes = commitsIn(records)
    let resolvedTs = tsZero
    for (const reader of readers) {
      resolvedTs = laterTs(resolvedTs, reader.resolvedTs)
      if (changes.length > 0) reader.onCommits(changes)
      this.advanceSoon(reader)
    }
    if (changes.some(({ commitTs }) => commitTs <= resolvedTs)) this.#reportLate(readers[0]!.led, changes, resolvedTs)
  }

  /**
   * A commit is late only if its client obtained the commit timestamp before its prewrites had ended. A rollback that
   * rewrites a commit record adds no version, and an ingest is already in the region's history.
   */
  #reportLate(led: LedRegion, changes: readonly Change[], resolvedTs: Ts): void {
    const { env, store } = this.#ports
    const { regionId } = led.region
    const ingests = store.ingestHistory(regionId).ranges.filter(one => isOpen(one) && !isDestruction(one))
    const isIngested = (start: Uint8Array): boolean =>
      ingests.some(one => overlaps(one, { start, end: afterKey(start) }))
    const late = changes.filter(one => one.commitTs <= resolvedTs && !one.isRewritten && !isIngested(one.engineKey))
    if (late.length === 0) return
    const { startTs, commitTs } = late[0]!
    env.log('error', 'txn.late-commit', {
      regionId,
      startTs: `${startTs}`,
      commitTs: `${commitTs}`,
      resolvedTs: `${resolvedTs}`,
    })
    this.#onLate(led, late)
  }

  /** Schedules a round if the reader is waiting. Call it whenever a reader may have begun to wait. */
  advanceSoon(reader: RegionReader): void {
    if (!reader.isWaiting) return
    this.#waiting.add(reader)
    this.#soon()
  }

  /** Counts messages to consumers, which set the pace of the rounds. */
  countResponses(count: number): void {
    this.#responses += count
    if (this.#responses > 0) this.#respondedAtMs = this.#ports.env.clock.monotonicMs()
  }

  #soon(): void {
    const { env } = this.#ports
    this.#isStirred = true
    if (this.#isDue) return
    this.#isDue = true
    const leastMs = env.clock.monotonicMs() - this.#respondedAtMs < streamGapMs ? streamGapMs : 0
    const gapMs = Math.min(gapMsMax, Math.max(leastMs, gapMsMin + this.#responses * gapMsPerResponse))
    this.#responses = 0
    env.setTimer(gapMs, this.#round)
  }

  #again(): void {
    this.#retry ??= this.#ports.env.setTimer(againMs, () => {
      this.#retry = undefined
      this.#soon()
    })
  }

  readonly #round = (): void => {
    const { store, timestamps, resolved } = this.#ports
    const waiting = new Map<RegionReader, unknown>()
    for (const reader of this.#waiting) {
      if (reader.isWaiting) waiting.set(reader, reader.generation)
      else this.#waiting.delete(reader)
    }
    this.#isStirred = false
    this.#isDue = waiting.size > 0
    if (!this.#isDue) return
    timestamps.fresh(now => {
      this.#isDue = false
      if (now === undefined) return this.#again()
      for (const [reader, generation] of waiting) {
        const { led } = reader
        if (!resolved.isLed(led) || reader.generation !== generation) continue
        store.readAt(contextOf(led), wholeRegion, { ts: now }, viewed => {
          if (!resolved.isLed(led)) return
          if (viewed.ok && reader.generation === generation) reader.onRound(now, resolved.upToForWatches(led, now))
          // An open transaction holds the region back. Check again when it ends, and periodically.
          if (reader.isWaiting) this.#again()
        })
      }
      if (this.#isStirred) this.#soon()
    })
  }
}
