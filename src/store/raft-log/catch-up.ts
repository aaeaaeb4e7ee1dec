import { haveMajority, votes } from '../../common/cluster/region.js'
import { isUnreadable, type StorageError } from '../../common/errors.js'
import { TokenBucket } from '../../common/flow/token-bucket.js'
import { logIndex, type PeerId, type StoreId } from '../../common/ids.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { Result } from '../../common/result.js'
import type { CatchUpPace, ReadEntries } from '../../raft/config.js'
import { payloadBytes } from '../../raft/message.js'
import type { Entry } from '../../raft/types.js'
import type { StoreShared } from '../context/shared.js'
import type { Peer } from '../replica/peer.js'
import { entriesIn } from './kept-entries.js'
import { coalesced } from '../context/guard.js'

type Shared = Pick<
  StoreShared,
  'applier' | 'budget' | 'config' | 'deps' | 'env' | 'guarded' | 'later' | 'log' | 'neighbours' | 'warnUnreadable'
>

export interface CatchUpEvents {
  readonly markDirty: (peer: Peer) => void
  /** `Peer.pacedMembers` has changed. */
  readonly onPendingChanged: (peer: Peer) => void
}

/** What may be unacknowledged at a near store, over all regions. New entries and heartbeats queue behind it. */
const nearWindow = { bytes: 1 << 20, appends: 256 } as const
const windowBytes = knob('store.catch-up.window', { usual: nearWindow.bytes, least: 2_048 })
/** Urgent appends may fill this multiple of the window. */
const urgentWindows = 4
/** An entry that is uncommitted for this many ticks shows that the other followers are no working quorum. */
const uncommittedTicksMax = 3
/** An append counts as lost after this long. While the store acknowledges others it is only slow, and must not be sent more. */
const lostMs = { ifSilent: 1_000, always: 5_000 } as const
/** The size of one read. A probe is smaller, because Raft repeats it with each heartbeat. */
const bytesMax = { replicating: 1 << 20, append: 256 << 10, probe: 16 << 10 } as const
/** The work for an entry beyond that for its data, in bytes. */
const entryCostBytes = 256
const appendEntriesMax = 256
/** The reads at a time for one store's followers that lag without a probe. */
const laggingReadsMax = 8
const pollMs = 10

interface Append {
  readonly peer: Peer
  readonly to: PeerId
  readonly isProbe: boolean
  readonly firstIndex: number
  readonly lastIndex: number
  readonly cost: number
  readonly atMs: number
}

/**
 * Whether the leader still expects the follower to acknowledge an append. It does not after a rejection, a report that the follower
 * is unreachable, a change of leader, the follower's removal, or the start of a snapshot.
 */
function isAwaited({ peer, to, isProbe, firstIndex, lastIndex }: Append): boolean {
  const progress = peer.isLiveLeader ? peer.node.progressOf(to) : undefined
  if (isProbe) return progress?.state === 'probe' && progress.next === firstIndex
  return progress?.state === 'replicate' && progress.next > lastIndex
}

/** `urgent`: writes wait for the follower. */
type Priority = 'urgent' | 'paced'
const jobOf = { urgent: 'urgent', paced: 'catchUp' } as const

type Loaded = Result<readonly Entry[], StorageError>

/** A store with followers that are catching up. */
interface Recipient {
  readonly storeId: StoreId
  /** The leaders that wait to send to it, in order. */
  readonly waiting: Readonly<Record<Priority, Map<Peer, PeerId>>>
  /** The leaders whose follower on it was catching up at the last `poll`. */
  behind: ReadonlyMap<Peer, PeerId>
  /** The leaders whose next append is being read from the disk. It counts against the window, by an estimate of its size. */
  readonly reading: Map<Peer, PeerId>
  readingCost: number
  /** The reads for followers that lag without a probe, which have no cost in the window, and the leaders that wait for one. */
  readonly lagging: { reads: number; readonly waiting: Map<Peer, PeerId> }
  inFlight: Append[]
  inFlightCost: number
  acknowledgedAtMs: number
}

/**
 * Paces the old entries that a store's leaders send to followers. Otherwise a store that returns would get the backlog of all its
 * regions at once. The regions take turns, within a rate for the sender and a window for each recipient. Urgent appends go first,
 * ignore the rate, and have a larger window. Entries that are not in the log's cache are read in the background.
 *
 * A follower that lags without a probe only has its entries read here, and Raft's own window limits it. The window here ignores the time
 * of the follower's syncs, so under a heavy load it would keep a healthy follower behind.
 */
