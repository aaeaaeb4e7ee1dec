import type { Region } from '../../common/cluster/region.js'
import type { RegionId } from '../../common/ids.js'
import type { LogSpace } from '../../engine/api.js'
import type { KeptLog } from '../../wire/raft-messages.js'
import { storeLimits } from '../config.js'
import type { DiskWatch } from '../health/disk-watch.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { estimateSizes } from '../context/region-size.js'
import type { LogNeeds } from './log-needs.js'
import type { LogRewriter } from './log-rewriter.js'

type Shared = Pick<StoreShared, 'config' | 'engine' | 'env' | 'guarded' | 'log'>

/** The memory of an entry in the log's index, with the allocator's overhead. */
export const indexBytesPerEntry = 32
/** The logs on a disk may take 1/n of the space that would be free without them. */
const freeSpaceShare = 10
/** The same for a log without kept entries, whose limit the disk lowers no further than to `bytesMin`. */
const healthy = { freeSpaceShare: 16, bytesMin: 128 << 20 } as const
/** On a nearly full volume, that limit and what is spared for live members shrink to these shares of the space, or to `bytesMin`. */
const scarce = { healthyShare: 1 / 4, patientShare: 1 / 2, bytesMin: 16 << 20 } as const
/** A member that responds is catching up, or installing a Raft snapshot. Its leader spares it up to this multiple of a budget. */
const sparedOver = 1.25
/** At this multiple of the disk budget, the oldest entries are truncated whoever needs them. */
const farOver = 1.5
/** The shares of the budgets that stay in use after regions were given up. What stays on disk must be rewritten, so that is little. */
const remaining = { bytes: 1 / 4, indexBytes: 3 / 4 } as const
/** A region's log is read and rewritten in one step, on the event loop. One with a higher `rewriteCost` is given up instead. */
export const rewriteCostMax = 16 << 20
/** A key rotation cannot move a log above `bytesMax` (kMovedRegionBytesMax in native/raft_log), and waits this long for its member. */
const rotation = { bytesMax: 32 << 20, waitMs: 30 * 60_000 } as const
/** A snapshot is much cheaper than a log of this multiple of the region's size. A shorter log than `bytesMin` is sent in seconds. */
const cheaperSnapshot = { multiple: 4, bytesMin: 32 << 20 } as const
/** A member is behind if it still lacks an entry after this long. Shorter lags are normal. */
const behindMs = 1_000
const regionsPerEstimate = 128

/** A region in which some member lacked an entry that log GC wanted to truncate. */
interface Lag {
  /** That entry, and when it was checked. */
  index: number
  atMs: number
  isBehind: boolean
  /** The region's size, and the number of entries in its log when that was measured. */
  snapshotBytes: number
  measuredEntries: number
  /** What the member lacked when the size was last measured. */
  lackedBytes: number
  /** The log's `appendedBytes` when the region's entries were last rewritten. */
  rewrittenAt: number
}

/**
 * The budget for the entries that a store keeps for absent or lagging members (docs/design/recovery.md).
 *
 * The log frees only its oldest segment, so one kept entry pins all that is written after it. The disk budget therefore counts the
 * pinned segments. When they exceed it, some regions are *given up*: their logs are truncated, and the member needs Raft snapshots of
 * them. The others are rewritten, which frees the segments.
 */
export class KeptEntries {
  readonly #shared: Shared
  readonly #needs: LogNeeds
  readonly #disk: Pick<DiskWatch, 'logVolume'>
  readonly #lags = new Map<Peer, Lag>()
  /** Nothing is kept for a member that lacks this index. */
  readonly #givenUp = new WeakMap<Peer, number>()
  readonly #unmeasured: { readonly lag: Lag; readonly region: Region; readonly lackedBytes: number }[] = []
  #givenUpCount = 0
  #logBytes = 0
  #entries = 0
  /** When a key rotation began to wait for the log; Infinity if none does. */
  #rotatingSinceMs = Infinity

