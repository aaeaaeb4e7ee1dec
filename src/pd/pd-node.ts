import { contain, undetermined } from '../common/containment.js'
import type { Env } from '../common/env.js'
import type { Condition } from '../meta/conditions.js'
import type { Registry, RegistrySource } from '../meta/registry.js'
import { OutdatedError, type ServerError } from '../common/errors.js'
import type { StoreId } from '../common/ids.js'
import type { Client } from '../common/flow/quota.js'
import { err, ok, type Result } from '../common/result.js'
import type { RaftLog } from '../engine/api.js'
import type { Message } from '../raft/types.js'
import type { RaftLinks, RpcChannel } from '../transport/api.js'
import { describeFeatures, floorRelease, hasFloor, ownFeatures } from '../wire/features.js'
import type { Member, RaftEnvelope } from '../wire/messages.js'
import { memberRefreshMs } from './api.js'
import { checkPdConfig, defaultPdConfig, type PdConfig, type PdMember } from './config.js'
import { ClusterState } from './core/cluster-state.js'
import { decodeProposal, encodeProposal, tooOld, type EtcdProposal, type PdCommand } from './core/commands.js'
import { floorCommands } from './core/migrations/floor.js'
import { EtcdReplica } from './etcd/etcd-replica.js'
import { Confirmations } from './group/confirmations.js'
import { Greetings } from './members/greetings.js'
import { HeatFollower } from './regions/heat-follower.js'
import { LeaderPreference } from './group/leader-preference.js'
import { Leadership, type Proposed } from './leadership.js'
import { MemberDirectory } from './group/member-directory.js'
import { memberFindingsOf, type LeaderProof, type MemberNode } from './member-node.js'
import { recordChanges } from './member-settings.js'
import { PdServer, type PdOrigin } from './pd-server.js'
import { memberRef, RaftGroup } from './group/raft-group.js'
import type { Machine } from './group/group-ports.js'
import { pdRegionId } from './group/raft-storage.js'
import { RegionFollower } from './regions/region-follower.js'

export interface PdDependencies {
  readonly env: Env
  readonly name: string
  readonly memberId: number
  /** A log that holds only PD's group (region 1). The caller closes it after `stop()`. */
  readonly raftLog: RaftLog
  /** The addresses of all members, including this one: from `initial-cluster` or from the join response. */
  readonly members: readonly PdMember[]
  /** The founding members, which must be the same on every member. Default: all of `members`. */
  readonly founderIds?: readonly number[]
  readonly origin?: PdOrigin
  /** The boot id, host name and interface addresses of this machine, by which the leader finds the node that shares it. */
  readonly machineNames?: readonly string[]
  /** Carries Raft messages to other members. Member ids take the place of store ids. */
  readonly peerLinks: RaftLinks
  /** Opens a channel to a member's peer URL, for requests outside Raft. If absent, no such requests are sent. */
  readonly openChannel?: (url: string) => RpcChannel
  readonly config?: Partial<PdConfig>
  /** The detectors of this member's host, polled once a second. */
  readonly detectConditions?: (() => readonly Condition[]) | undefined
  /** See `RaftGroupDependencies`. */
  readonly onSynced?: (work: Message) => void
  /** Called on a failed invariant or a disk error. The node has already stopped, and the process must exit. */
  readonly onFatal: (error: Error) => void
  /** The features that this member supports. Default: all features of this build. */
  readonly features?: bigint
}

/** PD was started from an older copy of its data. */
export class OutdatedPdError extends Error {
  override readonly name = 'OutdatedPdError'
}

/** This member was permanently removed from the group. */
export class RemovedMemberError extends Error {
  override readonly name = 'RemovedMemberError'
}

interface Pending {
  readonly done: (result: Proposed) => void
}

/** The interval between attempts to record this member's URLs in the replicated state. */
const announceMs = 1_000
/** A removed member keeps serving the member list for this long, because an idle client may not know another address yet. */
const lingerMs = memberRefreshMs + 2_000

/** Requests that come without a connection, such as those over HTTP, share one quota. */
const localClient: Client = { remote: 'local' }
const tooManyWaiting: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'too many requests wait for a quorum of PD to confirm its leader',
  backoffMs: 50,
}

/** @throws Error if the configuration is invalid, StorageError if the log is unreadable, OutdatedError if it needs a newer build */
export function createPdNode(deps: PdDependencies): PdNode {
  return new PdNode(deps)
}

/**
 * One PD member: the replicated state, its Raft group and, while this member leads, a Leadership. It does nothing before
 * `start()`, and all its I/O goes through Env.
 */