export class CatchUp {
  readonly #shared: Shared
  readonly #events: CatchUpEvents
  readonly #windowBytes: number
  readonly #bucket = new TokenBucket(() => this.#bytesPerSecond)
  readonly #recipients = new Map<StoreId, Recipient>()
  /** The leader whose turn it is, for one append, and what has been read for it. */
  #resumed: { readonly peer: Peer; readonly loaded: Loaded | undefined } | undefined
  readonly #setTimer: (delayMs: number) => void
  #written = { atMs: -Infinity, cost: 0, perSecond: 0 }
  sentBytes = 0

  constructor(shared: Shared, events: CatchUpEvents) {
    this.#shared = shared
    this.#events = events
    this.#setTimer = coalesced(shared, this.#onTimer)
    this.#windowBytes = knobValue(windowBytes, shared.env.knobs)
  }

  of(peer: Peer): CatchUpPace {
    return (to, isProbe, read) => this.#nextEntries(peer, to, isProbe, read)
  }

  /** The rate of Raft snapshots, plus that of new writes, which a follower has to outrun. */
  get #bytesPerSecond(): number {
    const { budget, config, deps } = this.#shared
    const limit = deps.snapshotRate?.bytesPerSecond ?? config.snapshotBytesPerSecond
    return Math.min(limit, budget.replicationRate('catchUp', limit)) + this.#written.perSecond
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /** Call it once a second. */
  poll(atMs: number): void {
    const { log, applier } = this.#shared
    const last = this.#written
    const cost = log.space.appendedBytes + applier.entriesApplied * entryCostBytes
    this.#written = { atMs, cost, perSecond: (1_000 * (cost - last.cost)) / Math.max(1, atMs - last.atMs) }
    for (const recipient of this.#recipients.values()) {
      const { storeId, waiting, reading } = recipient
      this.#settle(recipient)
      for (const [peer, to] of waiting.paced) if (this.#isUrgent(peer, to)) this.#enqueue(recipient, 'urgent', peer, to)
      this.#markPending(recipient)
      if (waiting.urgent.size + waiting.paced.size + reading.size + recipient.inFlight.length === 0)
        this.#recipients.delete(storeId)
    }
  }

  /**
   * Marks the followers that were catching up at two polls in a row. A pending replica can keep its leader ticking, so those on a store
   * that acknowledges nothing are left out.
   */
  #markPending(recipient: Recipient): void {
    const { waiting, reading, inFlight, acknowledgedAtMs, behind: before } = recipient
    const isReceiving = this.#nowMs - acknowledgedAtMs < lostMs.always
    const all = isReceiving
      ? [...waiting.urgent, ...waiting.paced, ...reading, ...inFlight.map(({ peer, to }) => [peer, to] as const)]
      : []
    const behind = new Map(all.filter(([peer, to]) => peer.isLiveLeader && !peer.node.isReplicating(to)))
    recipient.behind = behind
    for (const [peer, to] of before) {
      const isPending = behind.get(peer) === to
      if (isPending === peer.pacedMembers.includes(to)) continue
      peer.pacedMembers = isPending ? [...peer.pacedMembers, to] : peer.pacedMembers.filter(id => id !== to)
      if (isPending || peer.hasPendingReplicas) this.#events.onPendingChanged(peer)
    }
  }

