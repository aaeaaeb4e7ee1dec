import { assert } from '../../common/assert.js'
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import { logIndex, peerId, storeId, term, type LogIndex, type PeerId, type Term } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { guardRecordIn, LogStateKind } from '../../engine/api.js'
import { decodeConfChange, type ConfChangeSingle } from '../../raft/confchange/conf-change.js'
import { localAppendThread, localApplyThread } from '../../raft/message.js'
import { Driver } from '../../raft/driver.js'
import type { RawNode, ReadState } from '../../raft/raw-node.js'
import { raftTiming } from '../../raft/timing.js'
import { EntryType, MessageType, type Entry, type Message, type RaftSnapshot } from '../../raft/types.js'
import { VoteGuard } from '../../raft/vote-guard.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { FollowerSyncs } from './follower-syncs.js'
import type { RaftGroupDependencies, RaftGroupStatus } from './group-ports.js'
import { encodeStateRecord, pdRegionId, PdRaftStorage, writeStateAndCut, type StateRecord } from './raft-storage.js'
import { RecentSamples } from './recent-samples.js'
import { RoundPacer } from './round-pacer.js'
import { SnapshotAssembly, SnapshotSender } from './snapshot-pieces.js'

const noEpoch = { confVer: 0, version: 0 }
const mebibyte = 1 << 20
/** The log is also compacted after this many bytes of entries, because etcd entries can be large. */
const compactBytes = 32 * mebibyte
/**
 * If a leader's log makes no durable progress for `handOverMs`, it looks for a member whose disk is clearly faster. After
 * `leaseMs`, plus `leaseSyncs` of its recent syncs, it stops serving.
 */
const stall = { handOverMs: 1_000, leaseMs: 3_000, leaseSyncs: 2 } as const
/** The leader sends a heartbeat every tick. A member that has missed this many is the last choice for a transfer. */
const lateTicks = 4
/** A member that is further behind would block proposals for too long during a transfer. */
const lagEntriesMax = 64
/** Responses that take longer than this are of no use: a leader that gets no others steps down. */
export const roundTripMsMax = 10_000
/** A late tick counts as at most this many intervals, so that a paused process does not blame its disk or its peers. */
const tickIntervalsMax = 5

export const memberRef = (id: number): PeerRef => ({ peerId: peerId(id), storeId: storeId(id), role: 'voter' })

/**
 * PD's own Raft group. It drives a RawNode in async-storage mode over a RaftLog: ticks, messages, log compaction and the leader lease.
 *
 * The lease counts from just before a ReadIndex round is sent, and takes effect once a quorum has responded. Followers that
 * responded refuse votes for at least leaseTicks - 1 full ticks, which outlasts it. TimeoutNow bypasses that guard, so a leader
 * transfer voids the lease for the rest of the term. A leader starts a round in every tick, and further ones for
 * requests that cannot use the lease (confirmations.ts). The lease assumes that this member's clock never stands still.
 */
export class RaftGroup {
  readonly #deps: RaftGroupDependencies
  readonly #env: Env
  readonly #storage: PdRaftStorage
  readonly #voteGuard: VoteGuard
  readonly #driver: Driver
  readonly #node: RawNode
  readonly #pacer: RoundPacer
  #applied: LogIndex = logIndex(0)
  #appliedTerm: Term = term(0)
  #savedIndex: LogIndex = logIndex(0)
  #unsavedBytes = 0
  /** The size of the last state record. */
  #savedBytes = 0
  /** Whether to check if the log should be cut. The turns that only serve a round skip that. */
  #mayCut = false
  #timer: Timer | undefined
  #isScheduled = false
  #isStopped = false
  /** A raft snapshot is being written: the state in memory is older than the log. */
  #isRestoring = false
  readonly #outgoing: SnapshotSender
  readonly #incoming = new SnapshotAssembly()
  #seen = { leader: peerId(0), term: term(0), isReady: false }
  /** The latest term whose leader is known to have begun its work. The term of a snapshot does not show that. */
  #workingTerm = term(0)
  /** See `sinceContactMs`. */
  #contactAtMs: number | undefined
  #heardAtMs = -Infinity
  /** The number of invalid messages received. */
  #refused = 0
  /** When each other member last sent a message. Cleared when its link goes down. */
  readonly #respondedAtMs = new Map<number, number>()
  /** The last log index at the time the latest membership change was applied. */
  #changedAtIndex = 0
  /** The last term in which a leader was known, or the term at the start. */
  #ledTerm = 0
  #syncsPending = 0
  #stalledMs = 0
  readonly #syncs = new RecentSamples()
  /** Defined while this member leads and its disk stalls. */
  #followerSyncs: FollowerSyncs | undefined
  /** When the latest sampled sync ended. */
  #sampledAtMs = -Infinity
  #tickedAtMs = 0
  /** The latest round that a quorum confirmed: when it began, and when it was confirmed. */
  #confirmed = { term: term(0), sinceMs: -Infinity, atMs: -Infinity }
  /** How long this member has led without a confirmed round. */
  #unconfirmedMs = 0
  /** The term that this member gives up even if its leader transfer fails. */
  #resignedTerm: Term | undefined

