import { isUnreadable } from '../../common/errors.js'
import { logIndex } from '../../common/ids.js'
import type { LogIndex, RegionId } from '../../common/ids.js'
import { knob, knobValues } from '../../common/knobs.js'
import type { KnobValues } from '../../common/knobs.js'
import { Cf } from '../../engine/api.js'
import type { LogBatch, LogSpace, RegionLog } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { applyKey, decodeApplyState } from '../replica/apply/state-records.js'
import type { KeptEntries } from './kept-entries.js'
import type { LogNeeds } from './log-needs.js'
import { entriesIn } from './log-rewriter.js'
import type { LogRewriter } from './log-rewriter.js'
import { rewriteCost, rewriteCostMax } from './retention.js'

export const logGcKnobs = {
  /** Log GC visits regions in slices: the regions and the engine reads of one slice. */
  sliceRegions: knob('store.log-gc.slice-regions', { usual: 4_096, least: 1 }),
  sliceChecks: knob('store.log-gc.slice-checks', { usual: 128, least: 1 }),
  /** How many of the regions that pin the oldest segments a small store truncates per run. */
  oldestMin: knob('store.log-gc.oldest', { usual: 64, least: 1 }),
}
/** A large store truncates 1/n of its regions per run. Under spread writes, a segment is freed only after all of them. */
const oldestShare = 8
const truncatedBytesMax = 128 << 20
/**
 * A smaller log is truncated only after the store's own flushes, because visits at other times would find little. The runs suffice to
 * visit every region once, and to sync the truncations.
 */
const afterFlush = { truncatedBytesMax: 32 << 20, runs: oldestShare + 2 } as const
const fullDiskMemtableBytes = 32 << 20
/** What one slice rewrites, by `rewriteCost`. */
const sliceRewrittenBytes = 1 << 20
/** How many kept logs may wait at a time to be read ahead. */
const unfinishedRewritesMax = 64
/** Above the disk budget, a log that cannot be truncated is rewritten up to this size. One long step is better than a full disk. */
const overBudgetBytesMax = 128 << 20
/** A healthy log is flushed for about once in this multiple of its size limit. */
const healthyFlushLimits = 2

type Shared = Pick<
  StoreShared,
  'applier' | 'config' | 'engine' | 'env' | 'grown' | 'guarded' | 'later' | 'log' | 'onReadFailed' | 'peers'
>

/** The state at a region's last check, used to decide when another check is worthwhile. */
interface Check {
  readonly flushes: number
  readonly lastIndex: number
  readonly atMs: number
}

/**
 * Why a region is visited.
 * - `grown`: its log is long.
 * - `oldest`: it pins the oldest segments of an oversized log.
 * - `lag`: KeptEntries wants it checked again, or has given it up.
 * - `response`: its leader has responded, or failed to.
 */
type Reason = 'grown' | 'oldest' | 'lag' | 'response'

