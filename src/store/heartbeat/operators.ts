import { keepsVote, sameEpoch, votes, type PeerRef, type Region } from '../../common/cluster/region.js'
import type { Operator, ReceivedOperator } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import type { HandOver } from '../leadership/hand-over.js'
import type { MemberChange } from '../replica/apply/members.js'
import { changesVoters, validateDisks, validateMembers, validateOperator } from '../leadership/operator-guard.js'
import type { Merges } from '../merge/merges.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { LoadSplits } from '../split/load-splits.js'
import type { Splits } from '../split/splits.js'
import type { Turn } from '../loop/turn.js'

type Shared = Pick<
  StoreShared,
  'counters' | 'deps' | 'disks' | 'env' | 'isStopping' | 'later' | 'leaderChoice' | 'neighbours' | 'peers'
>

export interface OperatorTools {
  readonly turn: Turn
  readonly splits: Splits
  readonly loads: LoadSplits
  readonly handOver: HandOver
  readonly merges: Merges
  /** Schedules a region heartbeat to PD. */
  readonly changed: (peer: Peer) => void
}

/** Executes PD's operators on region leaders, after checking that they are safe. */
export class Operators {
  readonly #shared: Shared
  readonly #tools: OperatorTools

  constructor(shared: Shared, tools: OperatorTools) {
    this.#shared = shared
    this.#tools = tools
  }

  carryOut(operator: ReceivedOperator): void {
    if (operator.kind === 'other') {
      const reason = 'this version of karst does not support this kind of operator'
      this.#shared.env.log('warn', 'operator.refused', { region: operator.regionId, reason })
      const addressed = this.#shared.peers.get(operator.regionId)
      if (addressed !== undefined) {
        addressed.onUnknownOperator()
        this.#tools.changed(addressed)
      }
      return
    }
    const peer = this.#shared.peers.get(operator.regionId)
    const { region } = peer ?? {}
    if (peer === undefined || region === undefined || !peer.isLeader || !sameEpoch(region.epoch, operator.epoch)) return
    const refusal = this.#validate(peer, operator)
    if (refusal !== undefined) return this.#refused(operator, refusal)
    this.#shared.env.log('info', 'operator', { region: operator.regionId, kind: operator.kind })
    if (changesVoters(peer, operator)) this.#afterVoterProbe(peer, operator)
    else this.#do(peer, region, operator)
  }

  /**
   * Changes voters only after they prove to be alive. A peer that responded a second ago may have died, and without its vote the change
   * could not be undone. The voters must therefore acknowledge an entry that was proposed after the operator arrived.
   */
  #afterVoterProbe(peer: Peer, operator: Operator): void {
    if (peer.isProbingVoters) return
    const mark = peer.proposeMark()
    if (mark === undefined) return this.#refused(operator, 'the leader is not accepting proposals')
    peer.beginVoterProbe()
    this.#tools.turn.markDirty(peer)
    const deadlineMs = this.#shared.env.clock.monotonicMs() + this.#tools.handOver.silentMsMax
    const poll = (): void => {
      const { region } = peer
      const isCancelled = region === undefined || !peer.isLiveLeader || !sameEpoch(region.epoch, operator.epoch)
      const refusal = isCancelled ? undefined : validateMembers(peer, operator, one => peer.hasEntry(one.peerId, mark))
      const isLate = this.#shared.env.clock.monotonicMs() >= deadlineMs
      if (refusal !== undefined && !isLate) return this.#shared.later(storeLimits.votesPollMs, poll)
      peer.endVoterProbe()
      if (refusal !== undefined) this.#refused(operator, refusal)
      else if (!isCancelled) this.#do(peer, region, operator)
    }
    this.#shared.later(storeLimits.votesPollMs, poll)
  }

  #do(peer: Peer, region: Region, operator: Operator): void {
    switch (operator.kind) {
      case 'addLearner':
        return this.#change(peer, [{ type: 'addLearner', peer: { ...operator.peer, role: 'learner' } }])
      case 'promoteLearner':
        return this.#change(peer, [{ type: 'addNode', peer: { ...operator.peer, role: 'voter' } }])
      case 'removePeer':
        return this.#change(peer, [{ type: 'removeNode', peer: operator.peer }])
      case 'changePeers':
        return this.#change(peer, operator.peers.map(asMemberChange))
      case 'transferLeader':
        // Do not abort a transfer that is already in progress. PD will resend the operator.
        if (operator.peer.peerId === peer.peerId || peer.node.leadTransferee !== 0) return
        if (operator.isForced !== true && this.#isPremature(peer, operator.peer))
          this.#shared.counters.transfersDeferred++
        else this.#tools.handOver.handOver(peer, operator.peer)
        return
      case 'mergeRegion':
        return this.#tools.merges.begin(peer, operator.target, refusal => {
          if (refusal !== undefined) this.#refused(operator, refusal)
        })
      case 'splitRegion':
        if (operator.loadShares !== undefined) return this.#tools.loads.divide(peer, region, operator.loadShares)
        return this.#tools.splits.splitSeen(peer, region, operator.keys, () => {})
    }
  }

  /**
   * Whether to defer a leader transfer because its target is not stable. PD may not know that yet, if it was partitioned together with
   * the target's zone.
   */
  #isPremature({ node }: Peer, { storeId, peerId }: PeerRef): boolean {
    // A target that has not responded in this term may be the leader that was just lost.
    if (node.matchOf(peerId) === 0) return true
    const { neighbours, deps, isStopping } = this.#shared
    const isUrgent = isStopping || deps.topology?.isBarred(deps.storeId) === true
    return !isUrgent && !neighbours.isStable(storeId) && neighbours.isInOtherZone(storeId)
  }

  #refused(operator: Operator, reason: string): void {
    this.#shared.env.log('warn', 'operator.refused', { region: operator.regionId, kind: operator.kind, reason })
  }

  #validate(peer: Peer, operator: Operator): string | undefined {
    // Changing the target's epoch would abort the merge, for which the source's writes have already been blocked.
    if (operator.kind !== 'transferLeader' && this.#tools.merges.isAwaited(peer))
      return 'the region is the target of a merge in progress'
    return (
      validateOperator(peer, operator, this.#shared.env.clock.monotonicMs(), this.#tools.handOver.silentMsMax) ??
      validateDisks(peer, operator, this.#shared)
    )
  }

  /**
   * Proposes a membership change. A leader that removes or demotes itself could be the only peer that knows of the commit, so
   * it transfers leadership first, and PD resends the operator. If no current voter remains, or the rules prefer an incoming one,
   * the joint configuration must come first, and JointExit then transfers leadership.
   */
  #change(peer: Peer, changes: readonly MemberChange[]): void {
    const leaving = new Set(changes.filter(({ type }) => type !== 'addNode').map(one => one.peer.peerId))
    const staying = peer.region!.peers.filter(one => keepsVote(one) && !leaving.has(one.peerId))
    const coming = changes.filter(({ type }) => type === 'addNode').map(one => one.peer)
    const byPlacement = this.#shared.leaderChoice.byPlacement(peer, [...staying, ...coming])
    const stays = staying.some(one => coming.every(other => byPlacement(one, other) <= 0))
    const isLeaving = leaving.has(peer.peerId)
    if (isLeaving && (stays || changes.length === 1)) this.#tools.handOver.handOverToAny(peer, true, leaving)
    else if (peer.proposeMembers(changes)) this.#tools.turn.markDirty(peer)
  }
}

const asMemberChange = (peer: PeerRef): MemberChange => ({ type: votes(peer) ? 'addNode' : 'addLearner', peer })
