import { HungDiskError } from '../../common/errors.js'
import type { EngineStats } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import { diskMsOf } from '../heartbeat/load-report.js'
import type { HandOver } from '../peer/hand-over.js'
import type { StoreShared } from '../shared.js'
import type { Turn } from '../turn.js'
import { DiskState } from './disk-states.js'
import type { DiskWatch } from './disk-watch.js'
import { LeaderEviction } from './leader-eviction.js'
import { PdContact } from './pd-contact.js'

type Shared = Pick<
  StoreShared,
  | 'activeLeaders'
  | 'applyLatency'
  | 'busy'
  | 'config'
  | 'counters'
  | 'deps'
  | 'disks'
  | 'env'
  | 'later'
  | 'neighbours'
  | 'peers'
  | 'supports'
  | 'syncLatency'
  | 'timetable'
>

/** A log sync that takes this long means a hung disk. The store exits after `exitMs`. */
const hungMs = 3_000
const exitMs = 45_000
/** Latencies at which a disk is slow whatever the other stores have. PD detects smaller differences by comparing stores. */
const slowSyncMs = 500
const slowApplyMs = 3_000
/** The engine's disk is slow if flushes leave the memtables above their limit for this long. */
const slowFlushMs = 10_000
/** A disk counts as slow for this long after the last sign of it, because a store without leaders may have little to measure. */
const slowHoldMs = 30_000
/** Leaders leave a slow disk only after this long, so that other stores that became slow at the same time can report it. */
const evictAfterMs = 2_000
/** Until a sync has hung for this long, the disk may be no worse than another store's slow one. */
const longHungMs = 10_000

interface DiskMonitorPorts {
  readonly shared: Shared
  readonly turn: Turn
  readonly handOver: HandOver
  readonly disk: DiskWatch
}

/**
 * Determines the state of the store's own disk, logs its changes, and evicts the store's leaders while it is degraded. Raft
 * heartbeats need no disk, so such leaders would otherwise keep their regions forever. Durations are counted in polls, not by
 * the clock, so that a paused process is not mistaken for a hung disk.
 */
export class DiskMonitor {
  readonly #ports: DiskMonitorPorts
  readonly #eviction: LeaderEviction
  readonly #pd = new PdContact()
  /** The number of completed syncs at the last poll, if one was in progress then. */
  #syncsWhileWaiting: number | undefined
  #unflushedMs = 0
  #slowMsLeft = 0
  /** How long the disk has been slow, in whole polls. */
  #slowForMs = 0
  #wasFull = false
  #wasRemote = false

  constructor(ports: DiskMonitorPorts) {
    this.#ports = ports
    this.#eviction = new LeaderEviction(ports.shared, ports.handOver)
  }

  /**
   * @returns whether PD should get a heartbeat now, because some store is short of space
   * @throws HungDiskError when the store must exit
   */
  run(stats: EngineStats): boolean {
    const { shared, disk, handOver } = this.#ports
    const hasChanged = disk.update(shared.deps.diskSpace?.(), stats.isOutOfSpace)
    this.#logSpace()
    const isHung = this.#checkHung()
    // A sync that is overdue counts only while it lasts. It warns leaders whose own syncs are about to count as hung.
    const isSlow = this.#checkSlow(stats, isHung) || shared.counters.diskHungMs > 0
    const isRemote = this.#checkRemote()
    this.#pd.poll(shared.deps.pd.isUnreachable === true, shared.config.storeHeartbeatMs)
    this.#slowForMs = isSlow ? this.#slowForMs + storeLimits.pollMs : 0
    if (isHung) shared.disks.own = DiskState.Hung
    else if (disk.isCritical) shared.disks.own = DiskState.Exhausted
    else if (disk.isFull) shared.disks.own = DiskState.Full
    else if (isSlow || isRemote) shared.disks.own = DiskState.Slow
    else shared.disks.own = this.#pd.isDegraded ? DiskState.WithoutPd : DiskState.Healthy
    shared.disks.expire(Math.max(3, (2 * handOver.silentMsMax) / storeLimits.pollMs))
    this.#eviction.poll(this.#evictionState)
    if (shared.disks.own >= DiskState.Slow) this.#failOrphanedWrites()
    return hasChanged || disk.isUrgent
  }

