import { contain, failed, undetermined } from '../common/containment.js'
import type { ServerError, StorageError } from '../common/errors.js'
import type { LogIndex, RegionId, StoreId, Term, Ts } from '../common/ids.js'
import type { IngestHistory } from '../common/ingest-history.js'
import type { PeerRef, Region } from '../common/region.js'
import { Stage } from '../common/request-trace.js'
import { err, ok } from '../common/result.js'
import type { Result } from '../common/result.js'
import { MessageType } from '../raft/types.js'
import type { Feature } from '../wire/features.js'
import type { PeerInfo, RaftEnvelope, RequestContext, StoreStats } from '../wire/messages.js'
import type { KeyRange, RegionObserver, RegionView, RowDeletes, StoreApi, StoreDependencies } from './api.js'
import { ApplyWatch } from './health/apply-watch.js'
import { CheckPoints } from './health/check-points.js'
import { validateStoreConfig } from './config.js'
import { ContainedReader, containOptions } from './contained-callbacks.js'
import { DiskWatch } from './health/disk-watch.js'
import { ExpirySweeper } from './gc/expiry-sweeper.js'
import { peerInfo, storeMetrics, storeStats } from './metrics.js'
import { HandOver } from './peer/hand-over.js'
import { Hibernation } from './peer/hibernation.js'
import { JointExit } from './membership/joint-exit.js'
import { Ingests } from './ingest/ingests.js'
import { leave } from './leave.js'
import { Lifecycle } from './membership/lifecycle.js'
import { LoadSplits } from './split/load-splits.js'
import { Merges } from './merge/merges.js'
import { Operators } from './heartbeat/operators.js'
import { Peer } from './peer/peer.js'
import type { PeerContext } from './peer/peer.js'
import { countRefused } from './peer/refused-messages.js'
import { onRoleChange } from './peer/role-change.js'
import { Quarantine } from './health/quarantine.js'
import { Recovery, writeFirstRegion } from './recovery/recovery.js'
import { RegionHeartbeats } from './heartbeat/region-heartbeats.js'
import { PeerView } from './read/region-view.js'
import type { ViewSource } from './read/region-view.js'
import { ReplicaReads } from './read/replica-reads.js'
import { leaderFor, replicaFor, staleReadRefusal, stuckError } from './requests.js'
import { deleteRows } from './write/row-deletes.js'
import { UnsafeRecovery } from './recovery/unsafe-recovery.js'
import { StoreShared } from './shared.js'
import { SnapshotArrivals } from './snapshot/snapshot-arrivals.js'
import { SnapshotInstaller } from './snapshot/snapshot-installer.js'
import { SnapshotReceiver } from './snapshot/snapshot-receiver.js'
import { SnapshotSender } from './snapshot/snapshot-sender.js'
import { SplitChecker } from './split/split-checker.js'
import { Splits } from './split/splits.js'
import { StoreTimers } from './timers.js'
import { Turn } from './turn.js'
import type { TurnEvents } from './turn.js'
import { VersionCollector } from './gc/version-collector.js'
import { noOptions } from './write/write-ledger.js'
import type { QueuedWrite, WriteDone } from './write/write-ledger.js'
import { WritePressure } from './write/write-pressure.js'

/** @throws Error if the configuration is invalid */
export function createStore(deps: StoreDependencies): StoreApi {
  return new Store(deps)
}

/** The entry point of this module. It routes requests, Raft messages and ticks to the peers, and `Turn` does the resulting work. */
class Store implements StoreApi {
  readonly #shared: StoreShared
  readonly #turn: Turn
  readonly #lifecycle: Lifecycle
  readonly #splits: Splits
  readonly #splitChecker: SplitChecker
  readonly #loads: LoadSplits
  readonly #handOver: HandOver
  readonly #hibernation: Hibernation
  readonly #jointExit: JointExit
  readonly #merges: Merges
  readonly #heartbeats: RegionHeartbeats
  readonly #quarantine: Quarantine
  readonly #sender: SnapshotSender
  readonly #receiver: SnapshotReceiver
  readonly #installer: SnapshotInstaller
  readonly #timers: StoreTimers
  readonly #sweeper: ExpirySweeper | undefined
  readonly #versions: VersionCollector | undefined
  readonly #disk: DiskWatch
  readonly #applyWatch: ApplyWatch
  readonly #context: PeerContext
  readonly #pressure: WritePressure
  readonly #source: ViewSource
  readonly #replicaReads: ReplicaReads
  /** The number of requests redirected to other stores. While it grows, some clients still have stale routes. */
  #sentElsewhere = 0
  #isStarted = false
  readonly checks: CheckPoints
  readonly ingests: Ingests
  readonly unsafeRecovery: UnsafeRecovery
  readonly snapshots: StoreApi['snapshots']

