import type { Env } from '../common/env.js'
import { OutdatedError } from '../common/errors.js'
import type { ServerError } from '../common/errors.js'
import type { StoreId } from '../common/ids.js'
import type { RaftLog } from '../engine/api.js'
import type { RaftLinks, RpcChannel } from '../transport/api.js'
import { describeFeatures, ownFeatures } from '../wire/features.js'
import type { Member, RaftEnvelope } from '../wire/messages.js'
import { memberRefreshMs } from './api.js'
import { checkPdConfig, defaultPdConfig } from './config.js'
import type { PdConfig, PdMember } from './config.js'
import { ClusterState } from './core/cluster-state.js'
import { decodeProposal, encodeProposal, tooOld } from './core/commands.js'
import type { EtcdProposal, PdCommand } from './core/commands.js'
import { EtcdReplica } from './etcd/etcd-replica.js'
import { Greetings } from './group/greetings.js'
import { HeatFollower } from './regions/heat-follower.js'
import { Leadership } from './leadership.js'
import type { Proposed } from './leadership.js'
import { MemberDirectory } from './group/member-directory.js'
import type { MemberNode } from './member-node.js'
import { PdServer } from './pd-server.js'
import type { PdOrigin } from './pd-server.js'
import { memberRef, RaftGroup } from './group/raft-group.js'
import type { Machine } from './group/raft-group.js'
import { pdRegionId } from './group/raft-storage.js'
import { RegionFollower } from './regions/region-follower.js'

export interface PdDependencies {
  readonly env: Env
  readonly name: string
  readonly memberId: number
  /** A log of its own; it holds nothing but PD's group (region 1). Closed by whoever opened it, after stop(). */
  readonly raftLog: RaftLog
  /** How members are reached, this one included: `initial-cluster`, or what who let this one in said. */
  readonly members: readonly PdMember[]
  /** Whom the group began with, the same on each member. Default: all of `members`. */
  readonly founderIds?: readonly number[]
  readonly origin?: PdOrigin
  /** Raft messages to other members; a member id stands where a store id is asked for. */
  readonly peerLinks: RaftLinks
  /** To a member's peer URL, for what members ask each other outside raft. Absent: nothing is asked. */
  readonly openChannel?: (url: string) => RpcChannel
  readonly config?: Partial<PdConfig>
  /** The process must end: a broken invariant or a broken disk. This node has stopped already. */
  readonly onFatal: (error: Error) => void
  /** What this program understands beyond its version. Default: all that it does. */
  readonly features?: bigint
}

/** This PD has come back older than it was. */
export class OutdatedPdError extends Error { override readonly name = 'OutdatedPdError' }

/** This member is out of the group for good. */
export class RemovedMemberError extends Error { override readonly name = 'RemovedMemberError' }

interface Pending {
  readonly done: (result: Proposed) => void
}

/** Milliseconds between two attempts to have our own URLs recorded. */
const announceMs = 1_000
/** A removed member still names the others for so long: an idle client may know no other address yet. */
const lingerMs = memberRefreshMs + 2_000

/** @throws Error when the configuration cannot work, StorageError when the log cannot be read, OutdatedError */
export function createPdNode(deps: PdDependencies): PdNode { return new PdNode(deps) }

/**
 * One member of PD: the replicated state, the raft group that replicates it, and, while this member leads, a
 * Leadership. Nothing happens before start(). All through Env.
 */
export class PdNode implements MemberNode {
  readonly #deps: PdDependencies
  readonly #env: Env
  readonly config: PdConfig
  readonly #group: RaftGroup
  readonly directory: MemberDirectory
  readonly #greetings: Greetings
  readonly regions: RegionFollower
  readonly heat: HeatFollower
  readonly etcd: EtcdReplica
  readonly #incarnation: number
  #state = new ClusterState()
  #sequence = 0
  #pending = new Map<number, Pending>()
  #leadership: Leadership | undefined
  #seen = { term: 0, leader: 0 }
  #announcedAtMs = Number.NEGATIVE_INFINITY
  readonly #features: bigint
  /** As the other members say in their Hello. */
  readonly #memberFeatures = new Map<number, bigint>()
  #isStopped = false
  /** Answers to all PD requests: hand `server.handlers` to a listener. */
  readonly server: PdServer

