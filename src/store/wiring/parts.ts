import type { StorageError } from '../../common/errors.js'
import type { RegionId } from '../../common/ids.js'
import { knobValues } from '../../common/knobs.js'
import type { RequestContext } from '../../wire/messages.js'
import type { RegionView, StoreDependencies } from '../api.js'
import { ContainedReader } from '../context/contained-callbacks.js'
import { ClearedRanges } from '../gc/cleared-ranges.js'
import { ExpirySweeper } from '../gc/expiry-sweeper.js'
import { KeptEntries } from '../raft-log/kept-entries.js'
import { LogNeeds } from '../raft-log/log-needs.js'
import { Reclaimer } from '../gc/reclaimer.js'
import { VersionCollector } from '../gc/version-collector.js'
import { ApplyMonitor } from '../health/apply-monitor.js'
import { CheckPoints } from '../health/check-points.js'
import { DiskMonitor } from '../health/disk-monitor.js'
import { Quarantine } from '../health/quarantine.js'
import { Operators } from '../heartbeat/operators.js'
import { RegionHeartbeats } from '../heartbeat/region-heartbeats.js'
import { Ingests } from '../ingest/ingests.js'
import { StoreLeases } from '../liveness/store-leases.js'
import { JointExit } from '../membership/joint-exit.js'
import { Lifecycle } from '../membership/lifecycle.js'
import { Merges } from '../merge/merges.js'
import { CatchUp } from '../raft-log/catch-up.js'
import { HandOver } from '../leadership/hand-over.js'
import type { Peer, PeerContext } from '../replica/peer.js'
import { entryKnobs } from '../replica/propose/proposals.js'
import { onRoleChange } from '../leadership/role-change.js'
import { RaftRouter } from './raft-router.js'
import { LeaderReads } from '../read/leader-reads.js'
import { PeerView, type ViewSource } from '../read/region-view.js'
import { ReplicaReads } from '../read/replica-reads.js'
import { UnsafeRecovery } from '../recovery/unsafe-recovery.js'
import { StoreShared } from '../context/shared.js'
import { createSnapshots, type Snapshots } from '../snapshot/snapshots.js'
import { LeaderSizes } from '../split/leader-sizes.js'
import { LoadSplits } from '../split/load-splits.js'
import { SplitChecker } from '../split/split-checker.js'
import { Splits } from '../split/splits.js'
import { Turn, type TurnEvents } from '../loop/turn.js'
import { WriteAdmission } from '../write/write-admission.js'
import { WritePressure } from '../write/write-pressure.js'

/**
 * Creates the components of a store and connects them. A component that needs a later one gets a callback, which must not run
 * during construction. The events that concern several components are dispatched here too.
 */
export class StoreParts {
  readonly shared: StoreShared
  readonly context: PeerContext
  readonly turn: Turn
  readonly reclaimer: Reclaimer
  readonly clearedRanges: ClearedRanges
  readonly pressure: WritePressure
  readonly disk: DiskMonitor
  readonly needs: LogNeeds
  readonly kept: KeptEntries
  readonly catchUp: CatchUp
  readonly applyMonitor: ApplyMonitor
  readonly splits: Splits
  readonly splitChecker: SplitChecker
  readonly loads: LoadSplits
  readonly leases: StoreLeases
  readonly handOver: HandOver
  readonly lifecycle: Lifecycle
  readonly merges: Merges
  readonly heartbeats: RegionHeartbeats
  readonly quarantine: Quarantine
  readonly writes: WriteAdmission
  readonly leaderReads: LeaderReads
  readonly replicaReads: ReplicaReads
  readonly snapshots: Snapshots
  readonly ingests: Ingests
  readonly router: RaftRouter
  readonly checks: CheckPoints
  readonly unsafeRecovery: UnsafeRecovery
  readonly sweeper: ExpirySweeper | undefined
  readonly versions: VersionCollector | undefined
  readonly #jointExit: JointExit

