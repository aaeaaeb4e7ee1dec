import { haveMajority } from '../../common/cluster/region.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import type { PeerId, StoreId } from '../../common/ids.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { CatchUpPace } from '../../raft/config.js'
import { payloadBytes } from '../../raft/message.js'
import type { Entry } from '../../raft/types.js'
import type { StoreShared } from '../shared.js'
import { background } from '../snapshot/snapshot-pace.js'
import type { Peer } from './peer.js'

type Shared = Pick<StoreShared, 'config' | 'env' | 'foreground' | 'later' | 'log'>

/** The unacknowledged bytes to one store, over all regions. New entries and heartbeats queue behind them. */
const windowBytes = knob('store.catch-up.window', { usual: 1 << 20, least: 2_048 })
const windowAppendsMax = 256
/** An append counts as lost after this long. While the store acknowledges others it is only slow, and must not be sent more. */
const lostMs = { ifSilent: 1_000, always: 5_000 } as const
/** An append is read from disk on the event loop. A probe is smaller still, because Raft repeats it with each heartbeat. */
const bytesMax = { append: 256 << 10, probe: 16 << 10 } as const
/** The work for an entry beyond that for its data, in bytes. */
const entryCostBytes = 256
const pollMs = 10

interface Append {
  readonly peer: Peer
  readonly to: PeerId
  readonly lastIndex: number
  readonly cost: number
  readonly atMs: number
}

/** A store with followers that are catching up. */
interface Recipient {
  /** The leaders that wait to send to it, in order. */
  readonly waiting: Map<Peer, PeerId>
  inFlight: Append[]
  inFlightCost: number
  acknowledgedAtMs: number
}

/**
 * Paces the old entries that a store's leaders send to followers. Otherwise a store that returns would get the backlog of all its
 * regions at once. The regions take turns, within a rate for the sender and a window for each recipient.
 */
export class CatchUp {
  readonly #shared: Shared
  readonly #markDirty: (peer: Peer) => void
  readonly #windowBytes: number
  readonly #bucket = new TokenBucket(() => this.#bytesPerSecond)
  readonly #recipients = new Map<StoreId, Recipient>()
  /** The leader whose turn it is. */
  #resumed: Peer | undefined
  #isTimerSet = false
  #appended = { atMs: -Infinity, bytes: 0, perSecond: 0 }
  sentBytes = 0

  constructor(shared: Shared, markDirty: (peer: Peer) => void) {
    this.#shared = shared
    this.#markDirty = markDirty
    this.#windowBytes = knobValue(windowBytes, shared.env.knobs)
  }

  of(peer: Peer): CatchUpPace {
    return new PeerPace(this, peer)
  }

