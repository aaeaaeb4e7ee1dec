import type { StoreStats } from '../../wire/messages.js'
import type { StoreConfig } from '../api.js'
import { storeLimits } from '../config.js'
import { FileBorders } from '../gc/file-borders.js'
import { LogGc } from '../raft-log/log-gc.js'
import { LogRewriter } from '../raft-log/log-rewriter.js'
import { HealthMonitor } from '../health/health-monitor.js'
import { sampleLatency } from '../health/load-report.js'
import type { StoreParts } from './parts.js'
import { PeerTicks } from './peer-ticks.js'
import type { Lateness } from '../context/timetable.js'

/** A timer that is late by 0.4 ticks counts as one tick late. */
const lagRounding = 0.6

/** Runs a store's periodic work: Raft ticks, health checks, heartbeats to PD, and the background jobs. */
export class StoreTimers {
  readonly #parts: StoreParts
  readonly #stats: () => StoreStats
  readonly #ticks: PeerTicks
  readonly #logGc: LogGc
  readonly #health: HealthMonitor
  /** Ticks pause while no replica has a timer running. False before `start`, so that nothing resumes them early. */
  #areTicksPaused = false

  constructor(parts: StoreParts, stats: () => StoreStats) {
    this.#stats = stats
    this.#parts = parts
    this.#ticks = new PeerTicks(parts)
    this.#logGc = new LogGc(parts.shared, parts.needs, parts.kept, new LogRewriter(parts.shared, parts.disk))
    this.#health = new HealthMonitor(parts)
  }

  /** Starts the timers, and sends the first store heartbeat. They run until the store stops. */
  start(): void {
    const { shared, sweeper, versions, splitChecker, loads, heartbeats, reclaimer, clearedRanges } = this.#parts
    const borders = new FileBorders(shared.engine, shared.table)
    borders.run()
    shared.backlog.update(shared.engine.stats())
    shared.voteGuard.start(shared.guarded)
    this.#scheduleTick(shared.env.clock.monotonicMs())
    this.#every('logGcTickMs', () => {
      this.#logGc.run()
    })
    this.#every('ttlCheckMs', () => {
      sweeper?.run()
    })
    this.#every('gcCheckMs', () => {
      versions?.run()
    })
    this.#every(storeLimits.pollMs, this.#poll)
    this.#every('splitCheckMs', () => {
      splitChecker.run()
    })
    this.#every(1_000, () => {
      loads.run()
    })
    this.#every('regionHeartbeatMs', () => {
      borders.run()
      reclaimer.run()
      clearedRanges.run()
      heartbeats.report()
    })
    const heartbeatMs = (): number => Math.min(shared.config.storeHeartbeatMs, storeLimits.storeHeartbeatMsMax)
    this.#every(heartbeatMs, this.#sendStoreHeartbeat)
    shared.guarded(this.#sendStoreHeartbeat)
  }

  resumeTicks(): void {
    if (!this.#areTicksPaused) return
    this.#areTicksPaused = false
    this.#scheduleTick(this.#parts.shared.env.clock.monotonicMs())
  }

  /** @param countedMs  the time up to which ticks have been counted or reported as missed */
  #scheduleTick(countedMs: number): void {
    const { shared } = this.#parts
    const { clock } = shared.env
    const { tickMs } = shared.timing
    const dueMs = clock.monotonicMs() + tickMs
    shared.later(tickMs, () => {
      const nowMs = clock.monotonicMs()
      const missed = Math.max(0, Math.floor((nowMs - countedMs) / tickMs) - 1)
      const lag = Math.floor((nowMs - dueMs) / tickMs + lagRounding)
      const isNeeded = this.#tick({ missed, lag }, Math.max(0, nowMs - dueMs)) || !shared.timetable.isEmpty
      if (isNeeded) this.#scheduleTick(countedMs + (1 + missed) * tickMs)
      else this.#areTicksPaused = true
    })
  }

  /** @param interval  in ms; or a function or the name of a setting, if it may change while the store runs */
  #every(
    interval:
      | number
      | (() => number)
      | Exclude<keyof StoreConfig, 'stableMs' | 'checksInvariants' | 'storeLeases' | 'readsByLease'>,
    run: () => void,
  ): void {
    const { shared } = this.#parts
    const given = typeof interval === 'string' ? shared.config[interval] : interval
    shared.later(
      typeof given === 'number' ? given : given(),
      () => {
        run()
        this.#every(interval, run)
      },
      true,
    )
  }

  readonly #sendStoreHeartbeat = (): void => {
    this.#parts.shared.deps.pd.storeHeartbeat(this.#stats())
  }

  /** @returns whether another tick is needed even if no replica is due */
  #tick(lateness: Lateness, delayMs: number): boolean {
    const { shared, turn, pressure, disk } = this.#parts
    this.#health.loop.onTick(delayMs)
    if (shared.ledger.count > 0 || pressure.refusal !== undefined || turn.pump.pendingBytes > 0) {
      const stats = shared.engine.stats()
      shared.backlog.update(stats)
      pressure.update(turn.pump.pendingBytes, shared.backlog, stats)
      this.#logGc.limitMemtables(stats.memtableBytes, disk.spareBytes)
    }
    this.#ticks.next(lateness)
    return this.#parts.leases.tick() || pressure.refusal !== undefined
  }

  readonly #poll = (): void => {
    const { shared, turn, applyMonitor, quarantine, disk, snapshots, ingests, checks, lifecycle, catchUp } = this.#parts
    const { env, engine } = shared
    const now = env.clock.monotonicMs()
    const stats = engine.stats()
    engine.limitDebt?.(shared.config.compactionBytesMax || Infinity)
    shared.backlog.freeBytes = disk.dataShareBytes
    shared.backlog.hasDamagedFiles = quarantine.hasFiles
    shared.backlog.update(stats)
    this.#logGc.limitMemtables(stats.memtableBytes, disk.spareBytes)
    shared.foreground.sample(now)
    const hasLoadChanged = sampleLatency(shared)
    const hasHealthChanged = this.#health.run(stats)
    const hasLinkChanged = shared.neighbours.poll()
    const hasStallChanged = applyMonitor.poll(now)
    if (hasLoadChanged || hasHealthChanged || hasLinkChanged || hasStallChanged) this.#sendStoreHeartbeat()
    shared.pins.poll(now)
    quarantine.poll()
    for (const part of [snapshots.sender, snapshots.receiver, ingests, checks, lifecycle, catchUp]) part.poll(now)
    turn.schedule()
  }
}
