import { logIndex } from '../../common/ids.js'
import type { LogIndex, PeerId, RegionId } from '../../common/ids.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { KnobValues } from '../../common/knobs.js'
import { Cf } from '../../engine/api.js'
import type { LogBatch, LogSpace } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../peer/peer.js'
import { readOf } from '../shared.js'
import type { StoreShared } from '../shared.js'
import { applyKey, decodeApplyState } from '../apply/state-records.js'

export const logGcKnobs = {
  /** Log GC visits regions in slices: the regions and the engine reads of one slice. */
  sliceRegions: knob('store.log-gc.slice-regions', { usual: 4_096, least: 1 }),
  sliceChecks: knob('store.log-gc.slice-checks', { usual: 128, least: 1 }),
  /** How many of the regions that pin the oldest segments a small store truncates per run. */
  oldestMin: knob('store.log-gc.oldest', { usual: 64, least: 1 }),
}
/** A large store truncates 1/n of its regions per run. Under spread writes, a segment is freed only after all of them. */
const oldestShare = 8

type Shared = Pick<
  StoreShared,
  'applier' | 'config' | 'engine' | 'env' | 'grown' | 'later' | 'log' | 'onReadFailed' | 'peers'
>

/**
 * How aggressively to truncate the regions that pin the oldest segments of an oversized log.
 * - `no`: the log is within its limit.
 * - `for followers`: keep only what followers need now, and nothing for a future leadership.
 * - `for the living`: also ignore followers that are down. A live one may be installing a snapshot.
 * - `for all`: the log is several times its limit, so ignore all followers.
 */
type Pins = 'no' | 'for followers' | 'for the living' | 'for all'

/** The state at a region's last check, used to decide when another check is worthwhile. */
interface Check {
  readonly flushes: number
  readonly lastIndex: number
  readonly atMs: number
}

/**
 * Truncates the Raft logs of all regions, and flushes the engine when that is what prevents it. An entry is removed only if the
 * engine has flushed it and, up to a limit, no follower needs it.
 *
 * A run visits the regions that pin an oversized log, and then those with long logs. It works in slices, so that ten thousand busy
 * regions neither block a turn nor wait long. A region with nothing to truncate is skipped until something relevant changes,
 * and one with a short log until it grows.
 */
export class LogGc {
  readonly #limits: KnobValues<typeof logGcKnobs>
  readonly #shared: Shared
  readonly #lastChecks = new WeakMap<Peer, Check>()
  /** The peers with grown logs that the current round has not visited yet. */
  #round: Iterator<Peer> | undefined
  /** The regions that pin the oldest segments and have not been visited yet. The oldest is last. */
  #oldest: RegionId[] = []
  #flushes = 0
  #entriesAtFlush = 0
  #appendedAtFlush = 0
  #flushedAtMs: number
  #isFlushing = false
  #largeSinceMs: number | undefined

  constructor(shared: Shared) {
    this.#limits = knobValues(logGcKnobs, shared.env.knobs)
    this.#shared = shared
    this.#flushedAtMs = shared.env.clock.monotonicMs()
  }