  #nextEntries(peer: Peer, to: PeerId, isProbe: boolean, read: ReadEntries): ReturnType<CatchUpPace> {
    const isReplicating = peer.node.isReplicating(to)
    const readBytesMax = bytesMax[isReplicating ? 'replicating' : isProbe ? 'probe' : 'append']
    const recipient = this.#recipientOf(peer, to)
    if (recipient === undefined) return read(readBytesMax, appendEntriesMax)
    if (recipient.reading.get(peer) === to) return 'paced'
    const priority = this.#isUrgent(peer, to) ? 'urgent' : 'paced'
    const isFirst = recipient.waiting.urgent.size + recipient.waiting[priority].size === 0
    this.#setTimer(pollMs)
    const resumed = this.#resumed?.peer === peer ? this.#resumed : undefined
    if (!isReplicating && resumed === undefined && !(isFirst && this.#admits(recipient, priority))) {
      this.#enqueue(recipient, priority, peer, to)
      return 'paced'
    }
    this.#resumed = undefined
    try {
      if (resumed?.loaded?.ok === false) throw resumed.loaded.error
      const loaded = resumed?.loaded?.value
      if (this.#startsRead(recipient, peer, to, readBytesMax, loaded)) return 'paced'
      if (isReplicating) return read(readBytesMax, appendEntriesMax, loaded)
      const entries = this.#shared.budget.run(jobOf[priority], () => read(readBytesMax, appendEntriesMax, loaded))
      if (entries !== 'compacted') this.#onSent(recipient, priority, { peer, to, isProbe }, entries)
      return entries
    } catch (error) {
      if (!isUnreadable(error)) throw error
      // The leader's rows are intact, so a snapshot replaces the entries.
      this.#shared.warnUnreadable(peer.regionId, error)
      return 'compacted'
    }
  }

  /** Starts to read the follower's next entries, unless they are `loaded` or in the cache. */
  #startsRead(recipient: Recipient, peer: Peer, to: PeerId, readBytesMax: number, loaded?: readonly Entry[]): boolean {
    const { log } = this.#shared
    const [id, { next }] = [peer.regionId, peer.node.progressOf(to)!]
    const count = Math.min(appendEntriesMax, log.firstCached(id) - next)
    if (count <= 0 || loaded?.[0]?.index === next) return false
    const lagging = peer.node.isReplicating(to) ? recipient.lagging : undefined
    if (lagging?.reads === laggingReadsMax) {
      lagging.waiting.set(peer, to)
      return true
    }
    const bytes = Math.ceil(Math.min(readBytesMax, (count * log.entryBytes(id)) / entriesIn(log, id)))
    const cost = lagging === undefined ? bytes + count * entryCostBytes : 0
    log.entriesLater(id, logIndex(next), logIndex(next + count), readBytesMax, result => {
      recipient.reading.delete(peer)
      recipient.readingCost -= cost
      this.#shared.guarded(() => {
        if (lagging !== undefined) this.#passOnRead(recipient)
        this.#resume(peer, to, result)
      })
    })
    recipient.reading.set(peer, to)
    recipient.readingCost += cost
    if (lagging !== undefined) lagging.reads++
    return true
  }

  #passOnRead(recipient: Recipient): void {
    const { lagging } = recipient
    lagging.reads--
    for (const [peer, to] of lagging.waiting) {
      if (lagging.reads === laggingReadsMax) return
      lagging.waiting.delete(peer)
      if (!peer.isLiveLeader || peer.node.isReplicating(to)) this.#resume(peer, to)
      else {
        // It has been probed meanwhile, so the window and the rate apply.
        this.#enqueue(recipient, this.#isUrgent(peer, to) ? 'urgent' : 'paced', peer, to)
        this.#setTimer(pollMs)
      }
    }
  }

  #enqueue({ waiting }: Recipient, priority: Priority, peer: Peer, to: PeerId): void {
    waiting[priority === 'urgent' ? 'paced' : 'urgent'].delete(peer)
    waiting[priority].set(peer, to)
  }

  #onSent(
    recipient: Recipient,
    priority: Priority,
    append: Pick<Append, 'peer' | 'to' | 'isProbe'>,
    entries: readonly Entry[],
  ): void {
    const bytes = payloadBytes(entries)
    const cost = bytes + entries.length * entryCostBytes
    const atMs = this.#nowMs
    this.sentBytes += bytes
    this.#shared.budget.chargeBytes(jobOf[priority], cost)
    if (priority === 'paced') {
      this.#bucket.take(cost, atMs)
      this.#shared.deps.snapshotRate?.onUsed(cost)
    }
    recipient.inFlight.push({ ...append, firstIndex: entries[0]!.index, lastIndex: entries.at(-1)!.index, cost, atMs })
    recipient.inFlightCost += cost
  }

  /** Whether writes wait for the follower: for a quorum, for a leader transfer to it, or for a merge. */
  #isUrgent(peer: Peer, to: PeerId): boolean {
    const { node, region, pending, driver } = peer
    if (node.leadTransferee === to || peer.isFreezing || peer.isMerging) return true
    if (region?.peers.some(one => one.peerId === to && votes(one)) !== true) return false
    const { electionTicksMin, tickMs } = this.#shared.config
    const proposedAtMs = pending.proposedAt(logIndex(node.committed + 1), node.term) ?? Infinity
    const isLate = driver.now() - proposedAtMs > uncommittedTicksMax * tickMs + this.#shared.neighbours.farthestMs
    // A proposal is pending until it is applied, but no follower can speed up one that is committed.
    if (isLate && node.lastIndex > node.committed) return true
    const isCurrent = (id: PeerId): boolean =>
      id !== to && node.isReplicating(id) && peer.isAlive(id, this.#nowMs, electionTicksMin * tickMs)
    return !haveMajority(region.peers, ({ peerId }) => peerId === peer.peerId || isCurrent(peerId))
  }

  #recipientOf(peer: Peer, to: PeerId): Recipient | undefined {
    const storeId = peer.peerRef(to)?.storeId
    if (storeId === undefined) return undefined
    let recipient = this.#recipients.get(storeId)
    if (recipient === undefined) {
      const waiting = { urgent: new Map<Peer, PeerId>(), paced: new Map<Peer, PeerId>() }
      const window = { reading: new Map<Peer, PeerId>(), readingCost: 0, inFlight: [], inFlightCost: 0 }
      const lagging = { reads: 0, waiting: new Map<Peer, PeerId>() }
      recipient = { storeId, waiting, behind: new Map(), lagging, acknowledgedAtMs: -Infinity, ...window }
      this.#recipients.set(storeId, recipient)
    }
    return recipient
  }

  #admits({ storeId, reading, readingCost, inFlight, inFlightCost }: Recipient, priority: Priority): boolean {
    const cost = readingCost + inFlightCost
    // The window holds twice what the rate allows until an acknowledgement is noticed.
    const roundTripBytes = (this.#bytesPerSecond * (this.#shared.neighbours.rttMs(storeId) + pollMs)) / 1_000
    const windows = Math.max(1, (2 * roundTripBytes) / nearWindow.bytes) * (priority === 'urgent' ? urgentWindows : 1)
    if (reading.size + inFlight.length >= windows * nearWindow.appends) return false
    if (priority === 'urgent') return cost < windows * nearWindow.bytes
    const waitMs = this.#bucket.waitMs(this.#nowMs) + this.#shared.budget.waitMs('catchUp')
    return cost < windows * this.#windowBytes && waitMs === 0
  }

  #settle(recipient: Recipient): void {
    const nowMs = this.#nowMs
    const open = recipient.inFlight.filter(({ peer, to, lastIndex }) => peer.node.matchOf(to) < lastIndex)
    if (open.length < recipient.inFlight.length) recipient.acknowledgedAtMs = nowMs
    const waitMs = nowMs - recipient.acknowledgedAtMs < lostMs.ifSilent ? lostMs.always : lostMs.ifSilent
    recipient.inFlight = open.filter(append => isAwaited(append) && nowMs - append.atMs < waitMs)
    recipient.inFlightCost = recipient.inFlight.reduce((sum, { cost }) => sum + cost, 0)
    for (const append of open) if (!isAwaited(append)) this.#repeatTurn(recipient, append.peer)
  }

  /** A leader whose append was rejected goes first. Otherwise no follower would advance until all regions had been probed. */
  #repeatTurn(recipient: Recipient, peer: Peer): void {
    const priority = recipient.waiting.urgent.has(peer) ? 'urgent' : 'paced'
    const to = recipient.waiting[priority].get(peer)
    if (to === undefined || !this.#admits(recipient, priority)) return
    recipient.waiting[priority].delete(peer)
    this.#resume(peer, to)
  }

  readonly #onTimer = (): void => {
    for (const recipient of this.#recipients.values()) this.#settle(recipient)
    this.#resumeSome('urgent')
    this.#resumeSome('paced')
  }

  #resumeSome(priority: Priority): void {
    // A recipient that is served moves to the end of the map, where this loop meets it again.
    for (const [id, recipient] of this.#recipients) {
      const [next] = recipient.waiting[priority]
      if (next === undefined) continue
      if (!this.#admits(recipient, priority)) {
        this.#setTimer(pollMs)
        continue
      }
      this.#recipients.delete(id)
      this.#recipients.set(id, recipient)
      recipient.waiting[priority].delete(next[0])
      this.#resume(...next)
    }
  }

  #resume(peer: Peer, to: PeerId, loaded?: Loaded): void {
    if (!peer.runsRaft) return
    this.#resumed = { peer, loaded }
    peer.node.resumeAppends(to)
    this.#resumed = undefined
    // Also without a message: a quiet leader that has left the queue needs ticks again.
    this.#events.markDirty(peer)
  }
}
