import type { Env } from '../../common/env.js'
import { isUnreadable, type StorageError } from '../../common/errors.js'
import { BackgroundBudget } from '../../common/flow/background-budget.js'
import type { RegionId, Ts } from '../../common/ids.js'
import { ConditionTracker } from '../../meta/condition-tracker.js'
import { TrafficMeter } from '../../common/cluster/traffic.js'
import { guardRecordIn, type Engine, type RaftLog } from '../../engine/api.js'
import { raftTiming, type RaftTiming } from '../../raft/timing.js'
import { VoteGuard } from '../../raft/vote-guard.js'
import { crc32c } from '../../wire/crc32c.js'
import { localTtlClock, type Checksum, type StoreConfig, type StoreDependencies, type TtlClock } from '../api.js'
import { Applier, type ApplierPorts } from '../replica/apply/applier.js'
import { StoreCounters } from './counters.js'
import { Elections } from './elections.js'
import { Flushes } from './flushes.js'
import { LeaderChoice } from './leader-choice.js'
import { Neighbours } from './neighbours.js'
import type { Peer } from '../replica/peer.js'
import { BusyMonitor } from './busy-monitor.js'
import { ForegroundLoad } from './foreground-load.js'
import { DiskStates } from './disk-states.js'
import { LatencyMonitor } from './latency-monitor.js'
import { Horizons } from './horizons.js'
import { Observers } from './observers.js'
import { Pins } from './pins.js'
import { RegionTable } from './region-table.js'
import { SafePoint } from './safe-point.js'
import { Timetable } from './timetable.js'
import { CompactionBacklog } from './compaction-backlog.js'
import { GroupCommit } from './group-commit.js'
import { WriteLedger } from '../replica/propose/write-ledger.js'

/** The calls from the shared state up to components of higher layers. None may run during construction. */
export interface StoreHooks extends Required<Pick<ApplierPorts, 'childAction' | 'onClearing' | 'onVisible'>> {
  /** Schedules a turn for a peer whose writes were delayed. */
  readonly resume: (peer: Peer) => void
  readonly isOverloaded: () => boolean
  /** The empty timetable got a peer, so ticks must resume. */
  readonly onTicksNeeded: () => void
  /** The engine cannot read a region's data; see Quarantine. */
  readonly onUnreadable: (regionId: RegionId, reason: string) => void
  readonly onReadFailed: (regionId: RegionId, error: StorageError) => void
}

/** Runs a read for background work, and reports a failure like that of a client's read. @returns undefined if it failed */
export function readOf<T>(shared: Pick<StoreShared, 'onReadFailed'>, regionId: RegionId, read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (!isUnreadable(error)) throw error
    shared.onReadFailed(regionId, error)
    return undefined
  }
}

/**
 * The state that the components of a store share. Each declares the members that it uses with `Pick`, and only code that wires
 * components together takes all of it. Only shutdown and a fatal error set `isStopped`.
 */
export class StoreShared {
  readonly env: Env
  readonly config: StoreConfig
  /** Use it, not `config`, to convert the timetable's ticks. */
  readonly timing: RaftTiming
  readonly voteGuard: VoteGuard
  readonly horizons: Horizons
  readonly engine: Engine
  readonly log: RaftLog
  /** The store's peers, by region id. Add them with `adopt`. */
  readonly peers = new Map<RegionId, Peer>()
  readonly timetable: Timetable<Peer>
  /** The peers whose logs have grown since log GC last found them short. */
  readonly grown = new Set<Peer>()
  /** Destroyed peers whose data is still being deleted. Their ranges stay reserved until the rows are deleted. */
  readonly leaving = new Set<RegionId>()
  readonly elections: Elections = new Elections(peer => this.leaderChoice.isHeldBack(peer, peer.leaderlessTicks))
  readonly neighbours: Neighbours = new Neighbours(this)
  readonly leaderChoice: LeaderChoice = new LeaderChoice(this)
  readonly table: RegionTable
  readonly observers = new Observers(this)
  readonly ledger = new WriteLedger()
  readonly flushes: Flushes = new Flushes(this)
  readonly checksum: Checksum
  readonly ttlClock: TtlClock
  readonly pins: Pins
  readonly safePoint: SafePoint
  readonly applier: Applier
  readonly backlog: CompactionBacklog<Peer>
  readonly group: GroupCommit<Peer>
  readonly counters = new StoreCounters()
  /** The leaders that had recent requests, and so have a `load`. */
  readonly activeLeaders = new Set<Peer>()
  /** Regions whose old entries were cached for a leader transfer to this store; see LogWarming. */
  readonly warmedLogs = new Set<RegionId>()
  readonly traffic: TrafficMeter
  readonly busy = new BusyMonitor()
  readonly foreground: ForegroundLoad
  readonly budget: BackgroundBudget
  readonly conditions = new ConditionTracker()
  readonly disks: DiskStates
  readonly syncLatency: LatencyMonitor
  readonly applyLatency: LatencyMonitor
  readonly onUnreadable: StoreHooks['onUnreadable']
  readonly onReadFailed: StoreHooks['onReadFailed']
  /** The store is transferring its leaders before it stops. */
  isStopping = false
  isStopped = false
  readonly #unreadable = new Set<RegionId>()