  /**
   * The state that another store's disk must beat to get this store's leaders. Stores notice the beginning and the end of a
   * common slowdown at different times, and an election on slow disks may not complete, so those differences do not count.
   */
  get #evictionState(): DiskState {
    const { shared, disk } = this.#ports
    if (shared.counters.diskHungMs >= longHungMs) return DiskState.Hung
    if (disk.isCritical) return DiskState.Exhausted
    if (disk.isFull) return DiskState.Full
    if (this.#wasRemote || (this.#slowForMs > evictAfterMs && this.#slowMsLeft > slowHoldMs / 2)) return DiskState.Slow
    // A 0.4.0 store always reports a healthy state, and would get all leaders in an outage of PD. It lacks this feature.
    return this.#pd.evictsLeaders && shared.supports('nodeState') ? DiskState.WithoutPd : DiskState.Healthy
  }

  /** A former leader may never apply its last proposals. Their clients learn that now, and not only after a timeout. */
  #failOrphanedWrites(): void {
    const { shared, turn } = this.#ports
    const beforeMs = shared.env.clock.monotonicMs() - storeLimits.pollMs
    const reason = "the store's disk is degraded, and it no longer leads"
    for (const { isLeader, pending } of shared.peers.values()) {
      if (isLeader) continue
      pending.giveUpInvisible(reason, turn.callbacks, beforeMs)
      pending.timeOut(reason, turn.callbacks, beforeMs)
    }
  }

  /** Slow links cost a leader's clients as much as a slow disk, so they get the same rating. */
  #checkRemote(): boolean {
    const { env, neighbours } = this.#ports.shared
    const { isRemote } = neighbours
    const advice = 'the store transfers its leaders to stores that are nearer to their quorums; check its network'
    if (isRemote && !this.#wasRemote)
      env.log('warn', 'store.links-slow', { rttMs: Math.round(neighbours.farthestMs), advice })
    this.#wasRemote = isRemote
    return isRemote
  }

  #logSpace(): void {
    const { shared, disk } = this.#ports
    if (disk.isFull === this.#wasFull) return
    this.#wasFull = disk.isFull
    const advice = 'the store transfers its leaders and rejects writes; free some space, or add stores'
    if (disk.isFull) shared.env.log('warn', 'store.disk-full', { reason: disk.shortage, advice })
    else shared.env.log('info', 'store.disk-has-space', { availableBytes: disk.space.availableBytes })
  }

  #checkHung(): boolean {
    const { counters, env } = this.#ports.shared
    const ms = this.#syncsWhileWaiting === counters.syncs ? counters.diskHungMs + storeLimits.pollMs : 0
    counters.diskHungMs = ms
    this.#syncsWhileWaiting = this.#ports.turn.isSyncing ? counters.syncs : undefined
    if (ms < hungMs) return false
    if (ms >= exitMs) throw new HungDiskError('io', `a sync of the raft log has not returned for ${ms / 1_000} s`)
    if (ms % hungMs === 0)
      env.log('warn', 'store.disk-hangs', { seconds: ms / 1_000, endsAfterSeconds: exitMs / 1_000 })
    return true
  }

  #checkSlow({ memtableBytes }: EngineStats, isHung: boolean): boolean {
    const { config, env, busy, syncLatency, applyLatency } = this.#ports.shared
    this.#unflushedMs = memtableBytes >= config.memtableBytesMax ? this.#unflushedMs + storeLimits.pollMs : 0
    const syncMs = Math.round(diskMsOf(syncLatency, busy))
    const applyMs = Math.round(diskMsOf(applyLatency, busy))
    const unflushedMs = this.#unflushedMs
    if (isHung || syncMs >= slowSyncMs || applyMs >= slowApplyMs || unflushedMs >= slowFlushMs) {
      const advice = 'the store transfers its leaders to stores with faster disks; check the disk'
      if (this.#slowMsLeft === 0) env.log('warn', 'store.disk-slow', { syncMs, applyMs, unflushedMs, advice })
      this.#slowMsLeft = slowHoldMs
    } else if (this.#slowMsLeft > 0) {
      this.#slowMsLeft -= storeLimits.pollMs
      if (this.#slowMsLeft === 0) env.log('info', 'store.disk-recovered', {})
    }
    return this.#slowMsLeft > 0
  }
}
