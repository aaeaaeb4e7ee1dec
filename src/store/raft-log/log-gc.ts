import { assert } from '../../common/assert.js'
import { isUnreadable } from '../../common/errors.js'
import { logIndex, type LogIndex, type RegionId } from '../../common/ids.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf, type LogBatch, type LogSpace, type RegionLog } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { applyKey, decodeApplyState } from '../replica/apply/state-records.js'
import { entriesIn, type KeptEntries } from './kept-entries.js'
import type { LogNeeds } from './log-needs.js'
import type { LogRewriter } from './log-rewriter.js'
import { cheaperSnapshot, rewriteBytesMax } from './retention.js'

export const logGcKnobs = {
  /** How many regions one slice visits. */
  sliceRegions: knob('store.log-gc.slice-regions', { usual: 256, least: 1 }),
  /** How many of the regions that pin the oldest segments a small store truncates per run. */
  oldestMin: knob('store.log-gc.oldest', { usual: 64, least: 1 }),
}
const slicePauseMs = 20
/** Truncating fewer entries is not worth a log record. */
const entriesMin = 256
/** A large store truncates 1/n of its regions per run. Under spread writes, a segment is freed only after all of them. */
const oldestShare = 8
const truncatedBytesMax = 128 << 20
/**
 * A smaller log is truncated only after the store's own flushes, because visits at other times would find little. The runs suffice to
 * visit every region once, and to sync the truncations.
 */
const afterFlush = { truncatedBytesMax: 32 << 20, runs: oldestShare + 2 } as const
const fullDiskMemtableBytes = 32 << 20
/** Above the disk budget, a log that cannot be truncated is rewritten up to this size. One long step is better than a full disk. */
const overBudgetBytesMax = 128 << 20
/**
 * What must be appended between two flushes for a log above its size limit, in multiples of that limit. What the last flush did not
 * free, another would not free either. No flush frees kept entries, so a log with those is flushed for as rarely as a healthy one.
 */
const flushAfter = { usual: 1 / 8, keeping: 2 } as const
/** Writes that never pause are flushed after this many times `idleFlushMs`, because GC and the TTL sweeper find garbage only in files. */
const busyFlushIntervals = 10

type Shared = Pick<
  StoreShared,
  'applier' | 'config' | 'engine' | 'env' | 'grown' | 'guarded' | 'later' | 'log' | 'onReadFailed' | 'peers'
>

/**
 * Why a region is visited.
 * - `grown`: its log is long.
 * - `due`: it pins the oldest segments of an oversized log, or KeptEntries wants it checked again, or has given it up.
 * - `response`: its leader has responded, or failed to.
 */
type Reason = 'grown' | 'due' | 'response'

/** A truncation that waits for the engine to tell how far it has flushed the region. */
interface Cut {
  /** The fewest entries that are worth truncating. */
  readonly least: number
  /** The entries after this index are kept for other members. */
  readonly unneeded: number
}

/**
 * Truncates the Raft logs of all regions, and flushes the engine when that is what prevents it. An entry is removed only if the
 * engine has flushed it, and no member needs it (LogNeeds) or the budget for that is used up (KeptEntries).
 *
 * A run visits the regions that pin an oversized log, and then those with long logs. It works in slices, so that ten thousand busy
 * regions neither block a turn nor wait long. A region with nothing to truncate is skipped until something relevant changes,
 * and one with a short log until it grows.
 */
export class LogGc {
  readonly #limits: KnobValues<typeof logGcKnobs>
  readonly #shared: Shared
  readonly #needs: LogNeeds
  readonly #kept: KeptEntries
  readonly #rewriter: LogRewriter
  /** The last check of each region since the last flush. */
  #lastChecks = new WeakMap<Peer, { readonly lastIndex: number; readonly atMs: number }>()
  /** The peers with grown logs that the current round has not visited yet. */
  #round: Iterator<Peer> | undefined
  /** The peers to visit before those, in order. */
  readonly #queue = new Map<Peer, Reason>()
  /** A slice is scheduled, or waits for the engine. */
  #isSliceDue = false
  #appendedAtRun = 0
  #runsSinceFlush = Infinity
  #entriesAtFlush = 0
  #appendedAtFlush = 0
  #flushedAtMs: number
  #isFlushing = false
  #entriesAtRun = 0
  /** Since the last flush, a log was found above `logGcCountLimit`, or given up. */
  #isFlushAwaited = false