  /** The rate of Raft snapshots, plus that of new writes, which a follower has to outrun. */
  get #bytesPerSecond(): number {
    const { config, foreground } = this.#shared
    const share = foreground.hasClients ? background.share : 1
    return Math.max(background.bytesMin, share * config.snapshotBytesPerSecond) + this.#appended.perSecond
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  poll(atMs: number): void {
    const [last, bytes] = [this.#appended, this.#shared.log.space.appendedBytes]
    this.#appended = { atMs, bytes, perSecond: (1_000 * (bytes - last.bytes)) / Math.max(1, atMs - last.atMs) }
    for (const [id, recipient] of this.#recipients) {
      this.#settle(recipient)
      if (recipient.waiting.size + recipient.inFlight.length === 0) this.#recipients.delete(id)
    }
  }

  allowance(peer: Peer, to: PeerId, isProbe: boolean): number {
    const recipient = this.#recipientOf(peer, to)
    if (recipient === undefined || this.#isUrgent(peer, to)) return Infinity
    if (peer === this.#resumed || (recipient.waiting.size === 0 && this.#admits(recipient)))
      return isProbe ? bytesMax.probe : bytesMax.append
    recipient.waiting.set(peer, to)
    this.#setTimer()
    return 0
  }

  onSent(peer: Peer, to: PeerId, entries: readonly Entry[]): void {
    const bytes = payloadBytes(entries)
    this.sentBytes += bytes
    const recipient = this.#recipientOf(peer, to)
    if (recipient === undefined || this.#isUrgent(peer, to)) return
    const [cost, atMs] = [bytes + entries.length * entryCostBytes, this.#nowMs]
    this.#bucket.take(cost, atMs)
    recipient.inFlight.push({ peer, to, lastIndex: entries.at(-1)!.index, cost, atMs })
    recipient.inFlightCost += cost
  }

  /** Whether writes wait for the follower: for a quorum, a leader transfer or a merge. */
  #isUrgent(peer: Peer, to: PeerId): boolean {
    if (peer.isHandingOver || peer.isPreparingTransfer || peer.isMerging) return true
    const { electionTicksMin, tickMs } = this.#shared.config
    const isCurrent = (id: PeerId): boolean =>
      id !== to && peer.node.isReplicating(id) && peer.isAlive(id, this.#nowMs, electionTicksMin * tickMs)
    return !haveMajority(peer.region!.peers, ({ peerId }) => peerId === peer.peerId || isCurrent(peerId))
  }

  #recipientOf(peer: Peer, to: PeerId): Recipient | undefined {
    const storeId = peer.peerRef(to)?.storeId
    if (storeId === undefined) return undefined
    let recipient = this.#recipients.get(storeId)
    if (recipient === undefined)
      this.#recipients.set(
        storeId,
        (recipient = { waiting: new Map(), inFlight: [], inFlightCost: 0, acknowledgedAtMs: -Infinity }),
      )
    return recipient
  }

  #admits({ inFlight, inFlightCost }: Recipient): boolean {
    const hasSpace = inFlightCost < this.#windowBytes && inFlight.length < windowAppendsMax
    return hasSpace && this.#bucket.waitMs(this.#nowMs) === 0
  }

  #settle(recipient: Recipient): void {
    const nowMs = this.#nowMs
    const open = recipient.inFlight.filter(({ peer, to, lastIndex }) => peer.node.matchOf(to) < lastIndex)
    if (open.length < recipient.inFlight.length) recipient.acknowledgedAtMs = nowMs
    const waitMs = nowMs - recipient.acknowledgedAtMs < lostMs.ifSilent ? lostMs.always : lostMs.ifSilent
    recipient.inFlight = open.filter(({ peer, atMs }) => peer.isLiveLeader && nowMs - atMs < waitMs)
    recipient.inFlightCost = recipient.inFlight.reduce((sum, { cost }) => sum + cost, 0)
  }

  #setTimer(): void {
    if (this.#isTimerSet) return
    this.#isTimerSet = true
    this.#shared.later(pollMs, () => {
      this.#isTimerSet = false
      this.#resumeSome()
    })
  }

  #resumeSome(): void {
    for (const recipient of this.#recipients.values()) this.#settle(recipient)
    // A recipient that is served moves to the end of the map, where this loop meets it again.
    for (const [id, recipient] of this.#recipients) {
      const [next] = recipient.waiting
      if (next === undefined) continue
      if (!this.#admits(recipient)) {
        this.#setTimer()
        continue
      }
      this.#recipients.delete(id)
      this.#recipients.set(id, recipient)
      this.#resume(recipient, ...next)
    }
  }

  #resume({ waiting }: Recipient, peer: Peer, to: PeerId): void {
    waiting.delete(peer)
    if (!peer.runsRaft) return
    this.#resumed = peer
    peer.node.resumeAppends(to)
    this.#resumed = undefined
    if (peer.hasWork) this.#markDirty(peer)
  }
}

class PeerPace implements CatchUpPace {
  constructor(
    readonly catchUp: CatchUp,
    readonly peer: Peer,
  ) {}

  allowance(to: PeerId, isProbe: boolean): number {
    return this.catchUp.allowance(this.peer, to, isProbe)
  }
  onSent(to: PeerId, entries: readonly Entry[]): void {
    this.catchUp.onSent(this.peer, to, entries)
  }
}
