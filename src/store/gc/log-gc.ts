import { isUnreadable } from '../../common/errors.js'
import { logIndex } from '../../common/ids.js'
import type { LogIndex, PeerId, RegionId } from '../../common/ids.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { KnobValues } from '../../common/knobs.js'
import { Cf } from '../../engine/api.js'
import type { LogBatch, LogSpace, RegionLog } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../peer/peer.js'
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
  'applier' | 'config' | 'engine' | 'env' | 'grown' | 'guarded' | 'later' | 'log' | 'onReadFailed' | 'peers'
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
    const { log, grown, peers } = this.#shared
    // Stop as soon as the log fits, because a follower that is down may need a snapshot of each truncated region.
    const pins = this.#oldest.length === 0 ? 'no' : this.#pinsOf(log.space)
    if (pins === 'no') this.#oldest.length = 0
    const chosen = new Map<Peer, Pins>()
    let isLast = false
    for (let seen = 0; seen < this.#limits.sliceRegions && chosen.size < this.#limits.sliceChecks; seen++) {
      const oldest = this.#oldest.pop()
      if (oldest !== undefined) {
        const peer = peers.get(oldest)
        if (peer !== undefined && this.#mayCut(peer, pins)) chosen.set(peer, pins)
        continue
      }
      const next = this.#round!.next()
      if (next.done === true) {
        isLast = true
        break
      }
      const peer = next.value
      if (!this.#isLong(peer)) grown.delete(peer)
      else if (!chosen.has(peer) && this.#mayCut(peer, 'no')) chosen.set(peer, 'no')
    }
    this.#cutAll([...chosen], () => {
      if (isLast) this.#round = undefined
      else
        this.#shared.later(storeLimits.logGcSlicePauseMs, () => {
          this.#slice()
        })
    })
  }

  /** Reads how far the engine has flushed each region, and truncates their logs. */
  #cutAll(chosen: readonly (readonly [Peer, Pins])[], done: () => void): void {
    if (chosen.length === 0) return done()
    const keys = chosen.map(([peer]) => applyKey(peer.regionId))
    this.#shared.engine.getPersistedLater(Cf.Raft, keys, result => {
      this.#shared.guarded(() => {
        if (result.ok) {
          const batch = this.#shared.log.batch()
          for (const [at, [peer, pins]] of chosen.entries()) {
            const record = result.value[at]
            if (record !== undefined) this.#cut(peer, decodeApplyState(record).index, batch, pins)
          }
          this.#append(batch)
        } else if (chosen.length > 1 && isUnreadable(result.error)) {
          // Find the region whose record is unreadable, so that it does not pin the logs of the others.
          const half = chosen.length >>> 1
          return this.#cutAll(chosen.slice(0, half), () => this.#cutAll(chosen.slice(half), done))
        } else this.#shared.onReadFailed(chosen[0]![0].regionId, result.error)
        done()
      })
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

  /** The region's log, if it is long enough to truncate and the peer is in a state that allows it. */
  #logToCut(peer: Peer, least: number): RegionLog | undefined {
    const { log, peers } = this.#shared
    if (peers.get(peer.regionId) !== peer || peer.isInstalling || peer.state === undefined) return undefined
    const known = log.region(peer.regionId)
    return known !== undefined && known.lastIndex - known.truncatedIndex >= least ? known : undefined
  }

  #mayCut(peer: Peer, pins: Pins): boolean {
    const least = pins === 'no' ? this.#leastEntries : 1
    const known = this.#logToCut(peer, least)
    return known !== undefined && (pins !== 'no' || this.#isCheckDue(peer, known.lastIndex, least))
  }

  /** Truncates one region's log if possible. @param flushedIndex  the applied index that would survive a crash */
  #cut(peer: Peer, flushedIndex: LogIndex, batch: LogBatch, pins: Pins): void {
    const { log, config } = this.#shared
    const { regionId } = peer
    const least = pins === 'no' ? this.#leastEntries : 1
    const known = this.#logToCut(peer, least)
    if (known === undefined) return
    // The engine may be ahead of Raft's applied index, which advances once per batch. Raft still needs the entries after that index.
    const persisted = Math.min(flushedIndex, peer.node.applied, known.lastIndex)
    const wanted = this.#wanted(peer, persisted, pins)
    // Keep entries for a slow follower only up to a limit. Beyond it, a snapshot is cheaper.
    const floor = persisted - config.logGcCountLimit
    const to = logIndex(Math.max(0, Math.min(persisted, Math.max(wanted, floor))))
    const term = to - known.truncatedIndex < least ? undefined : log.term(regionId, to)
    if (term !== undefined) batch.compact(regionId, to, term)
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
