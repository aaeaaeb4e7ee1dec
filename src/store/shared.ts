import type { Env } from '../common/env.js'
import { isUnreadable } from '../common/errors.js'
import type { StorageError } from '../common/errors.js'
import { Histogram } from '../common/histogram.js'
import type { PeerId, RegionId, Ts } from '../common/ids.js'
import type { Region } from '../common/region.js'
import { TrafficMeter } from '../common/traffic.js'
import type { Engine, RaftLog } from '../engine/api.js'
import type { Entry } from '../raft/types.js'
import { crc32c } from '../wire/crc32c.js'
import { hasFeature } from '../wire/features.js'
import type { Feature } from '../wire/features.js'
import { localTtlClock } from './api.js'
import type { Checksum, StoreConfig, StoreDependencies, SuspectReplica, TtlClock } from './api.js'
import { Applier } from './apply/applier.js'
import type { ChildFate } from './apply/applier.js'
import { Elections } from './peer/elections.js'
import { Flushes } from './apply/flushes.js'
import type { Peer } from './peer/peer.js'
import { LatencyWatch } from './health/latency-watch.js'
import { Observers } from './observers.js'
import { Pins } from './read/pins.js'
import { Reclaimer } from './gc/reclaimer.js'
import { RegionTable } from './region-table.js'
import { SafePoint } from './gc/safe-point.js'
import { Timetable } from './peer/timetable.js'
import { WriteLedger } from './write/write-ledger.js'

/** Counters of one life, for /metrics. */
export interface StoreCounters {
  turns: number
  /** Regions that a tick had something to do for. */
  regionTicks: number
  appends: number
  syncs: number
  /** For how long a sync has been under way and none has ended. */
  diskHungMs: number
  writes: number
  leaseReads: number
  indexReads: number
  /** By others than the leader. */
  replicaReads: number
  messagesIn: number
  /** From outside, and impossible. */
  messagesRefused: number
  messagesOut: number
  splits: number
  merges: number
  /** Regions that unsafe recovery has made here. */
  salvaged: number
  snapshotsSent: number
  snapshotsReceived: number
  snapshotsFailed: number
  elections: number
  /** Entries of others that a full disk had no room for. */
  appendsRefused: number
  followersDemoted: number
  snapshotsRefused: number
}

/** A read for background work. @returns undefined if it failed, which is reported as a failed read of a request is */
export function readOf<T>(shared: StoreShared, regionId: RegionId, read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (!isUnreadable(error)) throw error
    shared.onReadFailed(regionId, error)
    return undefined
  }
}