  run(): void {
    const { log, peers } = this.#shared
    const { space } = log
    const isPinned = this.#pinsOf(space) !== 'no'
    const count = Math.max(this.#limits.oldestMin, Math.ceil(peers.size / oldestShare))
    this.#oldest = isPinned ? log.oldestRegions(count).toReversed() : []
    this.#flush(space, isPinned)
    if (this.#round !== undefined) return
    this.#round = this.#shared.grown.values()
    this.#slice()
  }

  /** Decides how aggressively to truncate, from the live and pinned bytes. The disk size is no guide: reused files do not shrink. */
  #pinsOf({ liveBytes, pinnedBytes, isRewriting }: LogSpace): Pins {
    const limit = this.#shared.config.logGcBytesLimit
    const now = this.#shared.env.clock.monotonicMs()
    const bytes = Math.max(liveBytes, pinnedBytes)
    if (bytes <= limit) this.#largeSinceMs = undefined
    else this.#largeSinceMs ??= now
    if (this.#largeSinceMs === undefined) return isRewriting === true ? 'for followers' : 'no'
    if (bytes > storeLimits.logGcPatience * limit) return 'for all'
    const waitsForFollowers = bytes <= 2 * limit && now - this.#largeSinceMs < storeLimits.peerDownMs
    return waitsForFollowers ? 'for followers' : 'for the living'
  }

  #slice(): void {
    const { log, grown } = this.#shared
    const batch = log.batch()
    // Stop as soon as the log fits, because a follower that is down may need a snapshot of each truncated region.
    const pins = this.#oldest.length === 0 ? 'no' : this.#pinsOf(log.space)
    if (pins === 'no') this.#oldest.length = 0
    let checked = 0
    for (let seen = 0; seen < this.#limits.sliceRegions && checked < this.#limits.sliceChecks; seen++) {
      const oldest = this.#oldest.pop()
      if (oldest !== undefined) {
        if (this.#cut(oldest, batch, pins)) checked++
        continue
      }
      const next = this.#round!.next()
      if (next.done === true) {
        this.#round = undefined
        break
      }
      const peer = next.value
      if (!this.#isLong(peer)) grown.delete(peer)
      else if (this.#cut(peer.regionId, batch, 'no')) checked++
    }
    this.#append(batch)
    if (this.#round !== undefined)
      this.#shared.later(storeLimits.logGcSlicePauseMs, () => {
        this.#slice()
      })
  }

  #isLong(peer: Peer): boolean {
    const known = this.#shared.log.region(peer.regionId)
    return !peer.isRemoved && known !== undefined && known.lastIndex - known.truncatedIndex >= this.#leastEntries
  }

  /** Truncating fewer entries is not worth a log record. */
  get #leastEntries(): number {
    return Math.min(storeLimits.compactEntriesMin, this.#shared.config.logGcCountLimit)
  }

  #append(batch: LogBatch): void {
    if (batch.isEmpty) return
    this.#shared.env.failpoint('store.before-log-gc')
    this.#shared.log.append(batch, false, () => {})
  }

  /** Truncates one region's log if possible. @returns whether it read the engine */
  #cut(regionId: RegionId, batch: LogBatch, pins: Pins): boolean {
    const { log, engine, config, peers } = this.#shared
    const peer = peers.get(regionId)
    if (peer === undefined || peer.isInstalling || peer.state === undefined) return false
    const known = log.region(regionId)
    const least = pins === 'no' ? this.#leastEntries : 1
    if (known === undefined || known.lastIndex - known.truncatedIndex < least) return false
    if (pins === 'no' && !this.#isCheckDue(peer, known.lastIndex, least)) return false
    const bytes = readOf(this.#shared, regionId, () => engine.getPersisted(Cf.Raft, applyKey(regionId)))
    if (bytes === undefined) return true
    // The engine may be ahead of Raft's applied index, which advances once per batch. Raft still needs the entries after that index.
    const persisted = Math.min(decodeApplyState(bytes).index, peer.node.applied, known.lastIndex)
    const wanted = this.#wanted(peer, persisted, pins)
    // Keep entries for a slow follower only up to a limit. Beyond it, a snapshot is cheaper.
    const floor = persisted - config.logGcCountLimit
    const to = logIndex(Math.max(0, Math.min(persisted, Math.max(wanted, floor))))
    const term = to - known.truncatedIndex < least ? undefined : log.term(regionId, to)
    if (term !== undefined) batch.compact(regionId, to, term)
    return true
  }

  /** A region is checked again after a flush, after many new entries, or when its followers have had time to catch up. */
  #isCheckDue(peer: Peer, lastIndex: LogIndex, least: number): boolean {
    const last = this.#lastChecks.get(peer)
    const now = this.#shared.env.clock.monotonicMs()
    const isWorth =
      last === undefined ||
      last.flushes !== this.#flushes ||
      lastIndex - last.lastIndex >= least ||
      now - last.atMs >= storeLimits.logGcRecheckMs
    if (isWorth) this.#lastChecks.set(peer, { flushes: this.#flushes, lastIndex, atMs: now })
    return isWorth
  }

  /** The highest index that no replica needs any more, as far as this peer knows. */
  #wanted(peer: Peer, persisted: number, pins: Pins): number {
    if (pins === 'for all') return persisted
    const keep = pins === 'no' ? Math.min(storeLimits.followerKeepEntries, this.#shared.config.logGcCountLimit) : 0
    if (!peer.isLeader) return persisted - keep
    let match = persisted
    for (const one of peer.node.status().progress.values()) {
      if (pins === 'for the living' && one.state !== 'snapshot' && this.#isSilent(peer, one.id)) continue
      // A follower that is receiving a snapshot needs the entries after it.
      const needs: LogIndex = one.state === 'snapshot' ? one.pendingSnapshot : one.match
      match = Math.min(match, needs)
    }
    return match
  }

  #isSilent(peer: Peer, id: PeerId): boolean {
    const contactMs = peer.lastContactMs.get(id)
    return contactMs !== undefined && this.#shared.env.clock.monotonicMs() - contactMs > storeLimits.peerDownMs
  }

  /**
   * Flushes the engine periodically, so that no idle region pins the log. An oversized log triggers an earlier flush, but only
   * if a good part of it was appended since the last one: what that flush did not free, another would not free either.
   */
  #flush({ appendedBytes }: LogSpace, isLarge: boolean): void {
    const { applier, engine, env, config } = this.#shared
    const now = env.clock.monotonicMs()
    const isDirty = applier.entriesApplied > this.#entriesAtFlush
    if (this.#isFlushing || !isDirty) return
    const isDue =
      isLarge && appendedBytes - this.#appendedAtFlush >= config.logGcBytesLimit / storeLimits.logGcFlushShare
    if (!isDue && now - this.#flushedAtMs < config.idleFlushMs) return
    applier.flush()
    this.#isFlushing = true
    this.#entriesAtFlush = applier.entriesApplied
    this.#appendedAtFlush = appendedBytes
    engine.flush(() => {
      this.#isFlushing = false
      this.#flushes++
      this.#flushedAtMs = env.clock.monotonicMs()
    })
  }
}
