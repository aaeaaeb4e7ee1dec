import type { RegionId, StoreId, Ts } from '../../../common/ids.js'
import { haveMajority, regionContains, type PeerRef, type PeerRole } from '../../../common/cluster/region.js'
import type { LogOp } from '../../../engine/log-records.js'
import { Cf, LogStateKind } from '../../../engine/api.js'
import { MessageType, type ConfState, type Message } from '../../../raft/types.js'
import { applyKey, decodeApplyState, decodeLogRecord } from '../../../store/replica/apply/state-records.js'
import { isIngest } from '../../../store/replica/apply/ingest-entry.js'
import type { StoreApi } from '../../../store/api.js'
import { isLeaseEnvelope } from '../../../wire/lease-heartbeat.js'
import type { PeerInfo, RaftEnvelope } from '../../../wire/messages.js'
import { OracleFailure } from '../../failure.js'
import { checkPromise } from '../../oracles/durability.js'
import { checkCommitQuorum, checkElectionQuorum, checkHeartbeat } from '../../oracles/quorum.js'
import { LeaseOverlapOracle } from '../../oracles/lease-overlap.js'
import { LeaseOracle, type LeaseClaim } from '../../oracles/leases.js'
import { MemberChangeOracle } from '../../oracles/member-changes.js'
import { PromiseOracle } from '../../oracles/promises.js'
import { type LogView, RaftSafety } from '../../oracles/raft-safety.js'
import { RemovalOracle } from '../../oracles/removals.js'
import type { SimDisk } from '../../sim-disk.js'
import type { SimNode } from '../../sim-env.js'
import { checkReadable, RegionAudit, type Replica } from './region-audit.js'

const file = 'sim/cluster/checks/oracles.ts'
/** A leader counts a follower as active for two election timeouts, and its own disk may delay appending the change. */
const knownSilentMs = 3_000

/** A store and the disk under it. */
export interface StoreMachine {
  readonly node: SimNode
  readonly disk: SimDisk
  readonly address: string
  readonly store: StoreApi | undefined
}

export interface ClusterView {
  /** The lease that the current process of a store or PD member is configured with. */
  readonly leaseMsOf: (node: string) => number
  /** What a store's longer election timeout adds to the time for which it regards a follower as active. */
  readonly slackMs: number
  readonly nowMs: () => number
  /** The highest safe point that any node knows. */
  readonly safePoint: () => Ts
  /** The region's peers on running stores. */
  infosOf(regionId: RegionId): readonly { readonly host: StoreMachine; readonly info: PeerInfo }[]
  /** The machine that currently runs this store; undefined if its disk was wiped. */
  hostOf(storeId: StoreId): StoreMachine | undefined
  onLeader(host: StoreMachine): void
  /** How long the store has certainly been down; 0 if it is running. */
  silentMs(storeId: StoreId): number
}

interface SeenPeer {
  readonly boot: number
  readonly term: number
  readonly isLeader: boolean
  readonly committed: number
  readonly confVer: number
}

const votersOf = ({ region }: PeerInfo, ...roles: readonly PeerRole[]): readonly PeerRef[] =>
  region.peers.filter(peer => roles.includes(peer.role))

const claimOf = ({ host, info }: { readonly host: StoreMachine; readonly info: PeerInfo }): LeaseClaim => ({
  node: host.node.name,
  term: info.term,
  mayRead: info.leaseValid,
})

/**
 * A store cannot know that its clock stood still, so it keeps what was left of its leases.
 * @returns when the freeze began that a lease may have lasted through
 */
export const frozenLeaseSince = ({ clock }: SimNode, leaseMs: number): number | undefined =>
  clock.firstStopWithin(leaseMs)

/** Derives the configuration from the peer roles independently of the store's own conversion. */
function confOf(info: PeerInfo): ConfState {
  const ids = (...roles: readonly PeerRole[]): PeerInfo['peerId'][] => votersOf(info, ...roles).map(peer => peer.peerId)
  const isBetween = ids('incomingVoter', 'demotingVoter').length > 0
  return {
    voters: ids('voter', 'incomingVoter'),
    learners: ids('learner'),
    votersOutgoing: isBetween ? ids('voter', 'demotingVoter') : [],
    learnersNext: ids('demotingVoter'),
    autoLeave: false,
  }
}

