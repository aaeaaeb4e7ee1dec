import type { Clock } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { EngineStats } from '../../engine/api.js'
import type { StoreConfig } from '../api.js'
import { storeLimits } from '../config.js'
import { WriteDebt, type DebtSample } from './write-debt.js'

export const backlogLimits = {
  /**
   * Throttling starts above this many level-0 files. RocksDB starts compacting by 12, and delays writes at 28 (native/engine/engine.cc).
   */
  level0FilesMin: 16,
  level0FilesMax: 28,
  /**
   * The default limit on the debt. RocksDB's estimate carries level 0 down through every level, so an ordinary compaction shows up to
   * 34 GiB on a large store. The debt takes about a tenth of its size on disk.
   */
  debt: { bytesMin: 32 * 2 ** 30, bytesMax: 128 * 2 ** 30, perTableByte: 4, perFreeByte: 12 },
  /** The debt of writes counts from this share of the limit at which writes are rejected. */
  pendingShareMin: 0.5,
  /**
   * Tables that overlap older ones count as garbage. It slows writes once the tables fill `usedShare` of the space that they could have,
   * and reaches the lowest rate after another `rampShare`. Compaction itself leaves a ninth of the rows' size, and level 0 and the
   * base level, so `perRowByteMin` and `bytesMin` are always allowed. Applying slows between two higher levels, which leaders seldom reach.
   */
  garbage: { usedShare: 0.6, rampShare: 0.1, perRowByteMin: 0.15, bytesMin: 512 << 20, applyFrom: 0.75, applyTo: 1.25 },
  /** The proposal rate limit falls geometrically from the maximum to the minimum as the compaction backlog approaches a write stall. */
  bytesPerSecondMax: 64 << 20,
  bytesPerSecondMin: 256 << 10,
  /** How much unused time the rate limiter saves up for a burst. */
  burstMs: 100,
  pauseMsMin: 2,
  /** The longest pause: below the time for which a transfer, split or merge waits for the writes of observers. */
  pauseMsMax: 500,
  /** A region may need its snapshot to regain a quorum, so a store that stays behind still takes one at this interval. */
  snapshotGapMs: 10_000,
  /** A snapshot of this size may add many files to level 0, so its ingest waits for compaction. A voter may be needed, and waits less. */
  ingestWait: { bytesMin: 4 << 20, voterMsMax: 10_000, learnerMsMax: 300_000 },
  /**
   * A store cannot reject the entries of the regions that it follows. So it applies more slowly from twice the debt at which it rejects
   * writes, but not below `debtBytesMin`. The rate reaches `bytesPerSecondMin` at `debtFactorMax` times that debt. All regions
   * share the pauses, so turns are small. An entry that would cost more than `pauseMsMax` exceeds the rate.
   */
  apply: {
    debtBytesMin: 64 * 2 ** 30,
    debtFactorMax: 4,
    bytesPerSecondMax: 16 << 20,
    turnBytes: 64 << 10,
    pauseMsMax: 2_000,
  },
} as const

/** Falls geometrically from `bytesPerSecondMax` at level 0 to the lowest rate at level 1. */
const rateAt = (level: number, bytesPerSecondMax: number): number =>
  bytesPerSecondMax * (backlogLimits.bytesPerSecondMin / bytesPerSecondMax) ** level

type Sample = DebtSample & Pick<EngineStats, 'level0Files' | 'overlappingTableBytes' | 'topTableBytes'>

interface Ports<Peer> {
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly config: Pick<StoreConfig, 'compactionBytesMax'>
  later(delayMs: number, run: () => void): void
  /** A pause has ended, and this peer has writes to propose. */
  resume(peer: Peer): void
}

/**
 * Slows a store's input while compaction is behind, so that RocksDB need not stall. Writes wait in their regions' queues instead of being
 * rejected, because TiKV's clients back off for seconds after a `ServerIsBusy`.
 */
export class CompactionBacklog<Peer> {
  readonly #ports: Ports<Peer>
  readonly #debt = new WriteDebt()
  /** The store's share of the free space on the tables' volume. */
  freeBytes = Infinity
  /** A compaction that reads a damaged file fails, so garbage may stay however long writes wait. */
  hasDamagedFiles = false
  #tableBytes = 0
  #level = 0
  #applyLevel = 0
  /** In milliseconds too. It saves up the time between two polls, each of which starts a turn. */
  readonly #applyTime = new TokenBucket(() => 1_000, storeLimits.pollMs)
  /** Its tokens are milliseconds, so that a proposal keeps the cost that it had at the level of its time. */
  readonly #time = new TokenBucket(() => 1_000, backlogLimits.burstMs)
  #isPausing = false
  readonly #waiting = new Set<Peer>()
  #snapshotAtMs = -Infinity
  /** Totals since the start, for /metrics. */
  pausedMs = 0
  snapshotsDelayed = 0

  constructor(ports: Ports<Peer>) {
    this.#ports = ports
  }

  /** The backlog level: from 0, while compaction keeps up, to 1, where RocksDB stalls or writes are rejected. */
  get level(): number {
    return this.#level
  }
  /** Whether compaction is behind, so that ingests and snapshots should wait. */
  get isBehind(): boolean {
    return this.#level > 0
  }

