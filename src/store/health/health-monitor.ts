import { HungDiskError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import type { Sign } from '../../meta/condition-tracker.js'
import { adviceFor, conditionTable, DiskState } from '../../meta/conditions.js'
import type { EngineStats } from '../../engine/api.js'
import { storeLimits } from '../config.js'
import { diskMsOf } from './load-report.js'
import type { HandOver } from '../leadership/hand-over.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'
import { hungMsMin, signsOf, type Vitals } from './detectors.js'
import type { DiskMonitor } from './disk-monitor.js'
import { LeaderEviction } from './leader-eviction.js'
import { LoopMonitor } from './loop-monitor.js'
import { ReadMonitor } from './read-monitor.js'

type Shared = Pick<
  StoreShared,
  | 'activeLeaders'
  | 'applyLatency'
  | 'busy'
  | 'conditions'
  | 'config'
  | 'counters'
  | 'deps'
  | 'disks'
  | 'env'
  | 'guarded'
  | 'later'
  | 'neighbours'
  | 'peers'
  | 'syncLatency'
>

/** The store exits when a log sync has hung for this long. */
const exitMs = 45_000
const gracePollsMax = 10

interface HealthMonitorPorts {
  readonly shared: Shared
  readonly turn: Turn
  readonly handOver: HandOver
  readonly disk: DiskMonitor
}

/**
 * Takes the store's measurements once per poll, runs the detectors, and acts on the resulting conditions: it logs them, signals
 * them to other stores, and evicts leaders. Durations are counted in polls, so that a paused process is not mistaken for a hung disk.
 */
export class HealthMonitor {
  readonly #ports: HealthMonitorPorts
  readonly #eviction: LeaderEviction
  readonly #reads: ReadMonitor
  readonly loop = new LoopMonitor()
  /** The number of completed syncs at the last poll, if one was in progress then. */
  #syncsWhileWaiting: number | undefined
  #unflushedMs = 0
  /** For how many more polls a former leader may keep its proposals. */
  #gracePolls = new Map<RegionId, number>()
  /** The log events that have been written for the present conditions, with the event of their end. */
  #logged = new Map<string, string | undefined>()

  constructor(ports: HealthMonitorPorts) {
    this.#ports = ports
    this.#reads = new ReadMonitor(ports.shared.deps.engine)
    this.#eviction = new LeaderEviction(ports.shared, ports.handOver, ports.turn)
  }

  /**
   * @returns whether PD should get a heartbeat now, because a condition has changed or some store is short of space
   * @throws HungDiskError when the store must exit
   */
  run(stats: EngineStats): boolean {
    const { shared, disk, handOver } = this.#ports
    const { conditions, disks } = shared
    const vitals = this.#measure(stats)
    const reported = shared.deps.detectConditions?.() ?? []
    // The round trips of an overloaded store include the waits for its own event loop, which say nothing about its links.
    const isOverloaded = [...reported, ...conditions.active].some(({ kind }) => kind === 'overloaded')
    // Its load would also follow its leaders, and slow down the next store.
    const unloaded = { ...vitals, quorumRttMs: 0, loopDelayMs: 0 }
    const signs = [...signsOf(isOverloaded ? unloaded : vitals), ...reported]
    const { begun, ended } = conditions.poll(signs, storeLimits.pollMs)
    const { active } = conditions
    this.#log(active, vitals)
    // An overdue sync is signalled while it lasts. It warns leaders whose own syncs are about to count as hung.
    const least = vitals.hungMs > 0 ? DiskState.Slow : DiskState.Healthy
    disks.own = Math.max(least, ...active.map(({ kind }) => conditionTable[kind].signal ?? 0)) as DiskState
    disks.isLogHung = vitals.hungMs >= hungMsMin
    disks.expire(Math.max(3, (2 * handOver.silentMsMax) / storeLimits.pollMs))
    this.#eviction.poll()
    if (disks.own >= DiskState.Slow) this.#failOrphanedWrites()
    else this.#gracePolls.clear()
    return disk.isUrgent || [...begun, ...ended].some(({ kind }) => conditionTable[kind].isLocal !== true)
  }

  #measure({ isOutOfSpace, memtableBytes, oldestRead }: EngineStats): Vitals {
    const { shared, disk, turn } = this.#ports
    const { config, counters, busy, syncLatency, applyLatency, neighbours, deps } = shared
    disk.update(deps.diskSpace?.(), isOutOfSpace)
    const hungMs = this.#syncsWhileWaiting === counters.syncs ? counters.diskHungMs + storeLimits.pollMs : 0
    counters.diskHungMs = hungMs
    this.#syncsWhileWaiting = turn.isSyncing ? counters.syncs : undefined
    if (hungMs >= exitMs)
      throw new HungDiskError('io', `a sync of the raft log has not returned for ${hungMs / 1_000} s`)
    this.#unflushedMs = memtableBytes >= config.memtableBytesMax ? this.#unflushedMs + storeLimits.pollMs : 0
    const quorumRtt = neighbours.measureQuorumRtt()
    shared.disks.ownQuorumRttMs = Math.round(quorumRtt.mostMs)
    const loopDelay = this.loop.poll()
    shared.disks.ownLoopDelayMs = loopDelay.mostMs
    return {
      disk,
      hungMs,
      readMs: this.#reads.poll({ oldestRead }),
      syncMs: Math.round(diskMsOf(syncLatency, busy)),
      lastSyncMs: syncLatency.lastMs,
      applyMs: Math.round(diskMsOf(applyLatency, busy)),
      unflushedMs: this.#unflushedMs,
      quorumRttMs: Math.round(quorumRtt.leastMs),
      loopDelayMs: loopDelay.leastMs,
      isPdUnreachable: deps.pd.isUnreachable === true,
      heartbeatMs: Math.min(config.storeHeartbeatMs, storeLimits.storeHeartbeatMsMax),
    }
  }

  /** Conditions that share a log event are logged once. A hung sync is logged again and again, until the store exits. */
  #log(active: readonly Sign[], { hungMs }: Vitals): void {
    const { shared, disk } = this.#ports
    const before = this.#logged
    this.#logged = new Map()
    for (const { kind, detail, fields = { detail } } of active) {
      const { log, advice = '' } = conditionTable[kind]
      if (log === undefined || this.#logged.has(log[0])) continue
      this.#logged.set(log[0], log[1])
      if (kind === 'disk-hung') {
        if (hungMs % hungMsMin === 0)
          shared.env.log('warn', log[0], { seconds: hungMs / 1_000, endsAfterSeconds: exitMs / 1_000 })
      } else if (!before.has(log[0])) {
        shared.env.log('warn', log[0], { ...fields, advice: adviceFor(advice, { storeId: shared.deps.storeId }) })
      }
    }
    for (const [begin, end] of before) {
      if (end === undefined || this.#logged.has(begin)) continue
      shared.env.log('info', end, begin === 'store.disk-full' ? { availableBytes: disk.space.availableBytes } : {})
    }
  }

  /** A former leader may never apply its last proposals. Their clients learn that now, and not only after a timeout. */
  #failOrphanedWrites(): void {
    const { shared, turn } = this.#ports
    const beforeMs = shared.env.clock.monotonicMs() - storeLimits.pollMs
    const reason = "the store's disk is degraded, and it no longer leads"
    const before = this.#gracePolls
    this.#gracePolls = new Map()
    for (const { isLeader, pending, node, regionId } of shared.peers.values()) {
      if (isLeader) continue
      // Until the next leader has committed an entry, a retry would not succeed either. If that takes long, the other disks are slow too,
      // and this store gets as long again to apply the proposals.
      const isDecided = node.termAt(node.committed) === node.term
      const polls = (before.get(regionId) ?? 0) + (isDecided ? -1 : 1)
      if (polls >= 0) {
        this.#gracePolls.set(regionId, Math.min(polls, gracePollsMax))
        continue
      }
      pending.giveUpInvisible(reason, turn.callbacks, beforeMs)
      pending.timeOut(reason, turn.callbacks, beforeMs)
    }
  }
}
