import type { ServerError } from '../../common/errors.js'
import { logIndex, type PeerId, type StoreId, type Term } from '../../common/ids.js'
import { keepsVote, peerOnStore, type PeerRef } from '../../common/cluster/region.js'
import type { RequestContext } from '../../wire/messages.js'
import { storeLimits } from '../config.js'
import { DiskState } from '../context/disk-states.js'
import type { PeerOrder } from '../context/leader-choice.js'
import { LogWarming } from './log-warming.js'
import { validateDisks, validateTransfer } from './operator-guard.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'

type Shared = Pick<
  StoreShared,
  | 'config'
  | 'deps'
  | 'disks'
  | 'env'
  | 'guarded'
  | 'later'
  | 'leaderChoice'
  | 'log'
  | 'observers'
  | 'peers'
  | 'warmedLogs'
>

const noPeers: ReadonlySet<PeerId> = new Set()
const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })

/** Transfers leadership, either to a requested peer or to the best available one. */
export class HandOver {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly warming: LogWarming

  constructor(shared: Shared, turn: Turn) {
    this.#shared = shared
    this.#turn = turn
    this.warming = new LogWarming(shared)
  }

  /** A replica that has sent nothing for longer than this counts as unavailable. */
  get silentMsMax(): number {
    return 2 * this.#shared.config.electionTicksMin * this.#shared.config.tickMs
  }

  /**
   * Handles a transfer request. A region error means that this request did not move the leadership and never will. It is
   * returned only when that is certain: the target may have received TimeoutNow and campaign late.
   */
  transfer(context: RequestContext, to: StoreId, done: (error: ServerError | undefined) => void): void {
    const peer = this.#shared.peers.get(context.regionId)
    if (peer?.region === undefined) return done({ kind: 'RegionNotFound', regionId: context.regionId })
    if (!peer.isLeader) return done(peer.notLeader())
    const target = peerOnStore(peer.region, to)
    if (target === undefined || !keepsVote(target))
      return done(invalid(`region ${context.regionId} has no voter on store ${to}`))
    if (target.peerId === peer.peerId) return done(undefined)
    const refusal =
      validateTransfer(peer, target.peerId, this.#shared.env.clock.monotonicMs(), this.silentMsMax) ??
      validateDisks(peer, { kind: 'transferLeader', peer: target }, this.#shared)
    if (refusal !== undefined) return done({ kind: 'ServerIsBusy', reason: refusal, backoffMs: 1_000 })
    if (!this.handOver(peer, target))
      return done({ kind: 'ServerIsBusy', reason: 'the target lags too far behind', backoffMs: 100 })
    const startTerm = peer.node.term
    const deadlineMs = this.#shared.env.clock.monotonicMs() + storeLimits.transferTimeoutMs
    const poll = (): void => {
      const outcome = transferOutcome(peer, target.peerId, startTerm)
      if (outcome === 'done') return done(undefined)
      if (outcome === 'failed')
        return done({ kind: 'ServerIsBusy', reason: 'the target did not become the leader', backoffMs: 100 })
      const isLate = this.#shared.env.clock.monotonicMs() >= deadlineMs
      if (isLate || peer.isRemoved)
        return done({ kind: 'Undetermined', reason: 'the outcome of the leader transfer is not known yet' })
      this.#shared.later(5, poll)
    }
    this.#shared.later(5, poll)
  }

  /**
   * Starts a transfer.
   * @param isUrgent  skip warming the target's log cache
   * @returns false if a transfer would only block writes, because the target lags too far or a membership change is pending
   */
  handOver(peer: Peer, to: PeerRef, { isUrgent = false } = {}): boolean {
    peer.node.sendWithheld()
    if (peer.hasWork) this.#turn.markDirty(peer)
    const progress = peer.node.status().progress.get(to.peerId)
    // A leader that is stuck, or whose disk is degraded, may never apply the pending change.
    const canApply = !peer.isStuck && this.#shared.disks.own < DiskState.Slow
    const isBusy = canApply && peer.node.pendingConfIndex > (peer.state?.visibleIndex ?? logIndex(0))
    if (progress === undefined || isBusy || progress.match + storeLimits.transferLagEntriesMax < peer.node.lastIndex)
      return false
    // Its Raft snapshot may take long, or never come if this store cannot read it.
    if (progress.state === 'snapshot') return false
    // Even a few entries can be many bytes, in which case flow control has kept them from being sent.
    if (progress.next + storeLimits.transferUnsentEntriesMax < peer.node.committed) return false
    if (peer.isPreparingTransfer) return true
    peer.beginTransferPreparation()
    const { term } = peer.node
    const isWarming =
      !isUrgent &&
      this.warming.request(peer, to, this.silentMsMax, () => {
        peer.endTransferPreparation()
        if (peer.isLiveLeader && peer.node.term === term) this.handOver(peer, to, { isUrgent: true })
      })
    if (isWarming) return true
    let isAccepted = true
    this.#shared.observers.before('transfer', peer, () => {
      peer.endTransferPreparation()
      isAccepted = peer.isLiveLeader && peer.node.transferLeader(to.peerId) === 'ok'
      this.#turn.markDirty(peer)
    })
    return isAccepted
  }

  /**
   * Transfers to the best target: an active, undamaged voter, by the order of LeaderChoice and then by its lag.
   * @param orAny  fall back to voters with damaged rows
   * @returns the target, if a transfer started
   */
  handOverToAny(peer: Peer, orAny = true, but: ReadonlySet<PeerId> = noPeers): PeerId | undefined {
    const voters = (peer.region?.peers ?? []).filter(
      one => keepsVote(one) && one.peerId !== peer.peerId && !but.has(one.peerId),
    )
    const { progress } = peer.node.status()
    const isDamaged = (one: PeerRef): number => (peer.damagedMembers.has(one.peerId) ? 1 : 0)
    const order = this.#shared.leaderChoice.order(peer)
    const compare: PeerOrder = (left, right) => isDamaged(left) - isDamaged(right) || order(left, right)
    const able = voters.filter(one => orAny || isDamaged(one) === 0)
    const transferees = able
      .filter(one => progress.get(one.peerId)?.recentActive === true)
      .sort(
        (left, right) =>
          compare(left, right) || (progress.get(right.peerId)?.match ?? 0) - (progress.get(left.peerId)?.match ?? 0),
      )
    // Raft clears `recentActive` at each quorum check. The caller retries, so a better voter gets the time to respond again.
    const {
      env,
      config: { electionTicksMin, tickMs },
    } = this.#shared
    const isAwaited = (one: PeerRef): boolean =>
      compare(one, transferees[0]!) < 0 && peer.isAlive(one.peerId, env.clock.monotonicMs(), electionTicksMin * tickMs)
    if (transferees.length === 0 || able.some(isAwaited)) return undefined
    return transferees.find(transferee => this.handOver(peer, transferee, { isUrgent: true }))?.peerId
  }
}

/** A transfer has failed for certain once the old leader leads the next term, which invalidates its TimeoutNow (renewTerm in raft/). */
function transferOutcome(
  { node, isPreparingTransfer }: Peer,
  target: PeerId,
  startTerm: Term,
): 'done' | 'failed' | 'open' {
  if (node.lead === target && node.term > startTerm) return 'done'
  if (node.role !== 'leader' || isPreparingTransfer) return 'open'
  const isGivenUp = node.term === startTerm && node.leadTransferee !== target && !node.timeoutNowSent
  return isGivenUp || node.term === startTerm + 1 ? 'failed' : 'open'
}