/** The cluster's safety checks: Raft's rules for each region and for PD's group, and the store's rules across regions. */
export class ClusterOracles {
  readonly safety = new RaftSafety()
  readonly pdSafety = new RaftSafety()
  readonly leases: LeaseOracle
  readonly pdLeases: LeaseOracle
  readonly audit = new RegionAudit()
  /** False in a run whose disasters break Raft's rules on purpose. */
  isOn = true
  readonly #leaseOverlap = new LeaseOverlapOracle<StoreMachine>((host, { regionId }) =>
    this.#mayHaveFrozenLease(host, regionId),
  )
  readonly #promises = new PromiseOracle()
  readonly #removals = new RemovalOracle()
  readonly #changes = new MemberChangeOracle()
  readonly #seen = new Map<string, SeenPeer>()
  readonly #storeOf = new Map<number, StoreId>()
  /** Peers whose log was removed for a partly applied Raft snapshot. Earlier leaders still assume that they have it. */
  readonly #amnesic = new Set<number>()
  /** For each pair of stores, `from>to`, when the last response to a lease heartbeat was sent. */
  readonly #supportedAtMs = new Map<string, number>()
  /** For each `node/region`, when that replica last became the leader. */
  readonly #electedAtMs = new Map<string, number>()
  #newLeaders: { readonly host: StoreMachine; readonly regionId: RegionId; readonly message: Message }[] = []

  constructor(readonly view: ClusterView) {
    this.leases = new LeaseOracle(view.leaseMsOf)
    this.pdLeases = new LeaseOracle(view.leaseMsOf)
  }

  beforeLog(disk: SimDisk, ops: readonly LogOp[], isPd: boolean): void {
    if (this.isOn) (isPd ? this.pdSafety : this.safety).beforeLog(disk.name, ops, disk.log)
  }

  onLog(disk: SimDisk, ops: readonly LogOp[], isPd: boolean): void {
    // `beforeIngest` audits the replicas also while the other checks are off.
    for (const op of isPd ? [] : ops)
      if (op.kind === 'entries')
        for (const { index } of op.entries.filter(isIngest)) this.audit.onIngestEntry(op.regionId, index)
    if (!this.isOn) return
    ;(isPd ? this.pdSafety : this.safety).onLog(disk.name, ops, disk.log)
    if (isPd) return
    this.#removals.onLog(ops)
    this.#changes.onLog(ops, this.view.nowMs())
    for (const op of ops) {
      const record = op.kind === 'state' && op.stateKind === LogStateKind.Region ? decodeLogRecord(op.bytes) : undefined
      const isRemoved =
        record?.state === 'applying' && ops.some(one => one.kind === 'remove' && one.regionId === op.regionId)
      if (isRemoved) this.#amnesic.add(record.peerId)
    }
  }

  /** Ingested rows are durable at once. A restart must not replay earlier entries over them, or show them at an earlier index. */
  beforeIngest({ name, engine }: SimDisk, key: Uint8Array): void {
    const replica = this.audit
      .check(name, engine, this.view.safePoint())
      .find(({ region }) => regionContains(region, key))
    if (replica === undefined) throw new OracleFailure('a file is ingested into a replica', file, name)
    const {
      region: { regionId },
      appliedIndex,
    } = replica
    const state = engine.getPersisted(Cf.Raft, applyKey(regionId))
    const flushed = state && decodeApplyState(state).index
    if (flushed === appliedIndex) return
    throw new OracleFailure(
      'the entries before an ingest are flushed',
      file,
      `${name}: region ${regionId} is applied to ${appliedIndex}, and flushed to ${flushed ?? 'nothing'}`,
      [regionId],
    )
  }

  onPdSent(node: string, { regionId, message }: RaftEnvelope, disk: SimDisk): void {
    if (!this.isOn) return
    checkPromise(node, regionId, message, disk.durable)
    this.pdLeases.onSent(node, regionId, message, this.view.nowMs())
    const term = this.pdSafety.onSent(node, regionId, message, disk.log)
    if (term !== undefined) this.pdSafety.checkLeaderCompleteness(node, regionId, message.term, disk.log)
  }

  onStoreSent(host: StoreMachine, envelope: RaftEnvelope): void {
    const { regionId, message, from, to, isTombstone } = envelope
    if (isLeaseEnvelope(envelope) && message.type === MessageType.HeartbeatResponse)
      this.#supportedAtMs.set(`${from.storeId}>${to.storeId}`, this.view.nowMs())
    if (isLeaseEnvelope(envelope))
      this.#promises.onSent(envelope, this.view.nowMs(), this.view.leaseMsOf(host.node.name))
    if (isTombstone || !this.isOn) return
    // A pre-candidate may have promised since it queued this message. It is a follower then.
    if (message.type === MessageType.PreVote && host.store?.peers(regionId)[0]?.role === 'preCandidate')
      this.#promises.onCampaign(regionId, from.peerId, this.safety.leaderTerm(regionId), this.view.nowMs())
    const { disk, node } = host
    this.#storeOf.set(from.peerId, from.storeId)
    this.#storeOf.set(to.peerId, to.storeId)
    checkPromise(node.name, regionId, message, disk.durable)
    this.#removals.onSent(node.name, regionId, message, disk.log, disk.durable)
    this.leases.onSent(node.name, regionId, message, this.view.nowMs())
    if (message.type === MessageType.TimeoutNow)
      for (const info of host.store?.peers(regionId) ?? [])
        this.leases.checkTransfer(regionId, message, claimOf({ host, info }))
    const term = this.safety.onSent(node.name, regionId, message, disk.log)
    if (term !== undefined) this.#newLeaders.push({ host, regionId, message })
    if (message.type === MessageType.Heartbeat && !this.#amnesic.has(to.peerId)) {
      checkHeartbeat({ node: node.name, regionId, durableOf: id => this.#durableOf(regionId, id) }, message, disk.log)
    }
    if (message.type === MessageType.Heartbeat || message.type === MessageType.Append)
      this.#onCommitSent(host, regionId, message)
  }

  /** Checks the quorum against the members before the change, because the store applies it only once its commit is durable. */
  #onCommitSent(host: StoreMachine, regionId: RegionId, { commit, term }: Message): void {
    for (const change of this.#changes.committed(regionId, commit, term)) {
      const info = host.store?.peers(regionId)[0]
      if (info?.region.epoch.confVer !== change.confVer) continue
      const view = {
        node: host.node.name,
        regionId,
        conf: confOf(info),
        durableOf: (id: number) => this.#durableOf(regionId, id),
      }
      checkCommitQuorum(view, change.index, change.term, term)
    }
  }

  /** The log that this peer would have after a crash. Undefined if the peer is lost or removed; its store may have a newer peer. */
  #durableOf(regionId: RegionId, id: number): LogView | undefined {
    const storeId = this.#storeOf.get(id)
    const host = storeId === undefined ? undefined : this.view.hostOf(storeId)
    if (host === undefined) return undefined
    const record = decodeLogRecord(host.disk.durable.state(regionId, LogStateKind.Region))
    return record !== undefined && (record.peerId !== id || record.state === 'tombstone')
      ? undefined
      : host.disk.durable
  }

  /** Runs after each simulated event. */
  afterEvent(now: number, disks: readonly SimDisk[], hosts: readonly StoreMachine[]): void {
    if (this.#newLeaders.length > 0) this.#onNewLeaders()
    if (this.isOn) this.#leaseOverlap.afterEvent(hosts)
    for (const { syncFailedAt, name } of disks) {
      if (syncFailedAt !== undefined && now > syncFailedAt + 1_000) {
        throw new OracleFailure('a process whose fsync failed ends within a second', file, name)
      }
    }
  }

  #onNewLeaders(): void {
    const leaders = this.#newLeaders
    this.#newLeaders = []
    for (const { host, regionId, message } of leaders) {
      this.safety.checkLeaderCompleteness(host.node.name, regionId, message.term, host.disk.log)
      const info = host.store?.peers(regionId)[0]
      if (info?.term === message.term && info.role === 'leader' && info.peerId === message.from) {
        for (const peer of info.region.peers) this.#storeOf.set(peer.peerId, peer.storeId)
        const view = {
          node: host.node.name,
          regionId,
          conf: confOf(info),
          durableOf: (id: number) => this.#durableOf(regionId, id),
        }
        checkElectionQuorum(view, message.from, message.term)
      }
      this.#electedAtMs.set(`${host.node.name}/${regionId}`, this.view.nowMs())
      this.#checkLeases(regionId)
      this.view.onLeader(host)
    }
  }

  #checkLeases(regionId: RegionId): void {
    const peers = this.view.infosOf(regionId).filter(({ host }) => !this.#mayHaveFrozenLease(host, regionId))
    this.leases.checkClaims(regionId, this.safety.leaderTerm(regionId), peers.map(claimOf))
  }

  /** A leader that was elected after its store's last freeze has no such lease. */
  #mayHaveFrozenLease({ node }: StoreMachine, regionId: RegionId): boolean {
    if (node.clock.stoppedMsSince(0) === 0 || frozenLeaseSince(node, this.view.leaseMsOf(node.name)) === undefined)
      return false
    return node.clock.stoppedMsSince(this.#electedAtMs.get(`${node.name}/${regionId}`) ?? 0) > 0
  }

  /** Runs periodically: checks what a store reports about its peers against its log and its engine. */
  check(host: StoreMachine): readonly Replica[] {
    const { store, node, disk } = host
    if (store === undefined || !this.isOn) return []
    const replicas = this.audit.check(node.name, disk.engine, this.view.safePoint())
    for (const info of store.peers(0)) {
      this.#onInfo(host, info)
      if (info.leaseValid) checkReadable(node.name, info.region, replicas)
    }
    return replicas
  }

  /** Checks a membership change that the leader has just applied. Stores that failed while the change was in flight are not counted. */
  #checkMembers({ clock }: SimNode, info: PeerInfo, confVerBefore: number): void {
    const { region } = info
    const voters = votersOf(info, 'voter', 'incomingVoter')
    const nowMs = this.view.nowMs()
    const tookMs = nowMs - (this.#changes.begunMs(region.regionId, confVerBefore) ?? nowMs)
    const silent = voters.filter(({ storeId }) => {
      const silentMs = this.view.silentMs(storeId)
      return silentMs - clock.stoppedMsSince(nowMs - silentMs) > knownSilentMs + this.view.slackMs + tookMs
    })
    if (silent.length * 2 < voters.length) return
    throw new OracleFailure(
      'a change of members leaves a majority that answers',
      file,
      `region ${region.regionId} has the voters ${voters.map(peer => `${peer.peerId}@${peer.storeId}`).join(' ')}, and for ` +
        `${knownSilentMs} ms no message arrived from store ${silent.map(peer => peer.storeId).join(', ')}`,
      [region.regionId],
    )
  }

  /** The latest time at or after which the stores of a quorum have supported this leader's store. */
  #lastSupportMs({ region: { peers }, peerId }: PeerInfo): number {
    const own = this.#storeOf.get(peerId)
    const timeOf = ({ storeId }: PeerRef): number =>
      storeId === own ? Infinity : (this.#supportedAtMs.get(`${storeId}>${own}`) ?? -Infinity)
    return Math.max(...peers.map(timeOf).filter(atMs => haveMajority(peers, peer => timeOf(peer) >= atMs)))
  }

  #onInfo(host: StoreMachine, info: PeerInfo): void {
    const { node, disk } = host
    const { regionId } = info.region
    const { applied, committed, lastIndex, term } = info
    if (!(applied <= committed && committed <= lastIndex)) {
      throw new OracleFailure(
        'applied <= committed <= last',
        file,
        `${node.name}: ${applied} ${committed} ${lastIndex}`,
        [regionId],
      )
    }
    const key = `${node.name}/${info.peerId}`
    const before = this.#seen.get(key)
    const isLeader = info.role === 'leader'
    if (info.leaseValid && term < this.safety.leaderTerm(regionId)) this.#checkLeases(regionId)
    const seen = { boot: node.boots, term, isLeader, committed, confVer: info.region.epoch.confVer }
    this.#seen.set(key, seen)
    for (const peer of info.region.peers) this.#storeOf.set(peer.peerId, peer.storeId)
    if (before?.boot === seen.boot && committed < before.committed) {
      throw new OracleFailure(
        'the commit index never goes back',
        file,
        `${node.name}: ${before.committed} ${committed}`,
        [regionId],
      )
    }
    const hasChanged = isLeader && before?.isLeader === true && before.term === term && before.confVer < seen.confVer
    if (hasChanged) this.#checkMembers(node, info, before.confVer)
    const isSteady =
      before !== undefined &&
      before.isLeader &&
      before.boot === seen.boot &&
      before.term === term &&
      before.confVer === seen.confVer
    // A sole voter renews its lease without responses, and a peer that has changed since the last check may have been one meanwhile.
    const nowMs = this.view.nowMs()
    if (!isSteady || info.region.peers.length - votersOf(info, 'learner').length === 1)
      this.leases.onGrant(regionId, info.peerId, nowMs)
    if (info.leaseValid)
      this.leases.checkExpiry(node.name, regionId, info.peerId, nowMs, this.#lastSupportMs(info), node.clock)
    if (!isLeader || !isSteady || committed === before.committed) return
    const entryTerm = disk.log.term(regionId, committed as never)
    if (entryTerm === undefined) return
    const view = {
      node: node.name,
      regionId,
      conf: confOf(info),
      durableOf: (id: number) => this.#durableOf(regionId, id),
    }
    // A CommitMerge proves that an earlier leader has committed the source's PrepareMerge, so this one has counted nothing.
    const isProven = host.store?.isClaimedByMerge(regionId) === true
    checkCommitQuorum(view, committed, entryTerm, isProven ? entryTerm : term)
  }
}