export class PdNode implements MemberNode, RegistrySource {
  readonly #deps: PdDependencies
  readonly #env: Env
  readonly config: PdConfig
  readonly #group: RaftGroup
  readonly directory: MemberDirectory
  readonly #greetings: Greetings
  readonly preference: LeaderPreference
  readonly #confirmations: Confirmations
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
  #recordedAtMs = Number.NEGATIVE_INFINITY
  readonly #features: bigint
  /** The features from each member's Hello. */
  readonly #memberFeatures = new Map<number, bigint>()
  readonly #registryListeners = new Set<() => void>()
  #isEnablingFloor = false
  #isStopped = false
  /** Serves all PD requests. Pass `server.handlers` to a listener. */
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
      env: deps.env,
      memberId: deps.memberId,
      state: () => this.#state,
      group: () => this.#group,
      confirmLeadership: done => {
        this.confirmLeadership(done)
      },
      append: command => this.#append(command),
      isReplicating: () => deps.peerLinks.isReplicating?.() === true,
    })
    this.preference = new LeaderPreference({
      env: deps.env,
      config: this.config,
      memberId: deps.memberId,
      group: () => this.#group,
      priorityOf: id => this.#state.leaderPriorityOf(id),
    })
    this.#confirmations = new Confirmations({
      env: deps.env,
      group: () => this.#group,
      waitingMax: this.config.confirmationsMax,
    })
    this.#group = new RaftGroup({
      env: deps.env,
      memberId: deps.memberId,
      founderIds: deps.founderIds ?? deps.members.map(member => member.memberId),
      raftLog: deps.raftLog,
      links: deps.peerLinks,
      config: this.config,
      machine: this.#machine(),
      locality: this.preference,
      compare: this.preference.compare,
      onChange: () => {
        this.#onChange()
      },
      onTick: () => {
        this.#onTick()
      },
      onConfirmed: () => {
        this.#confirmations.check()
      },
      onSynced: work => deps.onSynced?.(work),
      onFatal: error => {
        this.#close()
        deps.onFatal(error)
      },
    })
    this.directory = new MemberDirectory(deps.members, () => this.#state.members)
    this.directory.setPeerUrls(deps.memberId, deps.members.find(member => member.memberId === deps.memberId)!.peerUrls)
    this.directory.machineNames.set(deps.memberId, deps.machineNames ?? [])
    this.#greetings = new Greetings(this, deps.openChannel, deps.detectConditions)
    this.regions = new RegionFollower(deps.env.clock)
    this.heat = new HeatFollower(deps.env)
    this.#memberFeatures.set(deps.memberId, this.#features)
    const origin = deps.origin ?? { name: deps.name, token: 0, tokens: new Map() }
    this.server = new PdServer(this, origin, this.#greetings)
  }

  get group(): MemberNode['group'] {
    return this.#group
  }
  get env(): Env {
    return this.#env
  }
  get state(): ClusterState {
    return this.#state
  }
  get registry(): Registry {
    return this.#state.registry
  }
  onRegistryChange(listener: () => void): () => void {
    this.#registryListeners.add(listener)
    return () => {
      this.#registryListeners.delete(listener)
    }
  }
  #announceRegistry(): void {
    for (const listener of [...this.#registryListeners]) listener()
  }
  /** The cluster id; 0n until the first leader has generated it. */
  get clusterId(): bigint {
    return this.#state.clusterId
  }
  /**
   * The leader's state, available only while this member leads, has applied every acknowledged write and is in contact with
   * a quorum. Another member may have been elected a moment ago, so serve requests through `confirmLeadership`.
   */
  get leadership(): Leadership | undefined {
    return this.#group.isServing ? this.#leadership : undefined
  }
  get isLeader(): boolean {
    return this.leadership !== undefined
  }
  get hasLease(): boolean {
    return this.#group.hasLease
  }
  get leaseWaits(): number {
    return this.#confirmations.leaseWaits
  }
  describe(): ReturnType<RaftGroup['describe']> {
    return this.#group.describe()
  }

  start(): void {
    this.#group.start()
  }

  onRaft(envelope: RaftEnvelope): void {
    this.#group.onMessage(envelope)
  }
  /** @param features  from the other member's Hello */
  onLinkUp(memberId: number, features: bigint): void {
    this.#memberFeatures.set(memberId, features)
  }
  onLinkDown(memberId: number): void {
    this.preference.onLost(memberId)
    this.#group.onLinkDown(memberId)
  }

  /**
   * Calls `done` with the leader's state once it is certain that no other member led at the time of this call. That is at once
   * on a sole member or under a lease that counts as proof, and otherwise after a round trip to a quorum.
   * @param proof  default: the setting `leadership.confirm-by`
   */
  // Hot path: measure changes with bench txn.
  confirmLeadership(
    done: (result: Result<Leadership, ServerError>) => void,
    client = localClient,
    proof?: LeaderProof,
  ): void {
    const leadership = this.#leadership
    if (leadership === undefined) return done(err(this.notLeader()))
    if (this.#group.needsNoRound((proof ?? leadership.confirmBy) === 'lease')) return done(ok(leadership))
    // An exception must fail this request alone, and not the others of its round.
    const resume = contain(this.#env, done, undetermined)
    this.#confirmations.add(client, outcome => {
      if (outcome === 'confirmed' && leadership === this.#leadership) resume(ok(leadership))
      else resume(err(outcome === 'overloaded' ? tooManyWaiting : this.notLeader()))
    })
  }

  /** Transfers leadership if another member can take it, waiting at most `timeoutMs`, and then stops all activity. */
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
    const check = (): void => {
      if (!this.#group.isLeader || this.#env.clock.monotonicMs() >= deadlineMs) finish()
      else this.#env.setTimer(this.config.tickMs / 4, check)
    }
    check()
  }

  /**
   * Stops this member, whose data is an old copy: it would hand out ids and timestamps a second time.
   * @param missing  what the store has seen that this data lacks
   */
  isOutdated(storeId: number, missing: string): void {
    this.#close()
    const { name } = this.#deps
    const address = this.#state.stores.get(storeId as StoreId)?.address ?? 'HOST:PORT'
    this.#deps.onFatal(
      new OutdatedPdError(
        `store ${storeId} has seen ${missing}: the data of ${name} is an older copy, and would ` +
          'hand out ids and timestamps twice. Start PD on its newest data. If that is gone, stop all PD members, move their data ' +
          `folders away and run \`karst ctl recover-pd --stores ${address}\`, which rebuilds PD from the stores`,
      ),
    )
  }

  #close(): void {
    this.#isStopped = true
    this.#group.stop()
    this.#greetings.close()
    this.#endLeadership()
    this.#failPending()
    this.#confirmations.check()
    this.etcd.close()
  }

  members(): readonly Member[] {
    const { leaderId } = this.#group
    const leader = leaderId === this.#deps.memberId && !this.isLeader ? 0 : leaderId
    return [...new Set([...this.#group.memberIds, ...this.#state.awaitedMembers.keys()])].map(id => {
      const leaderPriority = this.#state.leaderPriorityOf(id)
      const member = { ...this.directory.describe(id), isLeader: id === leader, role: this.#roleOf(id) }
      return leaderPriority === 0 ? member : { ...member, leaderPriority }
    })
  }

  /** Voting rights are recorded only in the Raft configuration. */
  #roleOf(id: number): string {
    if (this.#state.retiredMembers.has(id)) return 'leaving'
    if (this.describe().voters.includes(id)) return 'voter'
    return this.#state.awaitedMembers.get(id) === 0 ? 'awaited' : 'learner'
  }

  /** A channel to PD's leader; undefined unless another member is known to lead. */
  channelToLeader(): RpcChannel | undefined {
    return this.#isStopped || this.#group.isLeader ? undefined : this.#greetings.channelTo(this.#group.leaderId)
  }

  channelTo(memberId: number): RpcChannel | undefined {
    return this.#isStopped ? undefined : this.#greetings.channelTo(memberId)
  }

  notLeader(): ServerError {
    const { leaderId } = this.#group
    const isOther = leaderId !== 0 && leaderId !== this.#deps.memberId
    return { kind: 'NotLeader', regionId: pdRegionId, leader: isOther ? memberRef(leaderId) : undefined }
  }

  /**
   * `done` runs once, in a later turn: with the result once the command is applied here, or with undefined if the outcome is
   * unknown. In that case the command may still be applied. Every command is safe to repeat.
   */
  propose(command: PdCommand, done: (result: Proposed) => void): void {
    const sequence = this.#append(command)
    if (sequence === undefined)
      this.#env.defer(() => {
        done(undefined)
      })
    else this.#pending.set(sequence, { done })
  }

  /** @returns the proposal's sequence number, or undefined if the command was certainly dropped */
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
        if (command.kind === 'etcd') this.etcd.apply(command, term, sequence)
        else this.#apply(command, sequence)
        // Every leader saves a window at once, after it has proposed its epoch (cold-start-guard.ts).
        return command.kind === 'tsoWindow'
      },
      encode: () => this.#state.encode(),
      restore: data => {
        this.#state = ClusterState.decode(data)
        this.#checkFeatures()
        this.etcd.onRestore()
        this.#announceRegistry()
      },
    }
  }

  /** @param sequence  defined if this process proposed the command */
  #apply(command: PdCommand, sequence: number | undefined): void {
    const result = this.#state.apply(command)
    if (command.kind === 'enableFeatures') this.#checkFeatures()
    if (command.kind === 'changeRegistry') this.#announceRegistry()
    if (sequence === undefined) return
    const pending = this.#pending.get(sequence)
    this.#pending.delete(sequence)
    pending?.done(result)
  }

  /** Stops a member that does not support a feature that the cluster has enabled. */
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
    if (this.#leadership !== undefined || !this.#group.isReadyLeader || this.#isStopped) return
    if (hasFloor(this.#state.features)) this.#beginLeadership()
    else this.#enableFloor()
  }

  /** A leader serves nothing until its state has the floor. If Raft drops a proposal, the next tick tries again. */
  #enableFloor(): void {
    if (this.#isEnablingFloor) return
    const { settings, features } = floorCommands(this.#state, this.config)
    if (this.#append(settings) === undefined) return
    this.#env.log('info', 'pd.features-on', { features: `those of ${floorRelease}` })
    this.#isEnablingFloor = true
    this.propose(features, result => {
      this.#isEnablingFloor = false
      if (result?.ok === true) this.#onChange()
    })
  }

  #beginLeadership(): void {
    this.preference.onElected()
    this.#leadership = new Leadership(
      {
        env: this.#env,
        config: this.config,
        state: () => this.#state,
        heatHistory: this.heat.history,
        slackMs: () => this.#group.slackMs,
        sinceContactMs: this.#group.sinceContactMs,
        notLeader: () => this.notLeader(),
        ownAddress: this.directory.describe(this.memberId).clientUrls[0],
        ownFeatures: this.#features,
        memberFindings: () => memberFindingsOf(this),
        memberFeatures: () => this.#membersFeatures(),
        propose: (command, done) => {
          this.propose(command, done)
        },
      },
      this.#group.term,
      this.regions.take(),
    )
  }

  #membersFeatures(): readonly (bigint | undefined)[] {
    // Skip members that have never started: their features are checked when they join.
    return this.#group.memberIds
      .filter(id => this.#state.awaitedMembers.get(id) !== 0)
      .map(id => this.#memberFeatures.get(id))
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

  get memberId(): number {
    return this.#deps.memberId
  }
  get founderIds(): readonly number[] {
    return this.#deps.founderIds ?? this.#deps.members.map(member => member.memberId)
  }

  #onTick(): void {
    if (this.#group.isReadyLeader && !hasFloor(this.#state.features)) this.#enableFloor()
    this.#leadership?.onTick()
    const { retiredMembers, awaitedMembers } = this.#state
    if (retiredMembers.size + awaitedMembers.size > 0) this.#group.reconcile(retiredMembers, awaitedMembers)
    this.#announce()
    this.#recordSettings()
    this.#greetings.onTick()
    this.server.changes.onTick()
    this.#confirmations.check()
    this.etcd.onTick()
    const toLeader = this.channelToLeader()
    this.regions.onTick(toLeader)
    this.heat.onTick(toLeader)
    if (this.#env.clock.monotonicMs() - (this.#greetings.removedAtMs ?? Infinity) < lingerMs) return
    throw new RemovedMemberError(
      `${this.#deps.name} was removed from PD. To add it again, start it with --join and an empty --data-dir`,
    )
  }

  /** Proposes this member's values of the settings in member-settings.ts. Raft forwards the proposal to the leader. */
  #recordSettings(): void {
    const nowMs = this.#env.clock.monotonicMs()
    const { leaderId, isReadyLeader: isLeader } = this.#group
    if (nowMs - this.#recordedAtMs < announceMs || leaderId === 0) return
    this.#recordedAtMs = nowMs
    const member = { memberId: this.memberId, config: this.config, memberIds: this.#group.memberIds, isLeader }
    const settings = recordChanges(member, this.#state.scheduling.tuning.settings)
    if (settings !== undefined) this.#append({ kind: 'changeScheduling', change: { kind: 'configure', settings } })
  }

  /** Proposes this member's URLs, so that every member can direct clients to the leader. Raft forwards the proposal to the leader. */
  #announce(): void {
    const own = this.#deps.members.find(member => member.memberId === this.#deps.memberId)
    if (own === undefined || own.clientUrls.length === 0 || this.#group.leaderId === 0) return
    if (this.#state.retiredMembers.has(own.memberId)) return
    const recorded = this.#state.members.get(own.memberId)
    if (
      recorded !== undefined &&
      recorded.name === own.name &&
      sameUrls(recorded.clientUrls, own.clientUrls) &&
      sameUrls(recorded.peerUrls, own.peerUrls)
    )
      return
    const nowMs = this.#env.clock.monotonicMs()
    if (nowMs - this.#announcedAtMs < announceMs) return
    this.#announcedAtMs = nowMs
    this.propose({ kind: 'putMember', member: own }, () => {})
  }
}

function sameUrls(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && left.every((url, i) => url === right[i])
}
