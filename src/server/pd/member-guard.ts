import type { Env, Timer } from '../../common/env.js'
import { storeId } from '../../common/ids.js'
import type { LossConsent } from '../../datadir/loss-consent.js'
import type { MemberWitnesses, PdIdentity, PdIdentityKeeper } from '../../datadir/pd-identity.js'
import { nextIncarnation } from '../../datadir/store-identity.js'
import type { RaftLog } from '../../engine/api.js'
import type { PdMember } from '../../pd/config.js'
import type { ClusterState } from '../../pd/core/cluster-state.js'
import { isPeriodic } from '../../pd/core/commands.js'
import type { PdNode } from '../../pd/pd-node.js'
import { EntryType, type Entry, type Message } from '../../raft/types.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import { StartupError } from '../../runtime/process/startup-error.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import type { Hello } from '../../wire/messages.js'
import { RevertGuard, type GuardedNode, type RevertRecord } from '../reverts/revert-guard.js'
import { peerWitnessesOf } from '../reverts/witnesses.js'

export interface MemberGuardPorts {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly hello: () => Hello
}

export interface StartingFolder {
  readonly raftLog: RaftLog
  readonly keeper: PdIdentityKeeper
  /** It is saved with the new incarnation. */
  readonly identity: PdIdentity
  /** According to the folder and the configuration. */
  readonly members: readonly PdMember[]
  /** From `loadStoredState`. It names the witnesses if the identity does not. */
  readonly state: ClusterState
  /** Set if the member may start even if its folder is an earlier copy. */
  readonly lossConsent?: LossConsent | undefined
}

/** The member is an earlier copy of itself, and lacks votes and entries that it has acknowledged. */
export class RevertedMemberError extends StartupError {
  constructor(name: string, evidence: string) {
    super(
      'memberRefused',
      `PD member ${name} is an earlier copy of itself, as after a snapshot of its machine or disk was restored: ${evidence}. ` +
        'It has forgotten votes and writes that it acknowledged. Put its newest folder back. If that is gone and the other members ' +
        `have a majority, run \`karst ctl member replace ${name}\` against them, and start this one with an empty --data-dir. ` +
        'Without a majority, `karst ctl recover-pd --stores ADDRESS` rebuilds PD from the stores. If the whole cluster was put back ' +
        'to a copy, start it once with --accept-data-loss, which gives up those writes.',
    )
  }
}

const waits = {
  atStart: { graceMs: 500, quorumGraceMs: 500, limitMs: 2_000 },
  atNewLink: { graceMs: 0, quorumGraceMs: 100, limitMs: 1_000 },
}
/** How often the witnesses are chosen again, and those that have missed a report get it. */
const chooseMs = 1_000
/** An idle PD keeps saving TSO windows and GC safe points. A report costs a witness a sync, so they are reported only this often. */
const periodicReportMs = 30_000

/** A start that accepts the loss skips the incarnations of about 500 runs, which a witness that is down may have seen. */
const abandonedIncarnations = 2 ** 34

const isPeriodicEntry = ({ type, data }: Entry): boolean =>
  type === EntryType.Normal && data.length > 0 && isPeriodic(data)

/** The RevertGuard of a PD member. Its witnesses are the other members, and the stores with the lowest ids, one of each node. */
export class MemberGuard implements RevertRecord {
  /** The member's cluster according to its folder; 0n if that names none yet. */
  readonly storedClusterId: bigint
  readonly #env: Env
  readonly #keeper: PdIdentityKeeper
  readonly #guard: RevertGuard
  #identity: PdIdentity
  #stores: MemberWitnesses['stores'] = []
  #timer: Timer | undefined
  /** Those of the last sync. */
  #ballot = { term: 0, vote: 0 }
  #reportedAtMs = Number.NEGATIVE_INFINITY