  constructor(deps: StoreDependencies, onTicksNeeded: () => void) {
    const markDirty = (peer: Peer): void => this.turn.markDirty(peer)
    const changed = (peer: Peer): void => this.heartbeats.changed(peer)
    const afterIngests = (run: () => void): void => this.ingests.apply.whenIdle(run)
    const readFailed = (id: RegionId, error: StorageError) => this.quarantine.readFailed(id, error)
    const shared = (this.shared = new StoreShared(deps, {
      childAction: (child, isReplay) => this.lifecycle.childAction(child, isReplay),
      onClearing: range => this.clearedRanges.onClearing(range),
      onVisible: () => this.turn.onApplierProgress(),
      resume: markDirty,
      isOverloaded: () => this.writes.isBusy,
      onTicksNeeded,
      onUnreadable: (id, reason) => this.quarantine.take(this.shared.peers.get(id), reason),
      onReadFailed: readFailed,
    }))
    this.reclaimer = new Reclaimer(shared)
    this.clearedRanges = new ClearedRanges(shared)
    const sizes = new LeaderSizes(shared)
    this.pressure = new WritePressure(deps.config)
    const context = (this.context = this.#peerContext())
    const turn = (this.turn = new Turn(shared, this.#turnEvents()))
    const diskSpace = () => deps.diskSpace?.(true)
    const disk = (this.disk = new DiskMonitor(deps.storeId, deps.config.reserveDiskBytes, diskSpace, shared.disks))
    this.needs = new LogNeeds(shared)
    const kept = (this.kept = new KeptEntries(shared, this.needs, disk))
    this.catchUp = new CatchUp(shared, { markDirty, onPendingChanged: changed })
    const splits = (this.splits = new Splits(shared, turn))
    this.splitChecker = new SplitChecker(shared, splits, sizes)
    const loads = (this.loads = new LoadSplits(shared, splits))
    const leases = (this.leases = new StoreLeases(shared, markDirty))
    const handOver = (this.handOver = new HandOver(shared, turn))
    this.#jointExit = new JointExit(shared, turn, handOver)
    const lifecycle = (this.lifecycle = new Lifecycle(shared, context, turn, {
      onChanged: changed,
      arrivingIn: wanted => this.snapshots.receiver.arrivingIn(wanted),
      afterIngests,
    }))
    const merges = (this.merges = new Merges(shared, turn, { lifecycle, handOver, changed }))
    const operators = new Operators(shared, { turn, splits, loads, handOver, merges, changed })
    const heartbeats = (this.heartbeats = new RegionHeartbeats(shared, sizes, {
      snapshotBytesTo: (peer, to) => this.snapshots.sender.bytesSentTo(peer, to.peerId),
      onOperator: operator => operators.carryOut(operator),
    }))
    const quarantine = (this.quarantine = new Quarantine(shared, {
      handOver: (peer, orAny) => handOver.handOverToAny(peer, orAny) !== undefined,
      onBadRecord: suspect => this.checks.reportBadRecord(suspect),
    }))

    const reader = new ContainedReader(deps.env, shared.engine)
    const source: ViewSource = { reader, shared, markDirty, failed: readFailed }
    const viewOf = (peer: Peer, request: RequestContext): RegionView =>
      new PeerView(source, peer, request, shared.ttlClock.nowMs())
    this.leaderReads = new LeaderReads(shared, turn, loads, leases, viewOf)
    this.replicaReads = new ReplicaReads(shared, turn, loads, viewOf)
    this.writes = new WriteAdmission(shared, this.pressure, disk, loads)

    this.snapshots = createSnapshots({
      shared,
      turn,
      lifecycle,
      disk,
      quarantine,
      step: (peer, envelope) => this.router.step(peer, envelope),
      isDropping: range => this.clearedRanges.isDropping(range),
      afterIngests,
      onInstalled: peer => this.#onInstalled(peer),
    })
    const ingests = (this.ingests = new Ingests({
      shared,
      disk,
      markDirty,
      keepsFor: (peer, index, spentBytes) => kept.keepsFiles(peer, index, spentBytes),
      mergeTargetOf: peer => merges.mergeTargetOf(peer),
      onIngested: peer => this.#onIngested(peer),
    }))
    this.applyMonitor = new ApplyMonitor(shared, ingests.apply)
    this.router = new RaftRouter({ shared, turn, lifecycle, leases, heartbeats, ingests, disk })
    this.checks = new CheckPoints(shared, turn, quarantine)
    this.unsafeRecovery = new UnsafeRecovery({
      shared,
      turn,
      lifecycle,
      leases,
      context,
      installer: this.snapshots.installer,
      quarantine,
      lacksFile: peer => ingests.apply.lacksFile(peer),
    })
    this.sweeper = deps.expiring && new ExpirySweeper(shared, deps.expiring, markDirty)
    this.versions =
      deps.versions && new VersionCollector(shared, deps.versions, key => this.#stableReplicaAt(key), deps.env.knobs)
  }

  #peerContext(): PeerContext {
    const { env, log, config, ledger, timetable, voteGuard, busy, leaderChoice, ttlClock, backlog } = this.shared
    return {
      env,
      log,
      config,
      entryLimits: knobValues(entryKnobs, env.knobs),
      ledger,
      ticks: timetable.ticks,
      voteGuard,
      horizons: this.shared.horizons,
      busy,
      leaderChoice,
      ttlClock,
      catchUpOf: peer => this.catchUp.of(peer),
      onGrown: peer => this.splitChecker.note(peer),
      backlog,
      makeSnapshot: (peer, requestIndex, to) => this.snapshots.sender.make(peer, requestIndex, to),
    }
  }

  #stableReplicaAt(key: Uint8Array): Peer['state'] {
    const region = this.shared.table.at(key)
    const peer = region && this.shared.peers.get(region.regionId)
    if (peer === undefined || !peer.hasRowsInPlace || this.ingests.apply.isIngesting(peer)) return undefined
    return peer.state?.ingests.gcPauseTs === undefined ? peer.state : undefined
  }

  #turnEvents(): TurnEvents {
    return {
      onRole: peer => {
        onRoleChange(this.shared, this.turn, peer)
      },
      onLeading: peer => {
        this.heartbeats.changed(peer)
        this.#jointExit.track(peer)
        this.splitChecker.note(peer)
        this.shared.observers.leading(peer)
      },
      onWritten: (peer, data) => this.reclaimer.onApplied(peer, data),
      onSplit: (peer, { regions, ingests }) => {
        this.lifecycle.onSplit(peer, regions, ingests)
        this.kept.onSplit(peer, regions)
        for (const { regionId } of regions) {
          this.quarantine.inherit(peer, regionId)
          this.checks.schedule.inherit(peer.regionId, regionId)
        }
        this.shared.observers.split(regions, peer.state!.appliedIndex)
      },
      onConfChange: (peer, applied) => {
        this.lifecycle.onConfChange(peer, applied)
        this.#jointExit.track(peer)
        if (peer.region !== undefined) this.shared.observers.members(peer.region)
      },
      admits: (peer, entry) => this.ingests.apply.admits(peer, entry),
      onIngest: peer => this.ingests.apply.onApplied(peer),
      onCheckPoint: (region, entry) => this.checks.onApplied(region, entry),
      sourceOf: (peer, entry) => this.merges.sourceOf(peer, entry),
      onMerge: (peer, applied) => {
        const source = applied.kind === 'grown' ? this.shared.peers.get(applied.taken) : undefined
        this.merges.onApplied(peer, applied)
        this.quarantine.inherit(source, peer.regionId)
        if (source !== undefined) this.checks.schedule.inherit(source.regionId, peer.regionId)
      },
      onInstall: (peer, work) => {
        this.snapshots.installer.begin(peer, work)
      },
      onUnreadable: (peer, error) => {
        this.#onStuck(peer, error)
      },
      onSnapshotMessage: (peer, message) => {
        this.snapshots.sender.send(peer, message)
      },
    }
  }

  /** Pending proposals fail with `Undetermined`: they may be committed, and the next leader would then apply them. */
  #onStuck(peer: Peer, error: StorageError): void {
    this.quarantine.takeStuck(peer, `a committed entry cannot be applied: ${error.message}`)
    peer.pending.timeOut('rows of this replica are damaged', this.turn.callbacks, Infinity)
    this.turn.refuseReads(peer)
    this.shared.timetable.plan(peer)
  }

  #onIngested(peer: Peer): void {
    this.checks.schedule.add(peer)
    if (peer.isLeader) this.splitChecker.note(peer)
  }

  #onInstalled(peer: Peer): void {
    this.shared.table.set(peer.region!)
    peer.onMembers()
    peer.markIntact()
    peer.pending.giveUp('a Raft snapshot replaced the log', this.turn.callbacks)
    this.shared.observers.installed(peer.region!)
    this.lifecycle.onAbsorbed(peer)
    this.merges.track(peer)
  }
}