/** A truncation that waits for the engine to tell how far it has flushed the region. */
interface Cut {
  /** The fewest entries that are worth truncating. */
  readonly least: number
  /** The flushed entries that a follower keeps for a future leadership. */
  readonly spare: number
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
  readonly #lastChecks = new WeakMap<Peer, Check>()
  /** The peers with grown logs that the current round has not visited yet. */
  #round: Iterator<Peer> | undefined
  /** The peers to visit before those, in order. */
  readonly #queue = new Map<Peer, Reason>()
  /** The regions to rewrite before any visit, oldest last. */
  #blocking: RegionId[] = []
  /** The peers whose kept entries may have to be rewritten, in order. */
  readonly #pinning = new Set<Peer>()
  /** A slice is scheduled, or waits for the engine. */
  #isSliceDue = false
  #appendedAtRun = 0
  #flushes = 0
  #runsSinceFlush = Infinity
  #entriesAtFlush = 0
  #appendedAtFlush = 0
  #flushedAtMs: number
  #isFlushing = false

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
    const isOversized = this.#isOversized(space)
    this.#kept.measure(space)
    const lags = this.#kept.poll()
    const oldest = isOversized ? this.#oldest() : []
    this.#blocking = this.#isMostlyDead(space) ? this.#blockingOf(oldest) : []
    for (const peer of oldest.flatMap(id => this.#shared.peers.get(id) ?? []))
      if (this.#kept.isOver || !this.#kept.isChecked(peer)) this.#enqueue(peer, 'oldest')
    for (const peer of lags) this.#enqueue(peer, 'lag')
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

  /**
   * The oldest regions, up to the first that can be truncated. The log rewrites an entry only once by itself, so one that is never
   * applied would pin every later segment: that of a region without a quorum, of a stuck replica, or of one without a Peer.
   */
  #blockingOf(oldest: readonly RegionId[]): RegionId[] {
    const { log, peers } = this.#shared
    const canTruncate = (peer: Peer | undefined): boolean => {
      if (peer === undefined || peer.isStuck || peer.isDamaged) return false
      return peer.node.applied > (this.#logToCut(peer, 1)?.truncatedIndex ?? Infinity)
    }
    const isTooLong = (id: RegionId): boolean =>
      this.#kept.isOver ? log.entryBytes(id) > overBudgetBytesMax : this.#rewriteCost(id) > rewriteCostMax
    const end = oldest.findIndex(id => canTruncate(peers.get(id)) || isTooLong(id))
    return oldest.slice(0, end < 0 ? oldest.length : end).reverse()
  }

  /**
   * A region whose rewrite is postponed stays first for the next slice. One that cannot be rewritten pins the segments of the others
   * too, so all wait for the next run. @returns the cost of what it rewrote
   */
  #rewriteBlocking(): number {
    let cost = 0
    while (this.#blocking.length > 0 && cost < sliceRewrittenBytes) {
      const id = this.#blocking.at(-1)!
      const outcome = this.#rewriter.rewrite(id)
      if (outcome === 'unfinished' || outcome === 'postponed') break
      if (outcome !== 'noSpace') cost += this.#rewriteCost(id)
      if (outcome === 'moved') this.#blocking.pop()
      else this.#blocking = []
    }
    return cost
  }

  /** @param cost  what the slice has rewritten already */
  #rewriteKept(space: LogSpace, cost: number): void {
    let unfinished = 0
    for (const peer of this.#pinning) {
      if (cost >= sliceRewrittenBytes || unfinished === unfinishedRewritesMax) return
      const outcome = this.#kept.unpin(peer, space, this.#rewriter)
      if (outcome === 'unfinished') unfinished++
      else {
        this.#pinning.delete(peer)
        cost += outcome
      }
    }
  }

  #rewriteCost(id: RegionId): number {
    const { log } = this.#shared
    return rewriteCost({ logBytes: log.entryBytes(id), entries: entriesIn(log, id) })
  }

  #enqueue(peer: Peer, reason: Reason): void {
    if (!this.#queue.has(peer)) this.#queue.set(peer, reason)
  }