  constructor(deps: StoreDependencies) {
    const mistakes = validateStoreConfig(deps.config)
    if (mistakes.length > 0) throw new Error(`store configuration: ${mistakes.join('; ')}`)
    const markDirty = (peer: Peer): void => this.#turn.markDirty(peer)
    const shared = new StoreShared(
      deps,
      (...asked) => this.#lifecycle.childAction(...asked),
      markDirty,
      () => this.isBusy,
    )
    this.#shared = shared
    this.#pressure = new WritePressure(deps.config)
    this.#context = {
      env: deps.env,
      log: deps.raftLog,
      config: deps.config,
      ledger: shared.ledger,
      ticks: shared.timetable.ticks,
      voteGuard: shared.voteGuard,
      busy: shared.busy,
      leaderChoice: shared.leaderChoice,
      ttlClock: shared.ttlClock,
      onGrown: peer => {
        this.#splitChecker.note(peer)
      },
      backlog: shared.backlog,
      makeSnapshot: (peer, requestIndex, to) => this.#sender.make(peer, requestIndex, to),
    }
    this.#turn = new Turn(shared, this.#turnEvents())
    this.#disk = new DiskWatch(deps.storeId, deps.config.reserveDiskBytes, () => deps.diskSpace?.(true), shared.disks)
    this.#applyWatch = new ApplyWatch(shared)
    this.#splits = new Splits(shared, this.#turn)
    this.#splitChecker = new SplitChecker(shared, this.#splits)
    this.#loads = new LoadSplits(shared, this.#splits)
    this.#hibernation = new Hibernation(shared)
    this.#handOver = new HandOver(shared, this.#turn)
    this.#jointExit = new JointExit(shared, this.#turn, this.#handOver)
    const changed = (peer: Peer): void => {
      this.#heartbeats.changed(peer)
    }
    this.#lifecycle = new Lifecycle(shared, this.#context, this.#turn, changed)
    this.#merges = new Merges({
      shared,
      turn: this.#turn,
      lifecycle: this.#lifecycle,
      handOver: this.#handOver,
      changed,
    })
    const tools = {
      turn: this.#turn,
      splits: this.#splits,
      loads: this.#loads,
      handOver: this.#handOver,
      merges: this.#merges,
      changed,
    }
    const operators = new Operators(shared, tools)
    this.#heartbeats = new RegionHeartbeats(shared, {
      snapshotBytesTo: (peer, to) => this.#sender.bytesSentTo(peer, to.peerId),
      onOperator: operator => {
        operators.carryOut(operator)
      },
    })
    this.#quarantine = new Quarantine(shared, {
      handOver: (peer, orAny) => this.#handOver.handOverToAny(peer, orAny) !== undefined,
    })
    const reader = new ContainedReader(deps.env, shared.engine)
    this.#source = { reader, shared, failed: (id, error) => this.#quarantine.readFailed(id, error) }
    this.#replicaReads = new ReplicaReads(shared, this.#turn, this.#loads, (peer, context) => this.#view(peer, context))
    shared.onReadFailed = this.#source.failed
    shared.onUnreadable = (regionId, reason) => {
      this.#quarantine.take(shared.peers.get(regionId), reason)
    }
    this.#sender = new SnapshotSender(shared, markDirty)
    this.#receiver = new SnapshotReceiver(
      shared,
      (bytes, first) => arrivals.refusal(bytes, first),
      whole => {
        arrivals.arrived(whole)
      },
      () => this.#disk.claim(),
    )
    this.#installer = new SnapshotInstaller(shared, this.#receiver, {
      finish: (peer, responses) => {
        this.#turn.finish(peer, responses)
      },
      onInstalled: peer => this.#onInstalled(peer),
    })
    const arrivals: SnapshotArrivals = new SnapshotArrivals({
      shared,
      turn: this.#turn,
      lifecycle: this.#lifecycle,
      receiver: this.#receiver,
      installer: this.#installer,
      disk: this.#disk,
      quarantine: this.#quarantine,
      step: (peer, envelope) => {
        this.#step(peer, envelope)
      },
    })
    this.ingests = new Ingests({
      shared,
      disk: this.#disk,
      markDirty,
      takerOf: source => this.#merges.takerOf(source),
      onIngested: peer => this.#onIngested(peer),
      write: (...call) => {
        this.write(...call)
      },
    })
    this.checks = new CheckPoints(shared, this.#turn, this.#quarantine)
    this.unsafeRecovery = new UnsafeRecovery({
      shared,
      turn: this.#turn,
      lifecycle: this.#lifecycle,
      context: this.#context,
      installer: this.#installer,
    })
    this.#sweeper = deps.expiring && new ExpirySweeper(shared, deps.expiring, { markDirty })
    this.#versions = deps.versions && new VersionCollector(shared, deps.versions, shared.foreground)
    this.#timers = this.#newTimers()
    this.snapshots = {
      begin: (id, envelope, bytes, done) => {
        shared.guarded(() => {
          this.#receiver.begin(id, envelope, bytes, done)
        })
      },
      chunk: (id, sequence, rows, crc, done) => {
        shared.guarded(() => {
          this.#receiver.chunk(id, sequence, rows, crc, done)
        })
      },
      end: (id, chunks, crc, done) => {
        shared.guarded(() => {
          this.#receiver.end(id, chunks, crc, done)
        })
      },
      delegate: (request, respond) => {
        shared.guarded(() => {
          this.#sender.delegate.poll(request, respond)
        })
      },
    }
  }

  #newTimers(): StoreTimers {
    return new StoreTimers({
      shared: this.#shared,
      turn: this.#turn,
      hibernation: this.#hibernation,
      quarantine: this.#quarantine,
      heartbeats: this.#heartbeats,
      lifecycle: this.#lifecycle,
      handOver: this.#handOver,
      pressure: this.#pressure,
      disk: this.#disk,
      applyWatch: this.#applyWatch,
      splitChecker: this.#splitChecker,
      loads: this.#loads,
      sweeper: this.#sweeper,
      versions: this.#versions,
      patrolled: [this.#sender, this.#receiver, this.ingests, this.checks, this.#lifecycle],
      stats: () => this.stats(),
    })
  }

  #turnEvents(): TurnEvents {
    return {
      onRole: peer => {
        onRoleChange(this.#shared, this.#turn, peer)
      },
      onLeading: peer => {
        this.#heartbeats.changed(peer)
        this.#jointExit.look(peer)
        this.#splitChecker.note(peer)
        this.#shared.observers.leading(peer)
      },
      onSplit: (peer, { regions, ingests }) => {
        this.#lifecycle.onSplit(peer, regions, ingests)
        for (const { regionId } of regions) {
          this.#quarantine.inherit(peer, regionId)
          this.checks.schedule.inherit(peer.regionId, regionId)
        }
        this.#shared.observers.split(regions, peer.state!.appliedIndex)
      },
      onConfChange: (peer, applied) => {
        this.#lifecycle.onConfChange(peer, applied)
        this.#jointExit.look(peer)
        if (peer.region !== undefined) this.#shared.observers.members(peer.region)
      },
      sourceOf: (peer, entry) => this.#merges.sourceOf(peer, entry),
      onMerge: (peer, applied) => {
        const source = applied.kind === 'grown' ? this.#shared.peers.get(applied.taken) : undefined
        this.#merges.onApplied(peer, applied)
        this.#quarantine.inherit(source, peer.regionId)
        if (source !== undefined) this.checks.schedule.inherit(source.regionId, peer.regionId)
      },
      onInstall: (peer, work) => {
        this.#installer.begin(peer, work)
      },
      onUnreadable: (peer, error) => {
        this.#onStuck(peer, error)
      },
      onSnapshotMessage: (peer, message) => {
        this.#sender.send(peer, message)
      },
    }
  }

  // --- start and stop -----------------------------------------------------------------------------------------------

  bootstrapRegion(region: Region): void {
    writeFirstRegion(this.#shared, region)
  }

  start(): void {
    const { env, peers, table, deps, leaving } = this.#shared
    const startedMs = env.clock.monotonicMs()
    this.ingests.start()
    const recovered = new Recovery(this.#shared).run()
    for (const { regionId, region } of recovered.destroyed) {
      leaving.add(regionId)
      if (region !== undefined) table.set(region)
    }
    for (const { regionId, peerId } of recovered.lost) {
      this.#shared.lost.set(regionId, peerId)
      env.log('error', 'peer.lost', {
        region: regionId,
        peer: peerId,
        advice: 'its metadata is damaged: offline until PD replaces it',
      })
    }
    for (const start of recovered.peers) {
      const peer = new Peer(this.#context, start)
      if (peer.region !== undefined) table.set(peer.region)
      // A sole voter has granted no lease, so it can campaign at once.
      if (peer.isSoleVoter) peer.node.campaign()
      else peer.driver.hurry(env.random.below(5))
      this.#shared.adopt(peer)
      this.#merges.look(peer)
      if (peer.hasWork) this.#turn.markDirty(peer)
    }
    this.#isStarted = true
    this.#installer.settleWiped(recovered.wiped.map(id => peers.get(id)!))
    for (const one of recovered.destroyed) this.#lifecycle.tombstone(one)
    env.log('info', 'store.recovered', {
      regions: peers.size,
      entries: recovered.entriesReplayed,
      ms: Math.round(env.clock.monotonicMs() - startedMs),
    })
    this.#timers.start()
  }

  /** Pending proposals fail with `Undetermined`: they may be committed, and the next leader would then apply them. */
  #onStuck(peer: Peer, error: StorageError): void {
    this.#quarantine.takeStuck(peer, `a committed entry cannot be applied: ${error.message}`)
    peer.pending.timeOut('rows of this replica are damaged', this.#turn.answers, Infinity)
    this.#turn.refuseReads(peer)
    this.#shared.timetable.plan(peer)
  }

  stop(timeoutMs: number, done: () => void): void {
    leave(
      this.#shared,
      timeoutMs,
      {
        sentElsewhere: () => this.#sentElsewhere,
        stats: () => this.stats(),
        handOver: (peer, but) => this.#handOver.handOverToAny(peer, true, but),
        end: () => {
          this.#sender.stop()
          this.#receiver.stop()
          for (const peer of this.#shared.peers.values()) this.#lifecycle.abandon(peer, 'the store is shutting down')
          for (const answer of this.#turn.answers.splice(0)) answer()
        },
      },
      done,
    )
  }

  // --- requests -----------------------------------------------------------------------------------------------------

  get traffic(): StoreApi['traffic'] {
    return this.#shared.traffic
  }
  get foreground(): StoreApi['foreground'] {
    return this.#shared.foreground
  }
  get isBusy(): boolean {
    return this.#tooMuchUnderWay(0, 1) !== undefined || this.#pressure.refusal !== undefined
  }

  leads(id: RegionId): boolean {
    return this.#shared.peers.get(id)?.isLeader === true
  }

  /** @param share  the fraction of the limits that this write may use */
  #tooMuchUnderWay(bytes: number, share: number): string | undefined {
    const { ledger, config } = this.#shared
    if (ledger.count >= config.proposalsPendingMax * share) return 'too many writes are in progress'
    // A write that exceeds the byte limit by itself is admitted if no other is in progress.
    const isFull = ledger.count > 0 && ledger.bytes + bytes > config.writesPendingBytesMax * share
    return isFull ? 'too many bytes of writes are in progress' : undefined
  }

  // Hot path: measure changes with bench put.
  write(context: RequestContext, range: KeyRange, records: Uint8Array, callback: WriteDone, given = noOptions): void {
    const done = contain(this.#shared.env, callback, undetermined)
    const options = given === noOptions ? given : containOptions(this.#shared.env, given)
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return this.#sendElsewhere(found, done)
    const peer = found.value
    const refusal = this.#refusal(
      peer,
      records,
      options.mayUseReserve === true,
      context.extras?.priority === 'low' ? 0.5 : 1,
    )
    if (refusal !== undefined) return done(err(refusal))
    this.#shared.counters.writes++
    this.#loads.count(peer, range, records.length)
    context.trace?.continueAs(Stage.propose)
    const write: QueuedWrite = {
      records,
      bytes: records.length,
      version: peer.region!.epoch.version,
      done,
      options,
      trace: context.trace,
    }
    this.#shared.ledger.begin(write)
    peer.queue.push(write)
    this.#shared.group.add(peer, write.bytes)
  }

  deleteRows(job: RowDeletes, done: (result: Result<unknown, ServerError>) => void): void {
    deleteRows(this, job, done)
  }

  #sendElsewhere<T>(
    found: Result<T, ServerError> & { readonly ok: false },
    done: (result: typeof found) => void,
  ): void {
    this.#sentElsewhere++
    done(found)
  }

  #refusal(peer: Peer, records: Uint8Array, mayUseReserve: boolean, share: number): ServerError | undefined {
    if (this.#shared.isStopped) return { kind: 'ServerIsBusy', reason: 'the store is shutting down', backoffMs: 100 }
    if (peer.isStuck) return stuckError
    const reason = this.#tooMuchUnderWay(records.length, share)
    if (reason !== undefined) return { kind: 'ServerIsBusy', reason, backoffMs: 20 }
    return (
      (this.#disk.isAmple ? undefined : this.#disk.refusal(peer.region!, records, mayUseReserve)) ??
      this.#pressure.refusal
    )
  }

  // Hot path: measure changes with bench get.
  read(context: RequestContext, range: KeyRange, callback: (result: Result<RegionView, ServerError>) => void): void {
    const done = contain(this.#shared.env, callback, failed)
    const refusal = staleReadRefusal(context)
    if (refusal !== undefined) return done(err(refusal))
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return this.#sendElsewhere(found, done)
    const peer = found.value
    const now = this.#shared.env.clock.monotonicMs()
    context.trace?.enter(Stage.confirm, now)
    peer.noteRead(now)
    this.#loads.countRead(peer, range)
    if (peer.canReadLocally()) {
      this.#shared.counters.leaseReads++
      context.trace?.continueAs(Stage.read)
      done(ok(this.#view(peer, context)))
      return
    }
    if (this.#shared.isStopped)
      return done(err({ kind: 'ServerIsBusy', reason: 'the store is shutting down', backoffMs: 100 }))
    if (peer.isStuck) return done(err(stuckError))
    peer.driver.rounds.add({
      sinceMs: now,
      resume: isSafe => {
        this.#resume(isSafe, peer, context, range, done)
      },
    })
    this.#turn.markDirty(peer)
  }

  /** Continues a read after its ReadIndex round. It repeats the checks, because the region may have changed. */
  #resume(
    isSafe: boolean,
    asked: Peer,
    context: RequestContext,
    range: KeyRange,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    const found = leaderFor(this.#shared, context, range)
    if (!found.ok) return done(found)
    if (!isSafe || found.value !== asked) {
      return done(
        err({ kind: 'ReadIndexNotReady', regionId: context.regionId, reason: 'leadership was not confirmed' }),
      )
    }
    this.#shared.counters.indexReads++
    context.trace?.enter(Stage.read)
    done(ok(this.#view(asked, context)))
  }

  readReplica(
    context: RequestContext,
    range: KeyRange,
    index: LogIndex,
    done: (result: Result<RegionView, ServerError>) => void,
  ): void {
    this.#replicaReads.read(context, range, index, contain(this.#shared.env, done, failed))
  }

  leaderOf(context: RequestContext, range: KeyRange): Result<PeerRef | undefined, ServerError> {
    const found = replicaFor(this.#shared, context, range)
    if (!found.ok) return found
    const { isLeader, leaderRef } = found.value
    return isLeader || leaderRef !== undefined ? ok(isLeader ? undefined : leaderRef) : err(found.value.notLeader())
  }

  #view(peer: Peer, context: RequestContext): RegionView {
    return new PeerView(this.#source, peer, context, this.#shared.ttlClock.nowMs())
  }

  termOf(regionId: RegionId): Term | undefined {
    return this.#shared.peers.get(regionId)?.node.term
  }
  ingestHistory(regionId: RegionId): IngestHistory | undefined {
    return this.#shared.peers.get(regionId)?.state?.ingests
  }
  regionAt(engineKey: Uint8Array): Region | undefined {
    return this.#shared.table.at(engineKey)
  }
  regionBefore(engineKey: Uint8Array): Region | undefined {
    return this.#shared.table.below(engineKey)
  }

  splitRegion(
    context: RequestContext,
    keys: readonly Uint8Array[],
    done: (result: Result<readonly Region[], ServerError>) => void,
  ): void {
    this.#shared.guarded(() => {
      this.#splits.split(context, keys, done)
    })
  }

  transferLeader(context: RequestContext, to: StoreId, done: Parameters<StoreApi['transferLeader']>[2]): void {
    this.#shared.guarded(() => {
      this.#handOver.transfer(context, to, done)
    })
  }

  warmLog(id: RegionId, fromIndex: number, done: () => void): void {
    this.#shared.guarded(() => {
      this.#handOver.warming.warm(id, fromIndex, done)
    })
  }

  // --- raft ---------------------------------------------------------------------------------------------------------

  onRaft(envelope: RaftEnvelope): void {
    if (!this.#isStarted) return
    this.#shared.guarded(() => {
      this.#shared.counters.messagesIn++
      // Snapshot messages arrive only through the snapshot RPCs, together with their rows.
      if (envelope.message.type === MessageType.Snapshot) return
      // Drop the append as if it were lost. Heartbeats continue, and the leader resends it until there is space.
      if (this.#disk.refusesAppend(envelope.message)) {
        this.#shared.counters.appendsRefused++
        return
      }
      const admitted = this.ingests.snapshots.admits(envelope) ? this.ingests.gate.admitted(envelope) : undefined
      if (admitted === undefined) return
      const peer = this.#lifecycle.receiver(admitted)
      if (peer === undefined) return
      this.#step(peer, admitted)
      if (peer.hasWork) this.#turn.markDirty(peer)
    })
  }

  /** Drops messages that no correct peer could have sent. Stepping one could crash the process, now or at the next start. */
  #step(peer: Peer, envelope: RaftEnvelope): void {
    const damaged = peer.damagedMembers.size
    this.#hibernation.disturb(peer, envelope.message)
    const mistake = peer.step(envelope)
    if (mistake !== undefined) return countRefused(this.#shared, envelope, mistake)
    this.#hibernation.heard(peer, envelope)
    this.#shared.disks.onMessage(envelope.from.storeId, envelope.message)
    this.#turn.lazyFollowers.onMessage(peer, envelope.message)
    if (peer.damagedMembers.size > damaged) this.#heartbeats.changed(peer)
  }

  #onIngested(peer: Peer): void {
    this.checks.schedule.add(peer)
    if (peer.isLeader) this.#splitChecker.note(peer)
  }

  #onInstalled(peer: Peer): void {
    this.#shared.table.set(peer.region!)
    peer.onMembers()
    peer.markIntact()
    peer.pending.giveUp('a Raft snapshot replaced the log', this.#turn.answers)
    this.#shared.observers.installed(peer.region!)
    this.#lifecycle.onAbsorbed(peer)
    this.#merges.look(peer)
  }

  onLinkDown(storeId: StoreId): void {
    this.#shared.neighbours.onLinkDown(storeId)
    this.#shared.guarded(() => {
      this.#hibernation.onLinkDown(storeId, peer => {
        this.#turn.markDirty(peer)
      })
    })
  }

  onLinkUp(storeId: StoreId): void {
    for (const part of [this.#shared.neighbours, this.#hibernation]) part.onLinkUp(storeId)
  }

  onConfigChanged(): void {
    for (const peer of this.#shared.peers.values()) if (peer.isLeader) this.#splitChecker.note(peer)
  }
  onPdForgot(): void {
    if (this.#isStarted)
      this.#shared.guarded(() => {
        this.#heartbeats.resend()
      })
  }

  observe(observer: RegionObserver): void {
    this.#shared.observers.add(observer)
  }

  get safePoint(): Ts {
    return this.#shared.safePoint.ts
  }
  onSafePoint(safePoint: Ts): void {
    this.#shared.learnSafePoint(safePoint)
  }

  onFeatures(features: bigint): void {
    this.#shared.features |= features
  }
  supports(feature: Feature): boolean {
    return this.#shared.supports(feature)
  }

  onShortOfSpace(full: readonly StoreId[], low: readonly StoreId[]): void {
    this.#disk.learn(full, low)
  }

  // --- status -------------------------------------------------------------------------------------------------------

  peers(regionId: RegionId | 0): readonly PeerInfo[] {
    const { peers, log } = this.#shared
    return [...peers.values()]
      .filter(peer => regionId === 0 || peer.regionId === regionId)
      .map(peer => peerInfo(peer, log))
  }

  stats(): StoreStats {
    if (this.#disk.space.capacityBytes === 0) this.#disk.look(this.#shared.deps.diskSpace?.())
    const { inconsistentReplicas } = this.checks.schedule
    const now = { isBusy: this.isBusy, receiving: this.#receiver.count, sending: this.#sender.count }
    return { ...storeStats(this.#shared, this.#disk, now), ...this.#applyWatch.stats(), inconsistentReplicas }
  }

  metrics(): Readonly<Record<string, number>> {
    return storeMetrics({
      checks: this.checks.schedule,
      ingests: this.ingests,
      shared: this.#shared,
      pump: this.#turn.pump,
      lifecycle: this.#lifecycle,
      quarantine: this.#quarantine,
      applyWatch: this.#applyWatch,
      sweeper: this.#sweeper,
      versions: this.#versions,
      disk: this.#disk,
      sender: this.#sender,
      receiver: this.#receiver,
      pressure: this.#pressure,
    })
  }
}
