import type { StoreStats } from '../wire/messages.js'
import type { StoreConfig } from './api.js'
import { storeLimits } from './config.js'
import type { ExpirySweeper } from './gc/expiry-sweeper.js'
import { FileBorders } from './gc/file-borders.js'
import type { KeptEntries } from './gc/kept-entries.js'
import { LogGc } from './gc/log-gc.js'
import type { LogNeeds } from './gc/log-needs.js'
import type { VersionCollector } from './gc/version-collector.js'
import type { ApplyWatch } from './health/apply-watch.js'
import type { DiskWatch } from './health/disk-watch.js'
import { HealthMonitor } from './health/health-monitor.js'
import { sampleLatency } from './heartbeat/load-report.js'
import type { HandOver } from './peer/hand-over.js'
import { PeerTicks } from './peer/peer-ticks.js'
import type { TickPorts } from './peer/peer-ticks.js'
import type { Lateness } from './peer/timetable.js'
import type { StoreShared } from './shared.js'
import type { LoadSplits } from './split/load-splits.js'
import type { SplitChecker } from './split/split-checker.js'
import type { WritePressure } from './write/write-pressure.js'

/** The components of a store that have periodic work. */
export interface TimerPorts extends TickPorts {
  readonly shared: StoreShared
  readonly handOver: HandOver
  readonly pressure: WritePressure
  readonly disk: DiskWatch
  readonly needs: LogNeeds
  readonly kept: KeptEntries
  readonly applyWatch: ApplyWatch
  readonly splitChecker: SplitChecker
  readonly loads: LoadSplits
  readonly sweeper: ExpirySweeper | undefined
  readonly versions: VersionCollector | undefined
}

/** A component that only needs a call every `pollMs`. */
interface Polled {
  poll(nowMs: number): void
}

/** Runs a store's periodic work: Raft ticks, health checks, heartbeats to PD, and the background jobs. */
export class StoreTimers {
  readonly #ports: TimerPorts
  readonly #polled: readonly Polled[]
  readonly #stats: () => StoreStats
  readonly #ticks: PeerTicks
  readonly #logGc: LogGc
  readonly #health: HealthMonitor

  /** @param polled  they are called in this order */
  constructor(ports: TimerPorts, polled: readonly Polled[], stats: () => StoreStats) {
    this.#ports = ports
    this.#polled = polled
    this.#stats = stats
    this.#ticks = new PeerTicks(ports)
    this.#logGc = new LogGc(ports.shared, ports.needs, ports.kept)
    this.#health = new HealthMonitor(ports)
  }

  /** Starts the timers, and sends the first store heartbeat. They run until the store stops. */
  start(): void {
    const { shared, sweeper, versions, splitChecker, loads, heartbeats } = this.#ports
    const borders = new FileBorders(shared.engine, shared.table)
    borders.run()
    shared.backlog.update(shared.engine.stats())
    shared.voteGuard.start(run => {
      shared.guarded(run)
    })
    shared.tickWhileNeeded((lateness, delayMs) => this.#tick(lateness, delayMs))
    this.#every('logGcTickMs', () => {
      this.#logGc.run()
    })
    this.#every('ttlCheckMs', () => {
      sweeper?.run()
    })
    this.#every('gcCheckMs', () => {
      versions?.run()
    })
    this.#every(storeLimits.pollMs, () => {
      this.#poll()
    })
    this.#every('splitCheckMs', () => {
      splitChecker.run()
    })
    this.#every(1_000, () => {
      loads.run()
    })
    this.#every('regionHeartbeatMs', () => {
      borders.run()
      shared.reclaimer.run()
      shared.clearedRanges.run()
      heartbeats.report()
    })
    const heartbeatMs = (): number => Math.min(shared.config.storeHeartbeatMs, storeLimits.storeHeartbeatMsMax)
    this.#every(heartbeatMs, () => {
      this.#sendStoreHeartbeat()
    })
    shared.guarded(() => {
      this.#sendStoreHeartbeat()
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
    const { shared } = this.#ports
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

  #sendStoreHeartbeat(): void {
    this.#ports.shared.deps.pd.storeHeartbeat(this.#stats())
  }

  /** @returns whether another tick is needed even if no replica is due */
  #tick(lateness: Lateness, delayMs: number): boolean {
    const { shared, turn, pressure, disk } = this.#ports
    this.#health.loop.onTick(delayMs)
    if (shared.ledger.count > 0 || pressure.refusal !== undefined || turn.pump.pendingBytes > 0) {
      const stats = shared.engine.stats()
      shared.backlog.update(stats)
      pressure.update(turn.pump.pendingBytes, shared.backlog, stats)
      this.#logGc.limitMemtables(stats.memtableBytes, disk.spareBytes)
    }
    this.#ticks.next(lateness)
    return this.#ports.leases.tick() || pressure.refusal !== undefined
  }

  #poll(): void {
    const { shared, turn, applyWatch, quarantine, disk } = this.#ports
    const { env, engine } = shared
    const now = env.clock.monotonicMs()
    const stats = engine.stats()
    engine.limitDebt?.(shared.config.compactionBytesMax || Infinity)
    shared.backlog.freeBytes = disk.reported.availableBytes
    shared.backlog.update(stats)
    this.#logGc.limitMemtables(stats.memtableBytes, disk.spareBytes)
    shared.foreground.sample(now)
    const hasLoadChanged = sampleLatency(shared)
    const hasHealthChanged = this.#health.run(stats)
    const hasLinkChanged = shared.neighbours.poll()
    const hasStallChanged = applyWatch.poll(now)
    if (hasLoadChanged || hasHealthChanged || hasLinkChanged || hasStallChanged) this.#sendStoreHeartbeat()
    shared.pins.poll(now)
    quarantine.poll()
    for (const part of this.#polled) part.poll(now)
    turn.schedule()
  }
}