  constructor(deps: RaftGroupDependencies) {
    const timing = raftTiming(deps.config)
    this.#deps = { ...deps, config: { ...deps.config, ...timing } }
    this.#voteGuard = new VoteGuard(deps.env, timing, guardRecordIn(deps.raftLog))
    this.#env = deps.env
    this.#pacer = new RoundPacer(deps.env, () => {
      this.#schedule()
    })
    this.#outgoing = new SnapshotSender(
      piece => this.#post(piece),
      to => {
        this.#node.reportSnapshot(to, false)
      },
      deps.env.knobs,
    )
    const { memberId } = deps
    this.#storage = new PdRaftStorage(deps.raftLog, deps.founderIds.map(peerId), () => this.#record())
    const record = this.#storage.loadRecord()
    if (record !== undefined) {
      deps.machine.restore(record.data)
      this.#applied = this.#savedIndex = record.index
      this.#appliedTerm = record.term
    }
    this.#driver = new Driver(this.#env.clock, {
      id: peerId(memberId),
      storage: this.#storage,
      applied: this.#applied,
      maxSizePerMessage: mebibyte,
      maxCommittedSizePerReady: mebibyte,
      maxUncommittedEntriesSize: 16 * mebibyte,
      maxInflightMessages: 256,
      maxInflightBytes: 0,
      random: this.#env.random,
      forwardProposals: true,
      resendsOncePerTick: true,
      voteGuard: this.#voteGuard,
      guardVotesAtStart: true,
      locality: deps.locality,
    })
    this.#node = this.#driver.node
  }

  get leaderId(): PeerId {
    return this.#node.lead
  }
  get term(): Term {
    return this.#node.term
  }
  get applied(): LogIndex {
    return this.#applied
  }
  get appliedTerm(): Term {
    return this.#appliedTerm
  }
  /** Is every write that any member has acknowledged applied here, provided that the lease can be trusted? */
  get isCurrent(): boolean {
    return this.hasLease && this.#applied >= this.#node.committed
  }
  get isLeader(): boolean {
    return this.#node.role === 'leader'
  }
  /** True on a leader that has applied an entry of its own term, and therefore every write acknowledged in earlier terms. */
  get isReadyLeader(): boolean {
    return this.isLeader && this.#appliedTerm === this.#node.term
  }
  /** No other member can become the leader before the lease ends. */
  get hasLease(): boolean {
    return this.needsNoRound(true)
  }
  /** Whether this member is certain to lead now: as the only voter, or by its lease if the caller trusts that. */
  needsNoRound(trustsLease: boolean): boolean {
    const isSole = this.#isSole
    return (isSole || trustsLease) && this.#mayServe && this.#driver.leadsAlone(isSole)
  }
  /**
   * True on a leader that holds its lease, or whose rounds a quorum keeps confirming. Without the lease another member may lead
   * already, so a response must wait for a round that began after its request arrived.
   */
  get isServing(): boolean {
    if (this.hasLease) return true
    if (!this.#mayServe || this.transferee !== 0 || this.#node.timeoutNowSent) return false
    const { term: at, sinceMs, atMs } = this.#confirmed
    const { leaseMs, tickMs } = this.#deps.config
    // A leader whose quorum responded promptly until now is cut off when its lease ends. A distant one allows for the delay.
    const fromMs = atMs - sinceMs < tickMs ? sinceMs : atMs
    // The slack follows the shortest round trips. If they vary, the latest round says more about the next.
    const delayMs = Math.max(this.slackMs, fromMs - sinceMs)
    return at === this.term && this.#driver.now() - fromMs < Math.max(leaseMs, lateTicks * tickMs) + delayMs
  }
  get #mayServe(): boolean {
    return !this.#isStopped && this.isReadyLeader && (!this.#isHung || this.#isSole)
  }
  get #isHung(): boolean {
    return this.isStalled && this.stalledMs >= stall.leaseMs + stall.leaseSyncs * this.#syncs.longest
  }
  /** The number of the latest round that a quorum has confirmed. No member had been elected in a later term when it began. */
  get confirmedRound(): number {
    return this.#pacer.confirmed
  }
  /** Requests a round that begins after this call. @returns its number */
  wantRound(): number {
    this.#schedule()
    return this.#pacer.want()
  }
  /** The target of a leader transfer in progress, or 0. */
  get transferee(): number {
    return this.#node.leadTransferee
  }
  get isStalled(): boolean {
    return this.stalledMs >= stall.handOverMs
  }
  /** The time that is added to this member's timeouts to allow for network round trips. */
  get slackMs(): number {
    return this.#driver.slackTicks * this.#deps.config.tickMs
  }
  get voterIds(): readonly number[] {
    return this.#node.confState.voters
  }
  /** How long a sync has been pending without any progress of the log. */
  get stalledMs(): number {
    return this.#stalledMs
  }
  /** How long the log's recent syncs took. */
  get syncs(): Pick<RecentSamples, 'median' | 'high'> {
    return this.#syncs
  }
  /**
   * On the leader: true once an entry that was sent after the last membership change committed has been applied. A majority
   * then has that commit index on disk, so no restart can make a removed member's vote necessary again.
   */
  get areMembersSettled(): boolean {
    return this.#applied > Math.max(this.#changedAtIndex, this.#node.pendingConfIndex)
  }
  /**
   * The time since this member last heard from a leader or held the lease; undefined if it has not since it started. A leader counts only
   * once its first TSO window has been applied. Until then, the state may be from before an outage, or an old copy.
   */
  get sinceContactMs(): number | undefined {
    return this.#contactAtMs === undefined ? undefined : this.#env.clock.monotonicMs() - this.#contactAtMs
  }
  /** The time since this member last heard from any leader, or held the lease. */
  get leaderSilenceMs(): number {
    return this.#env.clock.monotonicMs() - this.#heardAtMs
  }
  get #isSole(): boolean {
    const { voters, votersOutgoing } = this.#node.confState
    return votersOutgoing.length === 0 && voters.length === 1 && voters[0] === this.#node.id
  }

  /** All voters and learners, including those that are joining or leaving. */
  get memberIds(): readonly number[] {
    const { voters, learners, votersOutgoing, learnersNext } = this.#node.confState
    return [...new Set([...voters, ...learners, ...votersOutgoing, ...learnersNext])]
  }

  /** True if the member has responded to this leader recently. */
  isRecentlyActive(memberId: number): boolean {
    return this.#node.status().progress.get(peerId(memberId))?.recentActive === true
  }

  /** On the leader: true for itself, and for a member heard from within an election timeout over a link that is still up. */
  isAlive(memberId: number, ticks = this.#deps.config.electionTicks): boolean {
    const silentMs = this.#driver.now() - (this.#respondedAtMs.get(memberId) ?? -Infinity)
    return memberId === this.#node.id || silentMs < ticks * this.#deps.config.tickMs + this.slackMs
  }

  /** On the leader: whether a transfer to this member would complete at once. */
  isInStep(memberId: number): boolean {
    return this.isAlive(memberId, lateTicks) && this.hasCaughtUp(memberId)
  }

  /** On the leader: whether the member has nearly all committed entries. */
  hasCaughtUp(memberId: number): boolean {
    const match = this.#node.matchOf(peerId(memberId))
    return match > 0 && match + lagEntriesMax >= this.#node.committed
  }

  /**
   * On the leader, takes the next step towards a configuration without `retired` and with all of `awaited`. One auto-leaving
   * joint change removes the retired members and adds the awaited ones as learners. A learner is promoted once it has caught
   * up. So an empty member never counts towards a quorum, and neither does the member it replaces at the same time.
   */
  reconcile(retired: ReadonlySet<number>, awaited: ReadonlyMap<number, number>): void {
    if (!this.isReadyLeader || this.#node.pendingConfIndex > this.#applied) return
    const { voters, learners, votersOutgoing } = this.#node.confState
    if (votersOutgoing.length > 0) return
    if (retired.has(this.#node.id)) return void this.handOver()
    if (this.#changedAtIndex === this.#node.lastIndex) this.propose(emptyBytes)
    const present = new Set<number>([...voters, ...learners])
    const changes: ConfChangeSingle[] = []
    for (const id of present) if (retired.has(id)) changes.push({ type: 'removeNode', nodeId: peerId(id) })
    for (const id of awaited.keys()) if (!present.has(id)) changes.push({ type: 'addLearner', nodeId: peerId(id) })
    if (changes.length === 0) {
      const ready = learners.find(id => this.#hasCaughtUp(id))
      if (ready !== undefined) changes.push({ type: 'addNode', nodeId: ready })
    }
    if (changes.length === 0) return
    this.#node.proposeConfChange({ changes, transition: changes.length > 1 ? 'implicit' : 'auto', context: emptyBytes })
    this.#schedule()
  }

  #hasCaughtUp(id: PeerId): boolean {
    const progress = this.#node.status().progress.get(id)
    return progress !== undefined && progress.recentActive && progress.match >= this.#node.committed
  }

  describe(): RaftGroupStatus {
    const node = this.#node
    return {
      role: node.role,
      term: node.term,
      leader: node.lead,
      committed: node.committed,
      applied: this.#applied,
      first: node.firstIndex,
      last: node.lastIndex,
      voters: node.confState.voters,
      isJoint: node.confState.votersOutgoing.length > 0,
    }
  }

  start(): void {
    this.#voteGuard.start(run => {
      this.#guarded(run)
    })
    this.#ledTerm = this.#node.term
    if (this.#isSole) this.#node.campaign()
    else this.#campaignSoon(5)
    this.#tickedAtMs = this.#driver.now()
    this.#armTick()
    this.#schedule()
  }

  #armTick(): void {
    this.#timer = this.#env.setTimer(this.#deps.config.tickMs, () => {
      // The next tick is a full interval away however late this one is, so ticks are never closer together than that.
      this.#armTick()
      const nowMs = this.#driver.now()
      const passedMs = Math.min(nowMs - this.#tickedAtMs, tickIntervalsMax * this.#deps.config.tickMs)
      this.#tickedAtMs = nowMs
      this.#guarded(() => {
        this.#mayCut = true
        this.#retryCampaign(this.#driver.tick())
        this.#outgoing.onTick(this.#node.term, this.#deps.links.isReplicating?.() === true)
        this.#deps.links.flush()
        this.#watchDisk(passedMs)
        this.#watchQuorum(passedMs)
        if (this.isLeader && !this.#isSole) this.#startRound()
        this.#deps.onTick()
      })
    })
  }

  /** Campaigns one tick after the vote guard expires, plus fewer than `jitterTicks` random ticks, unless a leader is heard from first. */
  #campaignSoon(jitterTicks: number): void {
    this.#driver.campaignEarly((this.#node.guardTicksLeft > 0 ? 1 : 0) + this.#env.random.below(jitterTicks), 1)
  }

  /** Retries a pre-vote early. It may have arrived one tick before the others' vote guards expired, and a retry disrupts nothing. */
  #retryCampaign(isNew: boolean): void {
    const { role, electionElapsed } = this.#node
    // A split vote is retried early, staggered by voter. The delay grows each term, because on slow disks votes need the full timeout.
    if (this.#node.lead !== 0) this.#ledTerm = this.#node.term
    const ticks = 4 * (this.#node.term - this.#ledTerm)
    if (electionElapsed === 1 && ticks > 0 && ticks < this.#deps.config.electionTicks) {
      const { id, vote, confState } = this.#node
      const place = confState.voters.indexOf(id)
      if (role === 'candidate') this.#node.setRandomizedElectionTicks(ticks + 2 * place)
      // A candidate that a majority has rejected is a follower again, and must yield if another has won. The turns are
      // more than a round trip apart, also before a distant member's has been measured.
      else if (role === 'follower' && vote === id)
        this.#driver.campaignEarly(ticks + (4 + this.#driver.slackTicks) * place, 1)
    }
    if (role !== 'preCandidate' || (electionElapsed > 0 && !isNew)) return
    this.#node.setRandomizedElectionTicks(electionElapsed + 3 + this.#env.random.below(4))
  }

  /**
   * Transfers leadership off a stalled disk. Heartbeats need no disk, so no follower would campaign. If no disk is clearly
   * faster, the leader stays.
   */
  #watchDisk(passedMs: number): void {
    if (this.#syncsPending > 0) this.#stalledMs += passedMs
    if (!this.isStalled || !this.isLeader || this.#isSole || this.transferee !== 0) {
      this.#followerSyncs = undefined
      return
    }
    const followers = (this.#followerSyncs ??= new FollowerSyncs())
    const nowMs = this.#driver.now()
    if (nowMs - followers.probedAtMs >= stall.handOverMs && this.propose(emptyBytes))
      followers.onProbe(this.voterIds, this.#node.lastIndex, nowMs)
    if (this.handOver(id => followers.isFaster(id, this.stalledMs, nowMs)))
      this.#env.log('warn', 'pd.disk-stalled', { ms: this.stalledMs })
  }

  /**
   * Steps down if this leader cannot serve or hand over, although its heartbeats may still keep the others from campaigning.
   * Raft's own quorum check misses that: it accepts responses of any age, and it counts ticks, which a slow event loop delays.
   */
  #watchQuorum(passedMs: number): void {
    const { electionTicks, tickMs } = this.#deps.config
    this.#unconfirmedMs = this.isReadyLeader && !this.#isSole ? this.#unconfirmedMs + passedMs : 0
    const isCutOff = this.#unconfirmedMs > 2 * (electionTicks * tickMs + this.slackMs)
    const hasTransferFailed = this.isLeader && this.#resignedTerm === this.term && this.transferee === 0
    if (!isCutOff && !hasTransferFailed) return
    const reason = isCutOff ? 'no quorum responds in time' : 'the leader transfer failed'
    this.#env.log('warn', 'pd.leader-steps-down', { reason })
    this.#node.stepDown()
  }

  #startRound(): void {
    this.#driver.rounds.drop(Math.max(this.#confirmed.sinceMs, this.#driver.now() - roundTripMsMax))
    this.#driver.startReadRound()
    this.#pacer.onBegin(this.#driver.rounds.latest)
  }

  /** @returns false if the proposal was certainly dropped */
  propose(data: Uint8Array): boolean {
    if (this.#isStopped) return false
    const result = this.#node.propose(data)
    this.#schedule()
    return result === 'ok'
  }

  onMessage(envelope: RaftEnvelope): void {
    if (this.#isStopped || envelope.regionId !== pdRegionId || envelope.to.peerId !== this.#node.id) return
    if (envelope.message.from !== envelope.from.peerId) return
    this.#guarded(() => {
      const message = this.#incoming.receive(envelope.message)
      const mistake = message && this.#node.receive(message)
      if (mistake !== undefined) return this.#refuse(envelope, mistake)
      const { from, type } = envelope.message
      if (type === MessageType.HeartbeatResponse) this.#pacer.onResponse(from)
      this.#respondedAtMs.set(from, this.#driver.now())
      this.#followerSyncs?.onResponse(from, this.#node.matchOf(from), this.#driver.now())
      if (from === this.#node.lead) this.#noteContact()
    })
  }

  #noteContact(): void {
    this.#heardAtMs = this.#env.clock.monotonicMs()
    if (this.#workingTerm === this.term) this.#contactAtMs = this.#heardAtMs
  }

  #refuse({ from, message: { type, term: at } }: RaftEnvelope, mistake: string): void {
    if (this.#refused++ % 1_000 > 0) return
    this.#env.log('warn', 'raft.refused', { region: pdRegionId, from: from.peerId, type, term: at, mistake })
  }

  onLinkDown(memberId: number): void {
    if (this.#isStopped) return
    this.#guarded(() => {
      this.#respondedAtMs.delete(memberId)
      this.#incoming.onLinkDown(memberId)
      this.#outgoing.end(peerId(memberId))
      this.#node.reportUnreachable(peerId(memberId))
      if (memberId === this.#node.lead) this.#campaignSoon(3)
    })
  }

  /** Transfers leadership to the most suitable voter that `isWanted` accepts. This voids the lease for the rest of the term. */
  handOver(isWanted: (memberId: number) => boolean = () => true): boolean {
    if (!this.isLeader || this.#isSole) return false
    const others = [...this.#node.status().progress.values()].filter(
      one => one.id !== this.#node.id && !one.isLearner && this.isAlive(one.id) && isWanted(one.id),
    )
    const transferee = others.sort(
      (left, right) =>
        Number(this.isInStep(right.id)) - Number(this.isInStep(left.id)) ||
        this.#deps.compare(left.id, right.id) ||
        right.match - left.match ||
        left.id - right.id,
    )[0]
    if (transferee === undefined) return false
    this.#guarded(() => {
      this.#node.transferLeader(transferee.id)
    })
    return true
  }

  /** Steps down if the leader transfer in progress fails. */
  resign(): void {
    this.#resignedTerm = this.term
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#pacer.stop()
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isStopped) return
    this.#isScheduled = true
    this.#env.defer(() => {
      this.#isScheduled = false
      this.#guarded(() => {
        this.#turn()
      })
    })
  }

  /** Stops this member on a failed invariant or a disk error, so that it never continues from a half-updated state. */
  #guarded(run: () => void): void {
    if (this.#isStopped) return
    try {
      run()
      if (this.#node.hasReady()) this.#schedule()
    } catch (error) {
      this.stop()
      this.#deps.onFatal(error instanceof Error ? error : new Error(String(error)))
    }
  }

  #turn(): void {
    const { confirmedRound } = this
    this.#drain(false)
    if (this.isLeader && this.#pacer.isDue()) {
      this.#startRound()
      this.#drain(true)
      // Arms the pacer's timer if a follower was left out.
      this.#pacer.isDue()
    }
    this.#deps.links.flush()
    if (this.#mayCut) this.#cutLog()
    this.#reportChange()
    if (this.confirmedRound > confirmedRound || !this.isLeader) this.#deps.onConfirmed()
  }

  /** @param isOnDemand  the heartbeats are those of a round that requests wait for */
  #drain(isOnDemand: boolean): void {
    while (this.#node.hasReady() && !this.#isStopped) {
      const ready = this.#node.ready()
      for (const message of ready.messages) {
        const isPaced = isOnDemand && message.type === MessageType.Heartbeat
        if (!isPaced || this.#pacer.admits(message.to)) this.#carryOut(message, ready.mustSync)
      }
      if (ready.readStates.length > 0) this.#onConfirmed(ready.readStates)
    }
  }

  #onConfirmed(states: readonly ReadState[]): void {
    this.#driver.confirm(states)
    const round = this.#driver.rounds.confirmed(states.at(-1)!)
    if (!this.isLeader || round?.term !== this.term) return
    this.#noteContact()
    this.#confirmed = { term: round.term, sinceMs: round.startedAtMs, atMs: this.#driver.now() }
    this.#pacer.confirmed = round.token
    this.#unconfirmedMs = 0
  }

  #reportChange(): void {
    const now = { leader: this.#node.lead, term: this.#node.term, isReady: this.isReadyLeader }
    const { leader, term: seenTerm, isReady } = this.#seen
    if (leader === now.leader && seenTerm === now.term && isReady === now.isReady) return
    this.#seen = now
    if (this.isLeader && !this.#isSole) this.#startRound()
    this.#deps.onChange()
  }

  #carryOut(message: Message, mustSync: boolean): void {
    if (message.to === localAppendThread) this.#append(message, mustSync)
    else if (message.to === localApplyThread) this.#apply(message)
    else this.#send(message)
  }

  #send(message: Message): void {
    // A proposal is forwarded once. A second hop would carry another member's id, and the receiver would close the link over it.
    if (message.from !== this.#node.id) return
    if (message.type === MessageType.Snapshot) this.#outgoing.start(message)
    else this.#post(message)
  }

  #post(message: Message): boolean {
    return this.#deps.links.send(storeId(message.to), {
      regionId: pdRegionId,
      epoch: noEpoch,
      from: memberRef(this.#deps.memberId),
      to: memberRef(message.to),
      message,
      startKey: emptyBytes,
      endKey: emptyBytes,
      isTombstone: false,
    })
  }

  #append(work: Message, mustSync: boolean): void {
    const { raftLog } = this.#deps
    const batch = raftLog.batch()
    const { snapshot } = work
    if (snapshot !== undefined) {
      this.#isRestoring = true
      const { index, term: at, confState } = snapshot.meta
      batch.state(
        pdRegionId,
        LogStateKind.Region,
        encodeStateRecord({ index, term: at, confState, data: snapshot.data }),
      )
      batch.reset(pdRegionId, index, at)
    }
    if (work.entries.length > 0) batch.entries(pdRegionId, work.entries)
    if (work.term !== 0) batch.hardState(pdRegionId, { term: work.term, vote: work.vote, commit: work.commit })
    // A pre-vote promises nothing, and waiting for the disk would add a sync to every election.
    const isPreVote = work.responses.every(({ type }) => type === MessageType.PreVoteResponse)
    const sync = mustSync || snapshot !== undefined || !isPreVote
    if (sync) this.#syncsPending++
    const sinceMs = this.#driver.now()
    raftLog.append(batch, sync, () => {
      if (sync) {
        this.#syncsPending--
        this.#sampleSync(sinceMs)
      }
      this.#stalledMs = 0
      this.#guarded(() => {
        if (snapshot !== undefined) this.#restore(snapshot)
        if (!sync) return
        this.#deps.onSynced(work)
        this.#deliver(work.responses)
      })
    })
    if (!sync) this.#deliver(work.responses)
  }

  /** Of syncs that overlap only the first counts, so that one pause of the disk or of this process is one sample. */
  #sampleSync(sinceMs: number): void {
    if (sinceMs < this.#sampledAtMs) return
    this.#sampledAtMs = this.#driver.now()
    this.#syncs.add(this.#sampledAtMs - sinceMs)
  }

  #deliver(responses: readonly Message[]): void {
    let sent = false
    for (const response of responses) {
      if (response.to === this.#node.id) this.#node.step(response)
      else {
        this.#send(response)
        sent = true
      }
    }
    if (sent) this.#deps.links.flush()
  }

  #restore(snapshot: RaftSnapshot): void {
    this.#isRestoring = false
    if (snapshot.meta.index <= this.#applied) return
    this.#deps.machine.restore(snapshot.data)
    this.#applied = this.#savedIndex = snapshot.meta.index
    this.#appliedTerm = snapshot.meta.term
  }

  #apply(work: Message): void {
    this.#mayCut = true
    for (const entry of work.entries) {
      assert(entry.index === this.#applied + 1, () => `applies ${entry.index} after ${this.#applied}`)
      this.#applied = entry.index
      this.#appliedTerm = entry.term
      this.#applyEntry(entry)
    }
    this.#deliver(work.responses)
  }

  #applyEntry(entry: Entry): void {
    if (entry.type === EntryType.Normal) {
      this.#unsavedBytes += entry.data.length
      if (entry.data.length > 0 && this.#deps.machine.apply(entry.data, entry.term)) this.#workingTerm = entry.term
      return
    }
    const change = decodeConfChange(entry.type, entry.data)
    assert(change !== undefined, 'a committed configuration change cannot be read')
    this.#node.applyConfChange(change)
    this.#changedAtIndex = this.#node.lastIndex
  }

  #record(): StateRecord {
    return {
      index: this.#applied,
      term: this.#appliedTerm,
      confState: this.#node.confState,
      data: this.#deps.machine.encode(),
    }
  }

  /** The HardState whose commit index covers #applied was appended earlier, so the state record is never ahead of it. */
  #cutLog(): void {
    const { raftLog, config } = this.#deps
    this.#mayCut = false
    // A large state is saved less often.
    const entriesMax = config.compactEntries * (1 + Math.floor(this.#savedBytes / (4 * mebibyte)))
    const isDue = this.#applied - this.#savedIndex >= entriesMax || this.#unsavedBytes >= compactBytes
    // `karst ctl encryption rewrite` cannot move a long log, and waits for it to be cut.
    const { isRewriting, liveBytes } = raftLog.space
    const isAwaited = isRewriting === true && liveBytes - this.#savedBytes > compactBytes / 2
    if (this.#isRestoring || !(isDue || isAwaited)) return
    const batch = raftLog.batch()
    const record = this.#record()
    this.#unsavedBytes = 0
    this.#savedBytes = record.data.length
    writeStateAndCut(batch, record, this.#storage, isAwaited ? 1 : config.compactKeepEntries)
    this.#savedIndex = this.#applied
    raftLog.append(batch, false, () => {})
  }
}
