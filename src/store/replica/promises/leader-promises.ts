import { assert } from '../../../common/assert.js'
import { haveMajority, isJoint, votes, type PeerRef } from '../../../common/cluster/region.js'
import { logIndex, type PeerId, type RegionId, type StoreId, type Term } from '../../../common/ids.js'
import { DiskState } from '../../../meta/conditions.js'
import type { RawNode } from '../../../raft/raw-node.js'
import type { Notice } from '../../../wire/lease-heartbeat.js'
import type { ReplicaState } from '../apply/applier.js'
import type { FollowerPromise, SupportReceived } from './support-received.js'
import type { TickRation } from './tick-ration.js'

/** A follower that has acknowledged no entry may be waiting for a Raft snapshot. Its promise is requested only once in this many ticks. */
const requestTicks = 10
/**
 * A follower on a full or hung disk is *stalled* once it has lagged for this many ticks without any progress. One without a promise gets
 * time for several requests, which it refuses while it is uninitialized or does not exist.
 */
const stallTicks = { promised: 10, unpromised: 3 * requestTicks } as const

const noPromises: readonly FollowerPromise[] = []

const isStalled = ({ status, stalledTicks }: FollowerPromise): boolean =>
  stalledTicks >= (status === 'granted' ? stallTicks.promised : stallTicks.unpromised)

/** The parts of a Peer that this file needs. */
interface Leader {
  readonly regionId: RegionId
  readonly node: RawNode
  readonly state: ReplicaState | undefined
  readonly hasOwnWork: boolean
  readonly damagedMembers: ReadonlySet<PeerId>
  readonly lastContactMs: ReadonlyMap<PeerId, number>
  noteAlive(id: PeerId, atMs: number): void
}

/**
 * The promises that a leader has in one term. A quorum of them is a lease, and lets the leader be *quiet*: its Raft node gets no
 * ticks, and so sends no heartbeats. A quiet leader still replicates. It wakes only if a tick finds that work unfinished.
 */
export class LeaderPromises {
  readonly regionId: RegionId
  readonly #leader: Leader
  readonly #term: Term
  #members: readonly PeerRef[] = []
  #promises: readonly FollowerPromise[] = []
  /** Those of the voters. */
  #voting: readonly FollowerPromise[] = noPromises
  #isQuiet = false
  /** The last log index when the leader was last found to have no work. */
  #quietIndex = 0
  /** The followers that were then waiting for their turn to catch up (raft-log/catch-up.ts). */
  #paced: readonly FollowerPromise[] = noPromises
  /** The ticks since the leader's last turn, while it is awake. */
  #waitedTicks = 0
  #reviews = 0
  /** The commit index at the last review. */
  #committed = 0
  #isReleased = false
  /** The argument of `untilMs`, for `ackedIndex`. */
  #readMs = -1

  constructor(leader: Leader) {
    this.regionId = leader.regionId
    this.#leader = leader
    this.#term = leader.node.term
  }