  /** The pending compaction bytes that writes have caused. */
  get debtBytes(): number {
    return this.#debt.bytes
  }
  /** The debt at which writes are rejected. */
  get debtBytesMax(): number {
    const { bytesMin, bytesMax, perTableByte, perFreeByte } = backlogLimits.debt
    const fitting = Math.min(bytesMax, perTableByte * this.#tableBytes, perFreeByte * this.freeBytes)
    return this.#ports.config.compactionBytesMax || Math.max(bytesMin, fitting)
  }
  /** Whether committed entries are applied at a limited rate. */
  get slowsApplying(): boolean {
    return this.#applyLevel > 0
  }
  /** Whether committed entries must wait for a later turn. */
  get delaysApplying(): boolean {
    return this.slowsApplying && this.#applyTime.waitMs(this.#ports.clock.monotonicMs()) > 0
  }

  update(stats: Sample): void {
    const { level0FilesMin, level0FilesMax, pendingShareMin, garbage, apply } = backlogLimits
    this.#tableBytes = stats.liveTableBytes ?? 0
    const { debtBytesMax } = this
    this.#debt.update(stats)
    const byFiles = ((stats.level0Files ?? 0) - level0FilesMin) / (level0FilesMax - level0FilesMin)
    const byBytes = (this.debtBytes / debtBytesMax - pendingShareMin) / (1 - pendingShareMin)
    const byGarbage = this.#garbageLevel(stats)
    this.#level = Math.min(1, Math.max(0, byFiles, byBytes, byGarbage))
    const factor = this.debtBytes / Math.max(apply.debtBytesMin, 2 * debtBytesMax)
    const applyByGarbage = (byGarbage - garbage.applyFrom) / (garbage.applyTo - garbage.applyFrom)
    this.#applyLevel = Math.min(1, Math.max(0, (factor - 1) / (apply.debtFactorMax - 1), applyByGarbage))
  }

  /** The debt cannot bound garbage: RocksDB's estimate for each byte falls as a level outgrows its target. */
  #garbageLevel({ overlappingTableBytes = 0, topTableBytes = 0 }: Sample): number {
    const { usedShare, rampShare, perRowByteMin, bytesMin } = backlogLimits.garbage
    if (this.freeBytes === Infinity || this.hasDamagedFiles) return 0
    // The next compaction of level 0 writes its output before it deletes its input.
    const garbageBytes = overlappingTableBytes + Math.min(overlappingTableBytes, topTableBytes)
    const rowBytes = this.#tableBytes - overlappingTableBytes
    const spaceBytes = this.#tableBytes + this.freeBytes
    const allowedBytes = Math.max(bytesMin, perRowByteMin * rowBytes, usedShare * spaceBytes - rowBytes)
    // Waiting helps only as far as compaction has work left, and writes do not wait for the work that a deletion has caused.
    return Math.min(garbageBytes - allowedBytes, this.debtBytes) / Math.max(bytesMin, rampShare * spaceBytes)
  }

  onApplied(bytes: number): void {
    if (this.#applyLevel === 0) return
    const { bytesPerSecondMax, pauseMsMax } = backlogLimits.apply
    const ms = (1_000 * bytes) / rateAt(this.#applyLevel, bytesPerSecondMax)
    this.#applyTime.take(ms, this.#ports.clock.monotonicMs(), pauseMsMax)
  }

  /** Call it before proposing. @returns true if the peer must wait for `resume` */
  delays(peer: Peer): boolean {
    if (this.#isPausing) this.#waiting.add(peer)
    return this.#isPausing
  }

  isWaiting(peer: Peer): boolean {
    return this.#isPausing && this.#waiting.has(peer)
  }

  onProposed(bytes: number): void {
    if (this.#level === 0) return
    const { bytesPerSecondMax, pauseMsMax } = backlogLimits
    const bytesPerSecond = rateAt(this.#level, bytesPerSecondMax)
    this.#time.take((1_000 * bytes) / bytesPerSecond, this.#ports.clock.monotonicMs(), pauseMsMax)
  }

  /** Pauses proposals if they exceed the rate limit. Pauses begin only between turns, so every waiting region proposes after each one. */
  onTurnEnd(): void {
    if (this.#level === 0 || this.#isPausing) return
    const pauseMs = Math.floor(this.#time.waitMs(this.#ports.clock.monotonicMs()))
    if (pauseMs < backlogLimits.pauseMsMin) return
    this.#isPausing = true
    this.pausedMs += pauseMs
    this.#ports.later(pauseMs, () => {
      this.#isPausing = false
      for (const peer of this.#waiting) this.#ports.resume(peer)
      this.#waiting.clear()
    })
  }

  /** The error that rejects a Raft snapshot while compaction is behind. Call it last, for a snapshot that passed all other checks. */
  snapshotRefusal(): ServerError | undefined {
    const nowMs = this.#ports.clock.monotonicMs()
    if (this.isBehind && nowMs - this.#snapshotAtMs < backlogLimits.snapshotGapMs) {
      this.snapshotsDelayed++
      return { kind: 'ServerIsBusy', reason: 'compaction is behind', backoffMs: 1_000 }
    }
    this.#snapshotAtMs = nowMs
    return undefined
  }
}