  constructor({ env, secret, hello: ownHello }: MemberGuardPorts, folder: StartingFolder) {
    const { raftLog, identity, members, state } = folder
    this.#env = env
    this.#keeper = folder.keeper
    this.#identity = identity
    const last = identity.witnesses ?? this.#choose(state, [...members, ...state.members.values()])
    this.storedClusterId = BigInt(last.clusterId)
    // The node knows its cluster only after the replay. Another cluster may have taken an address, and have a member of this name.
    const hello = (): Hello => {
      const own = ownHello()
      return own.clusterId === 0n ? { ...own, clusterId: this.storedClusterId, pdGeneration: last.generation } : own
    }
    this.#guard = new RevertGuard({
      env,
      keeper: this,
      raftLog,
      waits,
      openChannel: address => openChannel({ env, address, hello, secret }),
    })
    // The configuration may have newer addresses, but also members that have left.
    const configured = members.filter(member => last.members.some(({ memberId }) => memberId === member.memberId))
    this.#reportTo({ ...last, members: [...last.members, ...this.#choose(state, configured).members] })
  }

  /** The Raft log for PD's group. */
  get log(): RaftLog {
    return this.#guard.log
  }
  /** The stores among its witnesses. */
  get stores(): MemberWitnesses['stores'] {
    return this.#stores
  }
  get revertEvidence(): string | undefined {
    return this.#identity.revertEvidence
  }
  get lossAcceptedBy(): number {
    return this.#identity.lossAcceptedBy ?? 0
  }
  recordRevert(revertEvidence: string): Promise<void> {
    return this.#keeper.saveRecord(this.#changed({ revertEvidence }))
  }

  /**
   * Asks the witnesses, and then makes a new incarnation durable. A refusal changes nothing, so the newest folder stays usable.
   * @throws RevertedMemberError
   */
  async beginIncarnation(lossConsent: LossConsent | undefined): Promise<number> {
    const { name, life = 0 } = this.#identity
    const { evidence, incarnation: witnessed } = await this.#guard.checkStart()
    if (evidence !== undefined && lossConsent === undefined) throw new RevertedMemberError(name, evidence)
    const incarnation = nextIncarnation([life + (lossConsent ? abandonedIncarnations : 0), witnessed], this.#env.random)
    const accepted = lossConsent && { lossAcceptedBy: incarnation, revertEvidence: undefined }
    await this.#keeper.save(this.#changed({ life: incarnation, ...accepted }))
    if (lossConsent === undefined) return incarnation
    lossConsent.use()
    this.#env.log('warn', 'pd.data-loss-accepted', {
      member: name,
      isEarlierCopy: evidence !== undefined,
      advice: 'start the member without --accept-data-loss from now on',
    })
    return incarnation
  }

  start(node: PdNode, guarded: GuardedNode): void {
    this.#guard.start(guarded)
    this.#follow(node)
  }

  /** See `RevertGuard.confirm`. */
  confirm(done: () => void, memberAddress: string | undefined): void {
    this.#guard.confirm(done, memberAddress)
  }

  /** Reports a sync at once, unless it has only periodic entries or a commit index. */
  onSynced({ term, vote, snapshot, entries }: Message): void {
    const isNewBallot = term !== 0 && (term !== this.#ballot.term || vote !== this.#ballot.vote)
    if (isNewBallot) this.#ballot = { term, vote }
    const isRoutine = !isNewBallot && snapshot === undefined && entries.every(isPeriodicEntry)
    const nowMs = this.#env.clock.monotonicMs()
    if (isRoutine && nowMs - this.#reportedAtMs < periodicReportMs) return
    this.#reportedAtMs = nowMs
    this.#guard.witnesses.notify()
  }

  /** The witnesses of the start stay for one interval, in which the node replays its log. */
  #follow(node: PdNode): void {
    const chooseAgain = (): void => {
      if (node.clusterId !== 0n) this.#adopt(this.#choose(node.state, node.members()))
      this.#guard.witnesses.notifyUninformed()
      this.#follow(node)
    }
    this.#timer = this.#env.setTimer(chooseMs, chooseAgain, true)
  }

  #choose(state: ClusterState, members: readonly PdMember[]): MemberWitnesses {
    const stores = peerWitnessesOf(storeId(0), [...state.stores.values()])
    return {
      clusterId: String(state.clusterId),
      generation: state.generation,
      members: members.flatMap(({ memberId, peerUrls: [url] }) =>
        url === undefined || memberId === this.#identity.memberId || state.retiredMembers.has(memberId)
          ? []
          : { memberId, address: withoutScheme(url) },
      ),
      stores: stores.map(store => ({ storeId: store.storeId, address: store.address })),
    }
  }

  #adopt(witnesses: MemberWitnesses): void {
    this.#reportTo(witnesses)
    if (JSON.stringify(witnesses) !== JSON.stringify(this.#identity.witnesses))
      void this.#keeper.saveRecord(this.#changed({ witnesses }))
  }

  #reportTo({ members, stores }: MemberWitnesses): void {
    this.#guard.witnesses.learnMemberAddresses(members.map(member => member.address))
    this.#guard.witnesses.reportTo((this.#stores = stores))
  }

  #changed(change: Partial<PdIdentity>): PdIdentity {
    return (this.#identity = { ...this.#identity, ...change })
  }

  close(): void {
    this.#timer?.cancel()
    this.#guard.close()
  }
}