  /** Whether the replica still leads the term of these promises. */
  get isCurrent(): boolean {
    const { node } = this.#leader
    return node.role === 'leader' && node.term === this.#term
  }
  get isQuiet(): boolean {
    return this.#isQuiet && this.isCurrent
  }
  get needsTick(): boolean {
    if (!this.isQuiet || this.#leader.node.lastIndex !== this.#quietIndex || this.#leader.hasOwnWork) return true
    return !this.#paced.every(this.#awaitsPace)
  }

  readonly #awaitsPace = ({ follower }: FollowerPromise): boolean =>
    this.#leader.node.progressOf(follower)?.awaitsPace === true

  /**
   * The end of the lease; -Infinity without a quorum of promises. It is not cached, so it always follows the applied configuration.
   * @param readMs  the time of a read's timestamp. Only the stores that know a horizon above it count.
   */
  // Hot path: measure changes with bench regions spread.
  untilMs(readMs = -1): number {
    this.#readMs = readMs
    return this.isCurrent ? this.#leader.node.quorumValue(this) : -Infinity
  }

  get hasQuorum(): boolean {
    return this.untilMs() > -Infinity
  }

  /** For `quorumValue`: the time until which a voter elects no other leader. */
  ackedIndex(id: number): number {
    if (id === this.#leader.node.id) return Infinity
    for (const { follower, status, support } of this.#promises)
      if (follower === id && status === 'granted' && this.#readMs < support.horizonMs) return support.untilMs
    return -Infinity
  }

  /** The last heartbeat of this store to which, or to a later one, the stores of a quorum of promises have responded. */
  get confirmedSequence(): number {
    return this.isCurrent ? this.#leader.node.quorumValue(this.#responses) : 0
  }

  readonly #responses = {
    ackedIndex: (id: number): number => {
      if (id === this.#leader.node.id) return Infinity
      for (const { follower, status, support } of this.#promises)
        if (follower === id) return status === 'granted' ? support.respondedSequence : 0
      return 0
    },
  }

  /** Requests a heartbeat to the store of each voter that has promised. Until a change of members is reviewed, any may be a voter. */
  requestRound(): void {
    const asked = this.#leader.state?.region.peers === this.#members ? this.#voting : this.#promises
    for (const { status, support } of asked) if (status === 'granted') support.requestRound()
  }

  /** Call it before each tick. It requests the missing promises. @returns whether the leader skips the tick */
  review(members: readonly PeerRef[], supportOf: (id: StoreId) => SupportReceived, ration: TickRation): boolean {
    const { node } = this.#leader
    assert(
      this.isCurrent && !this.#isReleased,
      'only the leader of their term requests promises, until it releases them',
    )
    if (members !== this.#members) this.#follow(members, supportOf)
    this.#reviewStalls()
    const asksAll = this.#reviews++ % requestTicks === 0
    for (const promise of this.#promises)
      if (promise.status === 'none' && (promise.match > 0 || asksAll) && !isStalled(promise))
        promise.support.notify(promise)
    if (!this.#isSettled()) {
      this.wake({ isUrgent: false })
      return this.#awaitsTurn(ration)
    }
    // Even without new entries: a follower may have caught up, and its last notice had a lower commit index.
    if (!this.#isQuiet || node.lastIndex !== this.#quietIndex || this.#paced.length > 0)
      for (const promise of this.#promises)
        if (promise.status === 'granted' || !isStalled(promise)) promise.support.notify(promise)
    this.#quietIndex = node.lastIndex
    this.#paced = this.#promises.some(this.#awaitsPace) ? this.#promises.filter(this.#awaitsPace) : noPromises
    this.#isQuiet = true
    this.#waitedTicks = 0
    this.#reportActivity()
    return true
  }

  /** Stops repeating appends to the stalled followers, unless the region cannot commit without them. */
  #reviewStalls(): void {
    const { node } = this.#leader
    const isCommitting = node.committed === node.lastIndex || node.committed > this.#committed
    this.#committed = node.committed
    for (const promise of this.#promises) {
      const match = node.matchOf(promise.follower)
      promise.stalledTicks = match === promise.match && this.#isHeldUpByDisk(promise) ? promise.stalledTicks + 1 : 0
      promise.match = match
      node.reportStalled(promise.follower, isCommitting && isStalled(promise))
    }
  }

  /**
   * A stalled follower that campaigns has been initialized since it refused to promise, as by a late split.
   * @returns whether the leader needs ticks for it
   */
  onPreVote(from: PeerId): boolean {
    const promise = this.#promises.find(({ follower }) => follower === from)
    if (promise === undefined || !isStalled(promise)) return false
    promise.stalledTicks = 0
    this.wake({ isUrgent: true })
    return true
  }

  /** A store that is only below its reserve accepts entries, but no Raft snapshot. */
  #isHeldUpByDisk({ follower, support: { diskState, isInContact } }: FollowerPromise): boolean {
    if (diskState < DiskState.Full || !isInContact) return false
    const need = this.#leader.node.needOf(follower)
    return need === 'snapshot' || (need === 'entries' && diskState > DiskState.Full)
  }

  /** Whether a leader that is awake must skip this tick. Its quorum check then relies on the stores' heartbeats. */
  #awaitsTurn(ration: TickRation): boolean {
    const mayWait =
      this.#leader.node.leadTransferee === 0 &&
      this.#promises.every(({ status, support }) => status === 'granted' || !support.isInContact) &&
      this.hasQuorum
    if (!mayWait || ration.grants(this.#waitedTicks + 1)) {
      this.recordContacts()
      this.#waitedTicks = 0
      return false
    }
    this.#waitedTicks++
    this.#reportActivity()
    return true
  }

  #follow(members: readonly PeerRef[], supportOf: (id: StoreId) => SupportReceived): void {
    const known = this.#promises
    for (const promise of known)
      if (!members.some(({ peerId }) => peerId === promise.follower)) promise.support.release(promise)
    this.#members = members
    this.#promises = members
      .filter(({ peerId }) => peerId !== this.#leader.node.id)
      .map(
        ({ peerId: follower, storeId }): FollowerPromise =>
          known.find(one => one.follower === follower) ?? {
            leader: this,
            follower,
            support: supportOf(storeId),
            status: 'none',
            match: 0,
            stalledTicks: 0,
          },
      )
    for (const promise of this.#promises) promise.support.add(promise)
    this.#voting = this.#promises.filter(({ follower }) => members.some(one => one.peerId === follower && votes(one)))
  }

  /**
   * Whether no work is pending, a quorum has promised, and each follower in contact is stalled, or has promised and either has the whole
   * log or waits for its turn to catch up.
   */
  #isSettled(): boolean {
    const { node, state, hasOwnWork, damagedMembers } = this.#leader
    if (hasOwnWork || node.timeoutNowSent || state?.visibleIndex !== node.lastIndex || isJoint(this.#members))
      return false
    for (const promise of this.#promises) {
      const { follower, status, support } = promise
      if (!support.isInContact) continue
      if (damagedMembers.has(follower)) return false
      if (isStalled(promise)) continue
      if (status !== 'granted' || !(node.isCaughtUp(follower) || this.#awaitsPace(promise))) return false
    }
    return this.hasQuorum
  }

  /** Restarts Raft's timers. @param isUrgent  send heartbeats at the next tick, and not only if the work outlasts their interval */
  wake({ isUrgent }: { readonly isUrgent: boolean }): void {
    if (!this.isQuiet) return
    this.recordContacts()
    this.#reportActivity()
    this.#isQuiet = false
    if (isUrgent) this.#leader.node.resume()
    else this.#leader.node.restartTimers()
  }

  /**
   * Steps down unless a quorum responds. Call it when a follower's store has lost contact.
   *
   * Raft's own check would be late for a leader that woke during the silence: waking restarted its timer, and counted the stores
   * that were still in contact as active. It remains the only check while a quorum sends Raft messages.
   */
  checkQuorum(): void {
    const { node, lastContactMs } = this.#leader
    const isResponsive = ({ peerId }: PeerRef): boolean =>
      this.#promises.every(
        ({ follower, support }) =>
          follower !== peerId || support.isInContact || support.isRecent(lastContactMs.get(peerId) ?? -Infinity),
      )
    if (!this.isCurrent || (!this.isQuiet && haveMajority(this.#members, isResponsive))) return
    this.wake({ isUrgent: true })
    this.#reportActivity()
    node.checkQuorum()
  }

  /** A leader that skips ticks gets no Raft responses. A promised or stalled follower then counts as responding whenever its store does. */
  recordContacts(): void {
    if (!this.#isQuiet && this.#waitedTicks === 0) return
    for (const promise of this.#promises)
      if (promise.status === 'granted' || isStalled(promise))
        this.#leader.noteAlive(promise.follower, promise.support.respondedAtMs)
  }

  #reportActivity(): void {
    for (const { follower, support } of this.#promises) this.#leader.node.reportActive(follower, support.isInContact)
  }

  /** The commit index stops at what is visible here, so that no follower learns of its removal too early (replica/removals.ts). */
  noticeFor(follower: PeerId): Notice | undefined {
    if (!this.isCurrent) return undefined
    const { node, state } = this.#leader
    const commit = logIndex(Math.min(node.matchOf(follower), state?.visibleIndex ?? 0))
    assert(commit <= node.committed, 'a notice commits only what its leader has committed')
    return { regionId: this.regionId, leader: node.id, follower, term: this.#term, commit }
  }

  /** Ends the lease, and releases the followers. Call it when the replica has stopped leading this term. */
  release(): void {
    for (const promise of this.#promises) promise.support.release(promise)
    this.#promises = this.#voting = noPromises
    this.#isReleased = true
  }
}