  constructor(shared: Shared, needs: LogNeeds, kept: KeptEntries, rewriter: LogRewriter) {
    this.#limits = knobValues(logGcKnobs, shared.env.knobs)
    this.#shared = shared
    this.#needs = needs
    this.#kept = kept
    this.#rewriter = rewriter
    this.#flushedAtMs = shared.env.clock.monotonicMs()
    shared.log.rewriteOnlyOnce()
    needs.onResponse = peers => {
      for (const peer of peers) this.#queue.set(peer, 'response')
      this.#planSlice()
    }
  }

  run(): void {
    this.#runsSinceFlush++
    const { space } = this.#shared.log
    this.#kept.measure(space)
    const lags = this.#kept.poll()
    const oldest = this.#isOversized(space) ? this.#oldest() : []
    for (const peer of [...oldest.flatMap(id => this.#shared.peers.get(id) ?? []), ...lags])
      if (!this.#queue.has(peer) && !this.#kept.isChecked(peer)) this.#queue.set(peer, 'due')
    this.#rewrite(oldest)
    this.#flush(space)
    this.#syncIfIdle(space)
    this.#needs.send()
    this.#round ??= this.#shared.grown.values()
    if (!this.#isSliceDue) this.#slice()
  }

  /** The size of the files is no guide: reused files do not shrink. A log whose encryption key is retired counts as oversized too. */
  #isOversized({ liveBytes, pinnedBytes, isRewriting }: LogSpace): boolean {
    return Math.max(liveBytes, pinnedBytes) > this.#truncatedBytes || isRewriting === true
  }

  /** A larger size limit only saves flushes. What is flushed already is truncated from this size on. */
  get #truncatedBytes(): number {
    const bytesMax = this.#runsSinceFlush <= afterFlush.runs ? afterFlush.truncatedBytesMax : truncatedBytesMax
    return Math.min(this.#kept.budget.healthyBytes, bytesMax)
  }

  /** Regions with kept entries stay the oldest, and must not hide the others. */
  #oldest(): readonly RegionId[] {
    const { log, peers } = this.#shared
    const count = Math.max(this.#limits.oldestMin, Math.ceil(peers.size / oldestShare)) + this.#kept.count
    return log.oldestRegions(count)
  }

  #isMostlyDead({ liveBytes, pinnedBytes }: LogSpace): boolean {
    return pinnedBytes > Math.max(this.#truncatedBytes, 2 * liveBytes)
  }

  /** Rewrites the oldest regions of a mostly dead log, up to the first that has to stay. */
  #rewrite(oldest: readonly RegionId[]): void {
    const { log, peers } = this.#shared
    const { space } = log
    this.#kept.measure(space)
    if (!this.#isMostlyDead(space)) return
    const bytesMax = this.#kept.isOver ? overBudgetBytesMax : rewriteBytesMax
    const end = oldest.findIndex(id => !this.#needsRewrite(id) || log.entryBytes(id) > bytesMax)
    const onUnreadable = (id: RegionId): void => {
      const peer = peers.get(id)
      if (peer !== undefined) this.#kept.giveUp(peer)
    }
    this.#rewriter.rewrite(end < 0 ? oldest : oldest.slice(0, end), onUnreadable, left => this.#rewrite(left))
  }

  /**
   * The log rewrites an entry only once by itself, so one that is never applied would pin every later segment: that of a region without
   * a quorum, of a stuck replica, or of one without a Peer. Kept entries may pin segments up to the budget.
   */
  #needsRewrite(id: RegionId): boolean {
    const { log, peers } = this.#shared
    const peer = peers.get(id)
    if (peer === undefined || peer.isStuck || peer.isDamaged) return true
    if (peer.node.applied <= (this.#logToCut(peer, 1)?.truncatedIndex ?? Infinity)) return true
    return this.#kept.isOver && this.#kept.isBehind(peer) && log.entryBytes(id) <= rewriteBytesMax
  }

  #planSlice(): void {
    if (this.#isSliceDue) return
    this.#isSliceDue = true
    this.#shared.later(slicePauseMs, () => {
      this.#isSliceDue = false
      this.#slice()
    })
  }

  #slice(): void {
    const { space } = this.#shared.log
    const isOversized = this.#isOversized(space)
    this.#kept.measure(space)
    const cuts = new Map<Peer, Cut>()
    for (let seen = 0; seen < this.#limits.sliceRegions; seen++) {
      const next = this.#next()
      if (next === undefined) break
      const [peer, reason] = next
      const cut = cuts.has(peer) ? undefined : this.#cutFor(peer, reason, isOversized)
      if (cut !== undefined) cuts.set(peer, cut)
    }
    this.#kept.measureRegions()
    this.#isSliceDue = true
    this.#cutAll([...cuts], () => {
      this.#isSliceDue = false
      if (this.#round !== undefined || this.#queue.size > 0) this.#planSlice()
      else this.#needs.send()
    })
  }

  #next(): readonly [Peer, Reason] | undefined {
    for (const queued of this.#queue) {
      this.#queue.delete(queued[0])
      return queued
    }
    const next = this.#round?.next()
    if (next?.done === false) return [next.value, 'grown']
    this.#round = undefined
    return undefined
  }

  /** A segment is freed only when its truncation is durable. Without writes, no sync would follow, and a large log would stay. */
  #syncIfIdle(space: LogSpace): void {
    const { appendedBytes } = space
    const { log } = this.#shared
    const isIdle = appendedBytes === this.#appendedAtRun
    this.#appendedAtRun = appendedBytes
    const mayShrink = !this.#kept.isKeeping || this.#kept.isOver
    if (isIdle && mayShrink && this.#isMostlyDead(space)) log.append(log.batch(), true, () => {})
  }

  /** The region's log, if it is long enough to truncate and the peer is in a state that allows it. */
  #logToCut(peer: Peer, least: number): RegionLog | undefined {
    const { log, peers } = this.#shared
    if (peers.get(peer.regionId) !== peer || peer.isInstalling || peer.state === undefined) return undefined
    const known = log.region(peer.regionId)
    return known !== undefined && known.lastIndex - known.truncatedIndex >= least ? known : undefined
  }