/** What the parts of a store have in common. Only `stop` and `fail` change `isStopped`. */
export class StoreShared {
  readonly env: Env
  readonly config: StoreConfig
  readonly engine: Engine
  readonly log: RaftLog
  /** New ones come by `adopt`. */
  readonly peers = new Map<RegionId, Peer>()
  readonly timetable = new Timetable<Peer>(() => { this.#onTicksNeeded() })
  /** Peers whose logs may have something to cut: they grew since log GC found them short. */
  readonly grown = new Set<Peer>()
  /** Peers that are gone, whose rows are being deleted: their ranges stay taken until then. */
  readonly leaving = new Set<RegionId>()
  readonly elections = new Elections()
  readonly table = new RegionTable()
  readonly observers = new Observers(this)
  readonly ledger = new WriteLedger()
  readonly flushes: Flushes = new Flushes(this)
  readonly checksum: Checksum
  readonly ttlClock: TtlClock
  readonly pins: Pins
  readonly safePoint: SafePoint
  readonly applier: Applier
  readonly reclaimer: Reclaimer
  readonly counters: StoreCounters = {
    turns: 0, regionTicks: 0, appends: 0, syncs: 0, writes: 0, leaseReads: 0, indexReads: 0, replicaReads: 0, messagesIn: 0,
    messagesRefused: 0,
    messagesOut: 0, splits: 0, merges: 0, snapshotsSent: 0, snapshotsReceived: 0, snapshotsFailed: 0,
    elections: 0, salvaged: 0, diskHungMs: 0, appendsRefused: 0, snapshotsRefused: 0, followersDemoted: 0,
  }
  /** Replicas whose own records cannot be read: silent, so that they break no promise, until the region has others instead. */
  readonly lost = new Map<RegionId, PeerId>()
  /** Leaders that somebody has asked lately: those that have a `load`. */
  readonly asked = new Set<Peer>()
  /** Regions whose old entries were cached for a leader transfer to this store; see LogWarming. */
  readonly warmedLogs = new Set<RegionId>()
  readonly traffic: TrafficMeter
  readonly syncLatency: LatencyWatch
  readonly applyLatency: LatencyWatch
  readonly snapshotTimes = new Histogram()
  /** It hands its leaderships over, and then stops. */
  isStopping = false
  isStopped = false
  #onTicksNeeded: () => void = () => {}
  /** Bits of what is on in the cluster. None until PD has said so in this life. */
  features = 0n
  /** The engine could not read something of this region; see Quarantine. */
  onUnreadable: (regionId: RegionId, reason: string) => void = () => {}
  onReadFailed: (regionId: RegionId, error: StorageError) => void = () => {}
  /** A read found a bad record; see Quarantine. */
  onBadRecord: (suspect: SuspectReplica) => void = () => {}
  /** The older region whose raft snapshot is on its way here with some of these keys; see SnapshotReceiver. */
  arrivingIn: (wanted: Omit<Region, 'peers'>) => Region | undefined = () => undefined
  /** An entry of a consistency check is being applied; see CheckPoints. */
  onCheckPoint: (region: Region, entry: Entry) => void = () => {}

  constructor(readonly deps: StoreDependencies, fateOf: (child: Region) => ChildFate) {
    this.env = deps.env
    this.config = deps.config
    this.ttlClock = deps.ttlClock ?? localTtlClock(deps.env)
    this.engine = deps.engine
    this.log = deps.raftLog
    this.checksum = deps.checksum ?? ((bytes, before) => crc32c(bytes, 0, bytes.length, before))
    const { engine, evaluator, diskTimes } = deps
    this.traffic = new TrafficMeter(deps.env.clock.monotonicMs())
    this.syncLatency = new LatencyWatch(deps.env.clock)
    this.applyLatency = new LatencyWatch(deps.env.clock)
    this.pins = new Pins(this)
    this.reclaimer = new Reclaimer(engine, deps.config)
    this.safePoint = new SafePoint(this.log)
    this.applier = new Applier({
      engine, evaluator, fateOf, diskTimes, guarded: run => { this.guarded(run) },
      onClearing: range => { this.reclaimer.onClearing(range) },
    })
  }

  /** Runs store code that somebody else calls. Whatever it throws is a broken invariant or disk: the store stops. */
  guarded(run: () => void): void {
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

  /** Does every replica of every region understand it? */
  supports(feature: Feature): boolean { return hasFeature(this.features, feature) }

  /**
   * As long as some replica has something to do in time.
   * @param tick  @returns must there be another one in any case?
   */
  tickWhileNeeded(tick: () => boolean): void {
    let isTicking = false
    const next = (): void => {
      this.later(this.config.tickMs, () => {
        isTicking = tick() || !this.timetable.isEmpty
        if (isTicking) next()
      })
    }
    this.#onTicksNeeded = () => {
      if (isTicking) return
      isTicking = true
      next()
    }
    this.#onTicksNeeded()
  }

  learnSafePoint(safePoint: Ts): void { this.safePoint.learn(safePoint, run => { this.guarded(run) }) }

  later(delayMs: number, run: () => void, isRough = false): void {
    this.env.setTimer(delayMs, () => { this.guarded(run) }, isRough)
  }
}