  constructor(shared: Shared, needs: LogNeeds, disk: Pick<DiskWatch, 'logVolume'>) {
    this.#shared = shared
    this.#needs = needs
    this.#disk = disk
  }

  /** Whether some member was behind at the last `poll`. */
  get isKeeping(): boolean {
    return this.#entries > 0
  }
  /** The number of regions with a lag. */
  get count(): number {
    return this.#lags.size
  }

  /** The size limit of a log without kept entries: the configured one, or less on a small or nearly full volume. */
  get healthyBytesMax(): number {
    const ofDisk = Math.max(healthy.bytesMin, this.#spaceBytes / healthy.freeSpaceShare)
    return Math.floor(Math.min(this.#shared.config.logGcBytesLimit, ofDisk, this.#ceiling(scarce.healthyShare)))
  }

  /** The store's share of the space that would be free without the logs. */
  get #spaceBytes(): number {
    const { freeBytes, stores } = this.#disk.logVolume
    return freeBytes / stores + this.#logBytes
  }

  /** What no lower bound of a budget may exceed: a share of the space, and the operator's limit. */
  #ceiling(share: number): number {
    const stated = this.#shared.config.statedLogBytesMax / this.#disk.logVolume.stores
    return Math.min(stated, Math.max(scarce.bytesMin, share * this.#spaceBytes))
  }

  get #bytesMax(): number {
    const configured = this.#shared.config.keptLogBytesMax / this.#disk.logVolume.stores
    return Math.max(this.healthyBytesMax, Math.floor(Math.min(configured, this.#spaceBytes / freeSpaceShare)))
  }
  get isOver(): boolean {
    return this.#logBytes > this.#bytesMax
  }
  get isFarOver(): boolean {
    return this.#isOverBy(farOver)
  }

  #isOverBy(multiple: number): boolean {
    const patientBytes = Math.min(storeLimits.logGcPatience * this.healthyBytesMax, this.#ceiling(scarce.patientShare))
    return this.#logBytes > Math.max(multiple * this.#bytesMax, patientBytes)
  }

  /** The size of the log's files is no guide, because reused files do not shrink. */
  measure({ liveBytes, pinnedBytes, isRewriting }: LogSpace): void {
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#rotatingSinceMs = isRewriting === true ? Math.min(this.#rotatingSinceMs, nowMs) : Infinity
    this.#logBytes = Math.max(liveBytes, pinnedBytes)
  }

  /** Enforces the budgets. @returns the peers that log GC should visit: those that are given up, and those whose lag is due for a check */
  poll(): Peer[] {
    const { log, env } = this.#shared
    const isRotationLate = env.clock.monotonicMs() - this.#rotatingSinceMs > rotation.waitMs
    const due: Peer[] = []
    this.#entries = 0
    for (const [peer, lag] of this.#lags) {
      const { isBehind, lackedBytes, snapshotBytes } = lag
      const isCheaper =
        isBehind && lackedBytes > Math.max(cheaperSnapshot.bytesMin, cheaperSnapshot.multiple * snapshotBytes)
      // Writes could outrun one snapshot after another, so a member that responds continues with the log.
      if (isCheaper && !this.#needs.hasLiveReader(peer, lag.index)) this.#giveUp(peer)
      if (isRotationLate && isBehind && log.entryBytes(peer.regionId) > rotation.bytesMax) this.#giveUp(peer)
      if (peer.isRemoved) this.#lags.delete(peer)
      else if (!this.isChecked(peer)) due.push(peer)
      if (isBehind) this.#entries += this.#entriesOf(peer)
    }
    const isOver = this.isOver || this.#entries * indexBytesPerEntry > this.#shared.config.keptIndexBytesMax
    return isOver ? [...this.#giveUpCheapest(), ...due] : due
  }

  #entriesOf({ regionId }: Pick<Peer, 'regionId'>): number {
    const known = this.#shared.log.region(regionId)
    return known === undefined ? 0 : known.lastIndex - known.truncatedIndex
  }

  /** The work of rewriting a region's log, in bytes. */
  rewriteCost(regionId: RegionId): number {
    return this.#shared.log.entryBytes(regionId) + this.#entriesOf({ regionId }) * storeLimits.entryReadBytes
  }

  /** Whether the region has a lag that was checked so recently that another visit would find the same. */
  isChecked(peer: Peer): boolean {
    const lag = this.#lags.get(peer)
    if (lag === undefined || this.isFarOver) return false
    return this.#shared.env.clock.monotonicMs() - lag.atMs < (lag.isBehind ? storeLimits.logGcRecheckMs : behindMs)
  }

  forget(peer: Peer): void {
    this.#lags.delete(peer)
  }

  /** Records whether a member lacks entries up to `index`, which log GC wants to truncate. @returns how far it may truncate */
  review(peer: Peer, index: number): number {
    const unneeded = this.#needs.unneededIndex(peer)
    if (this.#isGivenUp(peer, unneeded)) return Infinity
    if (unneeded >= index) this.#lags.delete(peer)
    else if (this.isFarOver) {
      this.#giveUp(peer)
      return Infinity
    } else this.#onLag(peer, index, unneeded)
    return unneeded
  }

  #isGivenUp(peer: Peer, unneeded: number): boolean {
    if (unneeded >= (this.#givenUp.get(peer) ?? 0)) this.#givenUp.delete(peer)
    return this.#givenUp.has(peer)
  }

  #onLag(peer: Peer, index: number, unneeded: number): void {
    const atMs = this.#shared.env.clock.monotonicMs()
    const lag = this.#lags.get(peer)
    if (lag === undefined) {
      const unmeasured = { snapshotBytes: 0, measuredEntries: 0, lackedBytes: 0, rewrittenAt: -Infinity }
      this.#lags.set(peer, { index, atMs, isBehind: false, ...unmeasured })
      return
    }
    if (atMs - lag.atMs < behindMs) return
    lag.isBehind = unneeded < lag.index
    lag.index = index
    lag.atMs = atMs
    const entries = this.#entriesOf(peer)
    if (!lag.isBehind) {
      lag.lackedBytes = 0
      return
    }
    const lackedShare = Math.min(1, (index - unneeded) / Math.max(1, entries))
    const lackedBytes = lackedShare * this.#shared.log.entryBytes(peer.regionId)
    // The estimate counts overwritten rows until they are flushed and compacted, so that of a long log is repeated at each check.
    if (entries < 2 * lag.measuredEntries && Math.max(lackedBytes, lag.lackedBytes) <= cheaperSnapshot.bytesMin) return
    lag.measuredEntries = entries
    this.#unmeasured.push({ lag, region: peer.region!, lackedBytes })
  }

  /** Has the engine estimate the sizes that `review` found outdated. A region that cannot be read keeps its last size. */
  measureRegions(): void {
    while (this.#unmeasured.length > 0) {
      const some = this.#unmeasured.splice(0, regionsPerEstimate)
      const regions = some.map(({ region }) => region)
      estimateSizes(this.#shared, regions, sizes => {
        if (!sizes.ok) return
        for (const [at, { lag, lackedBytes }] of some.entries())
          Object.assign(lag, { snapshotBytes: sizes.value[at]!.countedBytes, lackedBytes })
      })
    }
  }

  /**
   * Gives up the regions whose snapshot is smallest beside what they use of the exceeded budget. Logs that cannot be rewritten come
   * first, because `unpin` gives them up in any case, and what they free may save the others.
   */
  #giveUpCheapest(): Peer[] {
    const { log, config, env } = this.#shared
    const { isOver } = this
    const useOf = (peer: Peer): number =>
      isOver ? log.entryBytes(peer.regionId) : this.#entriesOf(peer) * indexBytesPerEntry
    const isLost = (peer: Peer): boolean => isOver && this.rewriteCost(peer.regionId) > rewriteCostMax
    const regions = [...this.#lags]
      .filter(([, { isBehind }]) => isBehind)
      .map(([peer, { snapshotBytes }]) => ({ peer, snapshotBytes, isLost: isLost(peer), use: useOf(peer) }))
      .filter(({ use }) => use > 0)
      .sort(
        (left, right) =>
          Number(right.isLost) - Number(left.isLost) ||
          left.snapshotBytes / left.use - right.snapshotBytes / right.use ||
          right.use - left.use,
      )
    const limit = isOver ? this.#bytesMax : config.keptIndexBytesMax
    let used = regions.reduce((sum, { use }) => sum + use, 0)
    const chosen: Peer[] = []
    for (const { peer, use } of regions) {
      if (used <= limit * (isOver ? remaining.bytes : remaining.indexBytes)) break
      // No costlier region is given up in place of one that is spared.
      used -= use
      if (this.#isSpared(peer)) continue
      this.#giveUp(peer)
      chosen.push(peer)
    }
    if (chosen.length > 0)
      env.log('info', 'raft-log.given-up', { regions: chosen.length, budget: isOver ? 'disk' : 'memory', limit })
    return chosen
  }

  #isSpared(peer: Peer): boolean {
    const fitsMemory = this.#entries * indexBytesPerEntry <= sparedOver * this.#shared.config.keptIndexBytesMax
    return fitsMemory && !this.#isOverBy(sparedOver) && this.#needs.hasLiveReader(peer, this.#lags.get(peer)!.index)
  }

  #giveUp(peer: Peer): void {
    if (this.#lags.delete(peer)) this.#givenUpCount++
    this.#givenUp.set(peer, peer.node.applied)
  }

  /**
   * Takes a region's kept entries out of the oldest segments, if the log is over its budget and mostly dead. It rewrites them, or
   * gives the region up. No entry is rewritten again before half the budget has been appended.
   * @returns the `rewriteCost` of what it rewrote
   */
  unpin(peer: Peer, { liveBytes, appendedBytes }: LogSpace, rewriter: Pick<LogRewriter, 'rewrite'>): number {
    const lag = this.#lags.get(peer)
    const half = this.#bytesMax / 2
    if (lag?.isBehind !== true || !this.isOver || liveBytes > half || appendedBytes - lag.rewrittenAt < half) return 0
    const cost = this.rewriteCost(peer.regionId)
    if (cost > rewriteCostMax) {
      if (!this.#isSpared(peer)) this.#giveUp(peer)
      return 0
    }
    const outcome = rewriter.rewrite(peer.regionId)
    if (outcome === 'postponed' || outcome === 'noSpace') return 0
    lag.rewrittenAt = appendedBytes
    if (outcome === 'unreadable') this.#giveUp(peer)
    return cost
  }

  /** Whether to keep the staged files of the entry at `index` for a member. All staged files together must fit the disk budget. */
  keepsFiles(peer: Peer, index: number, stagedBytes: number): boolean {
    if (stagedBytes > this.#bytesMax || index < peer.node.firstIndex) return false
    this.#needs.ask(peer, index)
    const unneeded = this.#needs.unneededIndex(peer)
    return unneeded < index && !this.#isGivenUp(peer, unneeded)
  }

  get usage(): Omit<KeptLog, 'behind'> {
    return {
      bytes: this.isKeeping ? this.#logBytes : 0,
      bytesMax: this.#bytesMax,
      indexBytes: this.#entries * indexBytesPerEntry,
      indexBytesMax: this.#shared.config.keptIndexBytesMax,
    }
  }

  metrics(): Readonly<Record<string, number>> {
    const { bytes, bytesMax, indexBytes, indexBytesMax } = this.usage
    return {
      raft_log_kept_bytes: bytes,
      raft_log_kept_limit_bytes: bytesMax,
      raft_log_kept_index_bytes: indexBytes,
      'memory_budget_bytes{of="raft_log_kept_index_bytes"}': indexBytesMax,
      raft_log_given_up_total: this.#givenUpCount,
    }
  }
}