  /** Decides how far the members allow a log to be truncated. @returns undefined if not at all, or the leader must be asked first */
  #cutFor(peer: Peer, reason: Reason, isOversized: boolean): Cut | undefined {
    const { config, grown, log } = this.#shared
    const { applied } = peer.node
    const isLarge = (isOversized && reason !== 'grown') || log.entryBytes(peer.regionId) > cheaperSnapshot.bytesMin
    const least = isLarge ? 1 : Math.min(entriesMin, config.logGcCountLimit)
    const entries = peer.isRemoved ? 0 : entriesIn(log, peer.regionId)
    if (entries > config.logGcCountLimit) this.#isFlushAwaited = true
    if (reason === 'grown' && entries < least) {
      grown.delete(peer)
      return undefined
    }
    const known = this.#logToCut(peer, least)
    if (known === undefined || applied <= known.truncatedIndex) {
      this.#kept.forget(peer)
      return undefined
    }
    if (reason === 'grown' && !this.#isCheckDue(peer, known.lastIndex, least)) return undefined
    if (reason !== 'response' && !this.#kept.isFarOver && this.#needs.ask(peer, applied)) return undefined
    const unneeded = this.#kept.review(peer, applied)
    if (unneeded === Infinity) this.#isFlushAwaited = true
    return Math.max(unneeded, applied - config.logGcCountLimit) > known.truncatedIndex ? { least, unneeded } : undefined
  }

  /** Reads how far the engine has flushed each region, and truncates their logs. */
  #cutAll(chosen: readonly (readonly [Peer, Cut])[], done: () => void): void {
    if (chosen.length === 0) return done()
    const keys = chosen.map(([peer]) => applyKey(peer.regionId))
    this.#shared.engine.getPersistedLater(Cf.Raft, keys, result => {
      this.#shared.guarded(() => {
        if (result.ok) {
          const batch = this.#shared.log.batch()
          for (const [at, [peer, cut]] of chosen.entries()) {
            const record = result.value[at]
            if (record !== undefined) this.#cut(peer, decodeApplyState(record).index, batch, cut)
          }
          if (!batch.isEmpty) {
            this.#shared.env.failpoint('store.before-log-gc')
            this.#shared.log.append(batch, false, () => {})
          }
        } else if (chosen.length > 1 && isUnreadable(result.error)) {
          // Find the region whose record is unreadable, so that it does not pin the logs of the others.
          const half = chosen.length >>> 1
          return this.#cutAll(chosen.slice(0, half), () => this.#cutAll(chosen.slice(half), done))
        } else this.#shared.onReadFailed(chosen[0]![0].regionId, result.error)
        done()
      })
    })
  }

  /** Truncates one region's log if possible. @param flushedIndex  the applied index that would survive a crash */
  #cut(peer: Peer, flushedIndex: LogIndex, batch: LogBatch, { least, unneeded }: Cut): void {
    const { log, config } = this.#shared
    const known = this.#logToCut(peer, least)
    if (known === undefined) return
    // The engine may be ahead of Raft's applied index, which advances once per batch. Raft still needs the entries after that index.
    const persisted = Math.min(flushedIndex, peer.node.applied, known.lastIndex)
    const to = logIndex(Math.max(0, Math.min(persisted, unneeded), persisted - config.logGcCountLimit))
    assert(to <= flushedIndex, 'only flushed entries are truncated')
    const term = to - known.truncatedIndex < least ? undefined : log.term(peer.regionId, to)
    if (term !== undefined) batch.compact(peer.regionId, to, term)
  }

  /** A region is checked again after a flush, after many new entries, or when its followers have had time to catch up. */
  #isCheckDue(peer: Peer, lastIndex: LogIndex, least: number): boolean {
    const last = this.#lastChecks.get(peer)
    const now = this.#shared.env.clock.monotonicMs()
    const isWorth =
      last === undefined || lastIndex - last.lastIndex >= least || now - last.atMs >= storeLimits.logGcRecheckMs
    if (isWorth) this.#lastChecks.set(peer, { lastIndex, atMs: now })
    return isWorth
  }

  /**
   * Flushes the engine for a log above its limit, and periodically, so that no idle region pins the log. Small files multiply the work
   * of compactions and reads, so the periodic flush waits for a pause in the writes, unless a truncation needs it.
   */
  #flush({ appendedBytes, liveBytes, pinnedBytes, isRewriting = false }: LogSpace): void {
    const { applier, config, env } = this.#shared
    const { healthyBytes } = this.#kept.budget
    const isPaused = applier.entriesApplied === this.#entriesAtRun
    this.#entriesAtRun = applier.entriesApplied
    // The size of a region, which decides whether it is given up, counts overwritten rows until they are flushed.
    const intervals = isPaused || isRewriting || this.#isFlushAwaited || this.#kept.isKeeping ? 1 : busyFlushIntervals
    const isTime = env.clock.monotonicMs() - this.#flushedAtMs >= intervals * config.idleFlushMs
    const isLarge = Math.max(liveBytes, pinnedBytes) > healthyBytes || isRewriting
    const limits = this.#kept.isKeeping && !this.#kept.isOver ? flushAfter.keeping : flushAfter.usual
    const hasGrown = appendedBytes - this.#appendedAtFlush >= limits * healthyBytes
    if (this.#canFlush && (isTime || (isLarge && hasGrown))) this.#startFlush(appendedBytes)
  }

  /**
   * Flushes before the memtables reach the limit at which writes are refused, whatever the write buffer's size. On a nearly full disk it
   * keeps them small enough for the reserve.
   * @param spareBytes  the store's share of the free space above the reserve
   */
  limitMemtables(memtableBytes: number, spareBytes: number): void {
    const { config, log } = this.#shared
    const bytesMax = Math.min(config.memtableBytesMax / 2, Math.max(fullDiskMemtableBytes, spareBytes / 2))
    if (memtableBytes >= bytesMax && this.#canFlush) this.#startFlush(log.space.appendedBytes)
  }

  get #canFlush(): boolean {
    return !this.#isFlushing && this.#shared.applier.entriesApplied > this.#entriesAtFlush
  }

  #startFlush(appendedBytes: number): void {
    const { applier, engine, env } = this.#shared
    applier.flush()
    this.#isFlushing = true
    this.#entriesAtFlush = applier.entriesApplied
    this.#appendedAtFlush = appendedBytes
    engine.flush(() => {
      this.#isFlushing = this.#isFlushAwaited = false
      this.#lastChecks = new WeakMap()
      this.#runsSinceFlush = 0
      this.#flushedAtMs = env.clock.monotonicMs()
    })
  }
}