  constructor(deps: PdDependencies) {
    this.#deps = deps
    this.#env = deps.env
    this.#features = deps.features ?? ownFeatures
    this.config = { ...defaultPdConfig, ...deps.config }
    const mistakes = [...checkPdConfig(this.config)]
    const isNamed = deps.members.some(member => member.memberId === deps.memberId)
    if (!isNamed) mistakes.push('initial-cluster does not name this member')
    if (mistakes.length > 0) throw new Error(`PD configuration: ${mistakes.join('; ')}`)
    this.#incarnation = 1 + deps.env.random.below(2 ** 32)
    this.etcd = new EtcdReplica({
      env: deps.env, memberId: deps.memberId, state: () => this.#state, group: () => this.#group, append: command => this.#append(command),
    })
    this.#group = new RaftGroup({
      env: deps.env, memberId: deps.memberId, founderIds: deps.founderIds ?? deps.members.map(member => member.memberId),
      raftLog: deps.raftLog, links: deps.peerLinks, config: this.config, machine: this.#machine(),
      onChange: () => { this.#onChange() },
      onTick: () => { this.#onTick() },
      onLease: () => { this.#leadership?.onLease() },
      onFatal: error => {
        this.#close()
        deps.onFatal(error)
      },
    })
    this.directory = new MemberDirectory(deps.members, () => this.#state.members)
    this.directory.told(deps.memberId, deps.members.find(member => member.memberId === deps.memberId)!.peerUrls)
    this.#greetings = new Greetings(this, deps.openChannel)
    this.regions = new RegionFollower(deps.env.clock)
    this.heat = new HeatFollower(deps.env)
    this.#memberFeatures.set(deps.memberId, this.#features)
    this.server = new PdServer(this, deps.origin ?? { name: deps.name, token: 0, tokens: new Map() }, this.#greetings)
  }

  get group(): MemberNode['group'] { return this.#group }
  get env(): Env { return this.#env }
  get state(): ClusterState { return this.#state }
  /** 0n until the first leader has drawn it. */
  get clusterId(): bigint { return this.#state.clusterId }
  /**
   * Defined while this member leads, knows everything that was ever acknowledged, and holds the lease: who is cut off from
   * the others leads nobody, whatever its role says until it steps down.
   */
  get leadership(): Leadership | undefined { return this.hasLease ? this.#leadership : undefined }
  get isLeader(): boolean { return this.leadership !== undefined }
  get hasLease(): boolean { return this.#group.hasLease }
  describe(): ReturnType<RaftGroup['describe']> { return this.#group.describe() }

  start(): void { this.#group.start() }

  onRaft(envelope: RaftEnvelope): void { this.#group.onMessage(envelope) }
  /** @param features  of the other member, from its Hello */
  onLinkUp(memberId: number, features: bigint): void { this.#memberFeatures.set(memberId, features) }
  featuresOf(memberId: number): bigint | undefined { return this.#memberFeatures.get(memberId) }
  onLinkDown(memberId: number): void { this.#group.onLinkDown(memberId) }

  /** Hands leadership over if there is somebody to take it, at most for timeoutMs; then nothing happens any more. */
  stop(timeoutMs: number, done: () => void): void {
    if (this.#isStopped) {
      this.#env.defer(done)
      return
    }
    const deadlineMs = this.#env.clock.monotonicMs() + timeoutMs
    const finish = (): void => {
      this.#close()
      done()
    }
    if (!this.#group.handOver()) {
      this.#env.defer(finish)
      return
    }
    this.#endLeadership()
    const look = (): void => {
      if (!this.#group.isLeader || this.#env.clock.monotonicMs() >= deadlineMs) finish()
      else this.#env.setTimer(this.config.tickMs / 4, look)
    }
    look()
  }

  /**
   * Stops this member, whose data is an old copy: it would hand out ids and timestamps a second time.
   * @param missing  what the store has seen that this data lacks
   */
  isOutdated(storeId: number, missing: string): void {
    this.#close()
    const { name } = this.#deps
    const address = this.#state.stores.get(storeId as StoreId)?.address ?? 'HOST:PORT'
    this.#deps.onFatal(new OutdatedPdError(`store ${storeId} has seen ${missing}: the data of ${name} is an older copy, and would `
      + 'hand out ids and timestamps twice. Start PD on its newest data. If that is gone, stop all PD members, move their data '
      + `folders away and run \`karst ctl recover-pd --stores ${address}\`, which rebuilds PD from the stores`))
  }

  #close(): void {
    this.#isStopped = true
    this.#group.stop()
    this.#greetings.close()
    this.#endLeadership()
    this.#failPending()
    this.etcd.close()
  }

  members(): readonly Member[] {
    const { leaderId } = this.#group
    const leader = leaderId === this.#deps.memberId && !this.hasLease ? 0 : leaderId
    return [...new Set([...this.#group.memberIds, ...this.#state.awaitedMembers.keys()])]
      .map(id => ({ ...this.directory.describe(id), isLeader: id === leader, role: this.#roleOf(id) }))
  }

  /** Who votes is in raft's configuration, and recorded nowhere else. */
  #roleOf(id: number): string {
    if (this.#state.retiredMembers.has(id)) return 'leaving'
    if (this.describe().voters.includes(id)) return 'voter'
    return this.#state.awaitedMembers.get(id) === 0 ? 'awaited' : 'learner'
  }

  /** undefined: no other member is known to lead. */
  channelToLeader(): RpcChannel | undefined {
    return this.#isStopped || this.#group.isLeader ? undefined : this.#greetings.channelTo(this.#group.leaderId)
  }

  channelTo(memberId: number): RpcChannel | undefined { return this.#isStopped ? undefined : this.#greetings.channelTo(memberId) }

  notLeader(): ServerError {
    const { leaderId } = this.#group
    const isOther = leaderId !== 0 && leaderId !== this.#deps.memberId
    return { kind: 'NotLeader', regionId: pdRegionId, leader: isOther ? memberRef(leaderId) : undefined }
  }

  /**
   * `done` runs once, in a later turn: with the result when the command is applied here, with undefined when
   * that cannot be waited for. Then it may still be applied; every command may be repeated.
   */
  propose(command: PdCommand, done: (result: Proposed) => void): void {
    const sequence = this.#append(command)
    if (sequence === undefined) this.#env.defer(() => { done(undefined) })
    else this.#pending.set(sequence, { done })
  }

  /** @returns the proposal's sequence number, or undefined if the command certainly goes nowhere */
  #append(command: PdCommand | EtcdProposal): number | undefined {
    const sequence = ++this.#sequence
    const bytes = encodeProposal({ incarnation: this.#incarnation, sequence }, command)
    return this.#isStopped || !this.#group.propose(bytes) ? undefined : sequence
  }

  #machine(): Machine {
    return {
      apply: (data, term) => {
        const { id, command } = decodeProposal(data)
        const sequence = id.incarnation === this.#incarnation ? id.sequence : undefined
        if (command.kind === 'etcd') return this.etcd.apply(command, term, sequence)
        const result = this.#state.apply(command)
        if (command.kind === 'enableFeatures') this.#checkFeatures()
        if (sequence === undefined) return
        this.etcd.onOwnCommand(sequence)
        const pending = this.#pending.get(sequence)
        this.#pending.delete(sequence)
        pending?.done(result)
      },
      encode: () => this.#state.encode(),
      restore: data => {
        this.#state = ClusterState.decode(data)
        this.#checkFeatures()
        this.etcd.onRestore()
      },
    }
  }

  /** Who does not understand what the cluster uses must not go on as if it did. */
  #checkFeatures(): void {
    const unknown = this.#state.features & ~this.#features
    if (unknown !== 0n) throw new OutdatedError(`PD uses the feature ${describeFeatures(unknown)}: ${tooOld}`)
  }

  #onChange(): void {
    const { term, leaderId } = this.#group
    if (term !== this.#seen.term || leaderId !== this.#seen.leader) {
      this.#seen = { term, leader: leaderId }
      this.#env.log('info', 'pd.leader', { member: this.#deps.name, leader: leaderId, term })
      this.#failPending()
      this.#announcedAtMs = Number.NEGATIVE_INFINITY
      this.etcd.onLeaderChange()
    }
    const isOver = !this.#group.isReadyLeader || this.#leadership?.term !== term
    if (this.#leadership !== undefined && isOver) this.#endLeadership()
    if (this.#leadership === undefined && this.#group.isReadyLeader && !this.#isStopped) this.#beginLeadership()
  }

  #beginLeadership(): void {
    this.#leadership = new Leadership({
      env: this.#env, config: this.config, state: () => this.#state, heatHistory: this.heat.history,
      hasLease: () => this.#group.hasLease, sinceHeardMs: this.#group.sinceHeardMs, notLeader: () => this.notLeader(),
      ownFeatures: this.#features, memberFeatures: () => this.#membersFeatures(),
      propose: (command, done) => { this.propose(command, done) },
    }, this.#group.term, this.regions.take())
  }

  #membersFeatures(): readonly (bigint | undefined)[] {
    // Who has never started is asked when it does.
    return this.#group.memberIds.filter(id => this.#state.awaitedMembers.get(id) !== 0).map(id => this.#memberFeatures.get(id))
  }

  #endLeadership(): void {
    const ended = this.#leadership
    this.#leadership = undefined
    if (ended === undefined) return
    this.regions.resume(ended.routes.end())
    ended.end()
  }

  #failPending(): void {
    const failed = this.#pending
    this.#pending = new Map()
    for (const { done } of failed.values()) done(undefined)
  }

  get memberId(): number { return this.#deps.memberId }
  get founderIds(): readonly number[] {
    return this.#deps.founderIds ?? this.#deps.members.map(member => member.memberId)
  }

  #onTick(): void {
    this.#leadership?.onTick()
    const { retiredMembers, awaitedMembers } = this.#state
    if (retiredMembers.size + awaitedMembers.size > 0) this.#group.reconcile(retiredMembers, awaitedMembers)
    this.#announce()
    this.#greetings.onTick()
    this.etcd.onTick()
    const toLeader = this.channelToLeader()
    this.regions.onTick(toLeader)
    this.heat.onTick(toLeader)
    if (this.#env.clock.monotonicMs() - (this.#greetings.removedAtMs ?? Infinity) < lingerMs) return
    throw new RemovedMemberError(`${this.#deps.name} was removed from PD. To add it again, start it with --join and an empty --data-dir`)
  }

  /** Has our URLs recorded, so that every member can tell clients where the leader is. Goes to it by raft. */
  #announce(): void {
    const own = this.#deps.members.find(member => member.memberId === this.#deps.memberId)
    if (own === undefined || own.clientUrls.length === 0 || this.#group.leaderId === 0) return
    if (this.#state.retiredMembers.has(own.memberId)) return
    const recorded = this.#state.members.get(own.memberId)
    if (recorded !== undefined && recorded.name === own.name && sameUrls(recorded.clientUrls, own.clientUrls)
      && sameUrls(recorded.peerUrls, own.peerUrls)) return
    const nowMs = this.#env.clock.monotonicMs()
    if (nowMs - this.#announcedAtMs < announceMs) return
    this.#announcedAtMs = nowMs
    this.propose({ kind: 'putMember', member: own }, () => {})
  }
}

function sameUrls(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && left.every((url, i) => url === right[i])
}
