import type { Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { RegionId } from '../../common/ids.js'
import type { LogSpace, RaftLog } from '../../engine/api.js'
import type { KeptLog } from '../../wire/raft-messages.js'
import { storeLimits } from '../config.js'
import type { DiskMonitor } from '../health/disk-monitor.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { estimateSizes } from '../context/region-size.js'
import type { LogNeeds } from './log-needs.js'
import {
  budgetOf,
  cheaperSnapshot,
  indexBytesPerEntry,
  regionsToGiveUp,
  type Budget,
  type KeptRegion,
} from './retention.js'

type Shared = Pick<StoreShared, 'config' | 'engine' | 'env' | 'guarded' | 'log'>

/** A member is behind if it still lacks an entry after this long. Shorter lags are normal. */
const behindMs = 1_000

type Range = Pick<Region, 'startKey' | 'endKey'>

export function entriesIn(log: RaftLog, regionId: RegionId): number {
  const known = log.region(regionId)
  return known === undefined ? 0 : known.lastIndex - known.truncatedIndex
}

/** A region in which some member lacked an entry that log GC wanted to truncate. */
class Lag implements KeptRegion {
  isBehind = false
  snapshotBytes = 0
  lackedBytes = 0
  /** The number of entries in the log when the region's size was measured. */
  measuredEntries = 0

  /** @param index  that entry, which was checked at `atMs` */
  constructor(
    readonly peer: Peer,
    public index: number,
    public atMs: number,
    readonly log: RaftLog,
    readonly needs: LogNeeds,
  ) {}

  get logBytes(): number {
    return this.log.entryBytes(this.peer.regionId)
  }
  get entries(): number {
    return entriesIn(this.log, this.peer.regionId)
  }
  get isCatchingUp(): boolean {
    const { needs, peer, index } = this
    return needs.unneededIndex(peer) >= index || needs.hasLiveReader(peer, index)
  }
}

/** Tracks the regions whose entries are kept for absent or lagging members, and applies the decisions of retention.ts to them. */
export class KeptEntries {
  readonly #shared: Shared
  readonly #needs: LogNeeds
  readonly #disk: Pick<DiskMonitor, 'logVolume'>
  readonly #lags = new Map<Peer, Lag>()
  /** Nothing is kept for a member that lacks this index. */
  readonly #givenUp = new WeakMap<Peer, number>()
  /** A region's last split, and its start key before all the splits that its log had then. */
  readonly #splits = new WeakMap<Peer, { readonly index: number; readonly startKey: Uint8Array }>()
  readonly #unmeasured: { readonly lag: Lag; readonly range: Range; readonly lackedBytes: number }[] = []
  #givenUpCount = 0
  #logBytes = 0
  #entries = 0
  /** When a key rotation began to wait for the log; Infinity if none does. */
  #rotatingSinceMs = Infinity

  constructor(shared: Shared, needs: LogNeeds, disk: Pick<DiskMonitor, 'logVolume'>) {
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

  get budget(): Budget {
    return budgetOf(this.#shared.config, this.#disk.logVolume, this.#logBytes)
  }
  get isOver(): boolean {
    return this.#logBytes > this.budget.keptBytes
  }
  get isFarOver(): boolean {
    return this.#logBytes > this.budget.hardBytes
  }

  /** The size of the log's files is no guide, because reused files do not shrink. */
  measure({ liveBytes, pinnedBytes, isRewriting }: LogSpace): void {
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#rotatingSinceMs = isRewriting === true ? Math.min(this.#rotatingSinceMs, nowMs) : Infinity
    this.#logBytes = Math.max(liveBytes, pinnedBytes)
  }

  /** Enforces the budgets. @returns the peers that log GC should visit: those that are given up, and those whose lag is due for a check */
  poll(): Peer[] {
    const { env } = this.#shared
    for (const peer of this.#lags.keys()) if (peer.isRemoved) this.#lags.delete(peer)
    const behind = [...this.#lags.values()].filter(({ isBehind }) => isBehind)
    this.#entries = behind.reduce((sum, { entries }) => sum + entries, 0)
    const log = { bytes: this.#logBytes, rotationMs: env.clock.monotonicMs() - this.#rotatingSinceMs }
    const givenUp = regionsToGiveUp(this.budget, log, behind)
    for (const [reason, { length }] of Map.groupBy(givenUp.values(), reason => reason))
      env.log('info', 'raft-log.given-up', { regions: length, reason })
    const peers = [...givenUp.keys()].map(({ peer }) => peer)
    for (const peer of peers) this.giveUp(peer)
    return [...peers, ...this.#lags.keys().filter(peer => !this.isChecked(peer))]
  }

  /** Whether the region has a lag that was checked so recently that another visit would find the same. */
  isChecked(peer: Peer): boolean {
    const lag = this.#lags.get(peer)
    if (lag === undefined || this.isFarOver) return false
    return this.#shared.env.clock.monotonicMs() - lag.atMs < (lag.isBehind ? storeLimits.logGcRecheckMs : behindMs)
  }

  isBehind(peer: Peer): boolean {
    return this.#lags.get(peer)?.isBehind === true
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
      this.giveUp(peer)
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
    if (lag === undefined) this.#lags.set(peer, new Lag(peer, index, atMs, this.#shared.log, this.#needs))
    if (lag === undefined || atMs - lag.atMs < behindMs) return
    lag.isBehind = unneeded < lag.index
    lag.index = index
    lag.atMs = atMs
    if (!lag.isBehind) {
      lag.lackedBytes = 0
      return
    }
    const { entries } = lag
    const lackedBytes = lag.logBytes * Math.min(1, (index - unneeded) / Math.max(1, entries))
    // The estimate counts overwritten rows until they are flushed and compacted, so that of a long log is repeated at each check.
    if (entries < 2 * lag.measuredEntries && Math.max(lackedBytes, lag.lackedBytes) <= cheaperSnapshot.bytesMin) return
    lag.measuredEntries = entries
    this.#unmeasured.push({ lag, range: this.#rangeAt(peer, unneeded, peer.region!), lackedBytes })
  }

  /** @param regions  in key order. The peer keeps the last. */
  onSplit(peer: Peer, regions: readonly Region[]): void {
    const { startKey } = this.#rangeAt(peer, 0, regions[0]!)
    this.#splits.set(peer, { index: peer.state!.appliedIndex, startKey })
  }

  /** What snapshots must cover for a member at `index`. If it loses the entry of a split, it needs one of each part. */
  #rangeAt(peer: Peer, index: number, { startKey, endKey }: Range): Range {
    const split = this.#splits.get(peer)
    const isMissed = split !== undefined && split.index >= Math.max(index + 1, peer.node.firstIndex)
    return { startKey: isMissed && compareBytes(split.startKey, startKey) < 0 ? split.startKey : startKey, endKey }
  }

  /** Has the engine estimate the sizes that `review` found outdated. A region that cannot be read keeps its last size. */
  measureRegions(): void {
    const some = this.#unmeasured.splice(0)
    if (some.length === 0) return
    const ranges = some.map(({ range }) => range)
    estimateSizes(this.#shared, ranges, sizes => {
      if (!sizes.ok) return
      for (const [at, { lag, lackedBytes }] of some.entries())
        Object.assign(lag, { snapshotBytes: sizes.value[at]!.countedBytes, lackedBytes })
    })
  }

  giveUp(peer: Peer): void {
    if (this.#lags.delete(peer)) this.#givenUpCount++
    this.#givenUp.set(peer, peer.node.applied)
  }

  /** Whether to keep the staged files of the entry at `index` for a member. All staged files together must fit the disk budget. */
  keepsFiles(peer: Peer, index: number, stagedBytes: number): boolean {
    if (stagedBytes > this.budget.keptBytes || index < peer.node.firstIndex) return false
    this.#needs.ask(peer, index)
    const unneeded = this.#needs.unneededIndex(peer)
    return unneeded < index && !this.#isGivenUp(peer, unneeded)
  }

  get usage(): Omit<KeptLog, 'behind'> {
    return {
      bytes: this.isKeeping ? this.#logBytes : 0,
      bytesMax: this.budget.keptBytes,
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