  #planSlice(): void {
    if (this.#isSliceDue) return
    this.#isSliceDue = true
    this.#shared.later(storeLimits.logGcSlicePauseMs, () => {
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
      const next = cuts.size === this.#limits.sliceChecks ? undefined : this.#next()
      if (next === undefined) break
      const [peer, reason] = next
      if (cuts.has(peer) || (reason === 'oldest' && !isOversized)) continue
      if (reason === 'oldest') this.#pinning.add(peer)
      if (reason === 'oldest' && this.#kept.isChecked(peer)) continue
      if (reason === 'grown' && !this.#isLong(peer)) {
        this.#shared.grown.delete(peer)
        continue
      }
      const cut = this.#cutFor(peer, reason, isOversized && reason !== 'grown')
      if (cut !== undefined) cuts.set(peer, cut)
    }
    this.#rewriter.beginSlice()
    this.#rewriteKept(space, this.#rewriteBlocking())
    this.#kept.measureRegions()
    this.#isSliceDue = true
    this.#cutAll([...cuts], () => {
      this.#isSliceDue = false
      if (this.#round !== undefined || this.#queue.size > 0) return this.#planSlice()
      if (this.#blocking.length + this.#pinning.size > 0) this.#planSlice()
      this.#needs.send()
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

  #isLong(peer: Peer): boolean {
    return !peer.isRemoved && entriesIn(this.#shared.log, peer.regionId) >= this.#leastEntries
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

  /**
   * Decides how far the members allow a region's log to be truncated.
   * @param isThorough  truncate even a single entry, and keep none for a future leadership
   * @returns undefined if there is nothing to truncate, or the leader must be asked first
   */
  #cutFor(peer: Peer, reason: Reason, isThorough: boolean): Cut | undefined {
    const { logGcCountLimit } = this.#shared.config
    const { applied } = peer.node
    const least = isThorough ? 1 : this.#leastEntries
    const known = this.#logToCut(peer, least)
    if (known === undefined) {
      this.#kept.forget(peer)
      return undefined
    }
    if (reason === 'grown' && !this.#isCheckDue(peer, known.lastIndex, least)) return undefined
    const spare = isThorough || peer.isLeader ? 0 : Math.min(storeLimits.followerKeepEntries, logGcCountLimit)
    const wanted = applied - spare
    // Whatever the members need, a follower keeps its spare entries, and no more than the limit on their count.
    const isDecided = wanted <= known.truncatedIndex || spare === logGcCountLimit
    if (isDecided) this.#kept.forget(peer)
    else if (reason !== 'response' && !this.#kept.isFarOver && this.#needs.ask(peer, wanted)) return undefined
    const unneeded = isDecided ? wanted : Math.min(wanted, this.#kept.review(peer, wanted))
    return Math.max(unneeded, applied - logGcCountLimit) > known.truncatedIndex ? { least, spare, unneeded } : undefined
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

  /** Truncates one region's log if possible. @param flushedIndex  the applied index that would survive a crash */
  #cut(peer: Peer, flushedIndex: LogIndex, batch: LogBatch, { least, spare, unneeded }: Cut): void {
    const { log, config } = this.#shared
    const known = this.#logToCut(peer, least)
    if (known === undefined) return
    // The engine may be ahead of Raft's applied index, which advances once per batch. Raft still needs the entries after that index.
    const persisted = Math.min(flushedIndex, peer.node.applied, known.lastIndex)
    const to = logIndex(Math.max(0, Math.min(persisted - spare, unneeded), persisted - config.logGcCountLimit))
    const term = to - known.truncatedIndex < least ? undefined : log.term(peer.regionId, to)
    if (term !== undefined) batch.compact(peer.regionId, to, term)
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

  /**
   * Flushes the engine periodically, so that no idle region pins the log. A log above its limit triggers an earlier flush, but only
   * if a good part of it was appended since the last one: what that flush did not free, another would not free either.
   * No flush frees kept entries, so a log that is large because of them is flushed for no more often than a healthy one.
   */
  #flush({ appendedBytes, liveBytes, pinnedBytes, isRewriting }: LogSpace): void {
    const { env, config } = this.#shared
    const now = env.clock.monotonicMs()
    if (!this.#canFlush) return
    const isLarge = Math.max(liveBytes, pinnedBytes) > this.#kept.budget.healthyBytes || isRewriting === true
    const limits = this.#kept.isKeeping && !this.#kept.isOver ? healthyFlushLimits : 1 / storeLimits.logGcFlushShare
    const isDue = isLarge && appendedBytes - this.#appendedAtFlush >= limits * this.#kept.budget.healthyBytes
    if (!isDue && now - this.#flushedAtMs < config.idleFlushMs) return
    this.#startFlush(appendedBytes)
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
      this.#isFlushing = false
      this.#flushes++
      this.#runsSinceFlush = 0
      this.#flushedAtMs = env.clock.monotonicMs()
    })
  }
}