  constructor(
    readonly deps: StoreDependencies,
    hooks: StoreHooks,
  ) {
    const { childAction, onClearing, onVisible, resume, isOverloaded } = hooks
    this.onUnreadable = hooks.onUnreadable
    this.onReadFailed = hooks.onReadFailed
    this.timetable = new Timetable(hooks.onTicksNeeded)
    this.env = deps.env
    this.config = deps.config
    this.ttlClock = deps.ttlClock ?? localTtlClock(deps.env)
    this.engine = deps.engine
    this.log = deps.raftLog
    this.timing = raftTiming({ ...deps.config, electionTicks: deps.config.electionTicksMin })
    const guardRecord = guardRecordIn(this.log)
    const isRestart = guardRecord.stored !== undefined
    this.voteGuard = new VoteGuard(deps.env, this.timing, guardRecord)
    this.horizons = new Horizons({ env: deps.env, leaseMs: this.timing.leaseMs, isRestart })
    this.checksum = deps.checksum ?? ((bytes, before) => crc32c(bytes, 0, bytes.length, before))
    const { engine, evaluator, diskTimes } = deps
    this.traffic = new TrafficMeter(deps.env.clock.monotonicMs())
    this.disks = new DiskStates(deps.storeId)
    this.syncLatency = new LatencyMonitor(deps.env.clock)
    this.applyLatency = new LatencyMonitor(deps.env.clock)
    this.foreground = new ForegroundLoad({
      hasRequests: () => this.activeLeaders.size > 0,
      work: () => {
        const { writes, leaseReads, roundReads, indexReads, replicaReads } = this.counters
        return Math.max(writes, this.applier.entriesApplied) + leaseReads + roundReads + indexReads + replicaReads
      },
      isOverloaded,
    })
    this.budget = new BackgroundBudget(deps.env.clock, this.foreground)
    this.table = new RegionTable(deps.env.knobs)
    this.pins = new Pins(this)
    this.backlog = new CompactionBacklog({
      clock: deps.env.clock,
      config: deps.config,
      later: this.later,
      resume,
    })
    this.group = new GroupCommit({
      clock: deps.env.clock,
      config: deps.config,
      ledger: this.ledger,
      resume,
      later: (ms, run) =>
        deps.env.setTimer(ms, () => {
          this.guarded(run)
        }),
    })
    this.safePoint = new SafePoint(deps.safePointLog ?? this.log)
    this.applier = new Applier({
      knobs: deps.env.knobs,
      engine,
      evaluator,
      childAction,
      diskTimes,
      guarded: this.guarded,
      onClearing,
      onVisible,
    })
  }

  /** Runs store code from an entry point or callback. An exception means a broken invariant or disk, and stops the store. */
  readonly guarded = (run: () => void): void => {
    if (this.isStopped) return
    try {
      run()
    } catch (error) {
      this.isStopped = true
      this.deps.onFatal(error instanceof Error ? error : new Error(String(error)))
    }
  }

  adopt(peer: Peer): void {
    this.peers.set(peer.regionId, peer)
    this.grown.add(peer)
    this.timetable.plan(peer)
  }

  /** Warns, once for each region, that entries of its Raft log cannot be read. */
  warnUnreadable(region: RegionId, { message }: Error): void {
    if (!this.#unreadable.has(region)) this.env.log('warn', 'raft-log.unreadable', { region, error: message })
    this.#unreadable.add(region)
  }

  learnSafePoint(safePoint: Ts): void {
    this.safePoint.learn(safePoint, this.guarded)
  }

  readonly later = (delayMs: number, run: () => void, isRough = false): void => {
    this.env.setTimer(
      delayMs,
      () => {
        this.guarded(run)
      },
      isRough,
    )
  }
}
