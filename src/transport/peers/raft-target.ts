import { copyBytes } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import { knobValues } from '../../common/knobs.js'
import { encodeRaft } from '../../wire/codec.js'
import type { FrameError, FrameReader } from '../../wire/frame.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import type { Hello, RaftEnvelope } from '../../wire/messages.js'
import { envelopeBytes } from '../../wire/raft-block.js'
import { hasSteadyFrames } from '../../wire/segments.js'
import { encodeSteady, encodeSteadyInParts } from '../../wire/steady-frame.js'
import { Backoff } from '../outgoing/backoff.js'
import type { Incarnations } from '../auth/incarnations.js'
import type { Counters } from '../counters.js'
import { nodeMismatch, staleText, type ClusterSecret } from '../auth/handshake.js'
import { senderKnobs, transportLimits, type SenderLimits } from '../limits.js'
import { Link, type LinkOwner } from '../outgoing/link.js'
import { LinkLog } from '../link-log.js'
import type { PeerPath } from './peer-path.js'
import type { PeerPaths } from './peer-paths.js'
import type { QueueBudget } from './queue-budget.js'
import { AppendQueues } from '../segments/append-queues.js'
import type { Compression } from '../segments/compression.js'
import { mediumBytesMax, smallBytesMax, type SegmentSender } from '../segments/segment-sender.js'
import type { StaggeredEnds } from '../segments/staggered-ends.js'

export interface RaftTargetParts {
  readonly env: Env
  readonly hello: () => Hello
  readonly secret: ClusterSecret
  readonly incarnations: Incarnations | undefined
  readonly addressOf: (to: StoreId) => string | undefined
  readonly hold: ((release: () => void, address: string | undefined) => void) | undefined
  readonly counters: Counters
  readonly paths: PeerPaths
  readonly compression: Compression | undefined
  /** The buffer for encoding frames. All targets share it, for one frame at a time. */
  readonly writer: FrameWriter
  readonly ends: StaggeredEnds
  readonly budget: QueueBudget
  readonly onUp: (to: StoreId, theirs: Hello) => void
  readonly onDown: (to: StoreId) => void
  readonly onSuperseded: () => void
}

const dropped = (reason: string): string => `transport_raft_dropped_total{reason="${reason}"}`
const droppedDown = dropped('down')
const droppedFull = dropped('full')
const droppedOversize = dropped('oversize')
const droppedRepeat = dropped('repeat')
const sentEnvelopes = 'transport_raft_envelopes_sent_total'
const sentFrames = 'transport_raft_frames_sent_total'
const sentBytes = 'transport_raft_sent_bytes_total'
const linkUps = 'transport_raft_link_ups_total'
const linkDowns = 'transport_raft_link_downs_total'
export const raftCounterNames = [
  droppedDown,
  droppedFull,
  droppedOversize,
  droppedRepeat,
  sentEnvelopes,
  sentFrames,
  sentBytes,
  linkUps,
  linkDowns,
]

/** A generous bound for the frame header, table and list around one envelope. */
const frameOverheadBytes = 256
const envelopeBytesMax = limits.frameBytesMax - frameOverheadBytes

/**
 * The connection and queue for Raft messages to one store. On a fast local path all messages are sent in order. On any other, appends
 * wait in AppendQueues, and votes, heartbeats and responses overtake them. Large entries and snapshots are dropped when the queue is
 * half full, small ones at three quarters, and other messages when it is full. The budget of all queues may refuse them earlier.
 */
export class RaftTarget implements LinkOwner {
  /** Whether this target is in RaftLinks' list of targets to flush. */
  isDirty = false
  readonly #parts: RaftTargetParts
  readonly #env: Env
  readonly #limits: SenderLimits
  readonly #backoff: Backoff
  readonly #path: PeerPath
  /** The queues of paced appends. Set while the link is ready, if it supports segments. */
  #appends: AppendQueues | undefined
  #log: LinkLog | undefined
  #link: Link | undefined
  /** The link whose messages wait for the node's `hold`. */
  #held: Link | undefined
  #leave: (() => void) | undefined
  #dialTimer: Timer | undefined
  #queue: RaftEnvelope[] = []
  #sizes: number[] = []
  #queueBytes = 0
  /** The socket's buffered bytes at the last flush, which is an upper bound until more is sent. */
  #bufferedBytes = 0
  #wantedUntilMs = 0
  /** Whether the other node accepts steady frames. */
  #takesSteady = false
  #isClosed = false

  constructor(
    readonly to: StoreId,
    parts: RaftTargetParts,
  ) {
    this.#parts = parts
    this.#env = parts.env
    this.#limits = knobValues(senderKnobs, parts.env.knobs)
    this.#backoff = new Backoff(parts.env)
    this.#path = parts.paths.to(to)
    parts.budget.add(this)
  }

  get isUp(): boolean {
    return this.#link !== undefined && this.#link.isReady
  }

  /** When a backlog of messages last moved. */
  get backloggedAtMs(): number {
    return this.#link?.segments?.backloggedAtMs ?? -Infinity
  }

  queuedBytes(): number {
    return this.#queueBytes + (this.#appends?.bytes ?? 0) + (this.#link?.bufferedBytes() ?? 0)
  }

  /** @returns false if the message was dropped */
  send(envelope: RaftEnvelope): boolean {
    const bytes = envelopeBytes(envelope)
    if (bytes > envelopeBytesMax) return this.#drop(droppedOversize)
    if (this.isUp) {
      if (!this.#hasCapacity(envelope, bytes)) return this.#drop(droppedFull)
      this.#push(envelope, bytes)
      return true
    }
    this.redial()
    if (this.#link === undefined) return this.#drop(droppedDown)
    this.#push(envelope, bytes)
    this.#keepNewest()
    return true
  }

  /** Dials until the connection is up, or for `raftWantedMs`. */
  redial(): void {
    this.#wantedUntilMs = this.#env.clock.monotonicMs() + transportLimits.raftWantedMs
    this.#dialWhenDue()
  }

  flush(): void {
    const link = this.#link
    if (link === undefined || !link.isReady || link === this.#held || this.#queue.length === 0) return
    if (this.#appends !== undefined) this.#divert(this.#appends)
    let from = 0
    while (from < this.#queue.length && this.isUp) {
      const to = this.#frameEnd(from)
      this.#sendFrame(link, from === 0 && to === this.#queue.length ? this.#queue : this.#queue.slice(from, to))
      from = to
    }
    this.#clearQueue()
    link.segments?.pump()
    this.#bufferedBytes = link.isReady ? link.bufferedBytes() : 0
  }

  close(): void {
    this.#isClosed = true
    this.#dialTimer?.cancel()
    this.#link?.close('closed by its owner')
    this.#link = this.#appends = undefined
    this.#leave?.()
    this.#clearQueue()
  }

  // ---- LinkOwner

  /** The address may now belong to another store, and either side may have been superseded by a newer incarnation. */
  refuses(theirs: Hello): string | undefined {
    const { incarnations, hello, onSuperseded } = this.#parts
    const ours = hello()
    const mismatch = nodeMismatch({ role: ours.role, nodeId: this.to }, theirs)
    if (mismatch !== undefined) return mismatch
    if (theirs.newerIncarnation !== undefined && theirs.newerIncarnation > (ours.incarnation ?? Infinity)) {
      onSuperseded()
      return staleText(ours)
    }
    return incarnations?.newerThan(theirs) === undefined ? undefined : staleText(theirs)
  }

  onReady(theirs: Hello): void {
    this.#leave = this.#parts.incarnations?.enter(theirs, () => {
      this.#dropLink(staleText(theirs))
    })
    this.#takesSteady = hasSteadyFrames(theirs)
    const segments = this.#link?.segments
    this.#appends = segments && this.#queuesOn(segments)
    this.#parts.counters.add(linkUps)
    this.#parts.onUp(this.to, theirs)
    const link = (this.#held = this.#link)
    const release = (): void => {
      if (this.#held !== link) return
      this.#held = undefined
      this.flush()
    }
    if (this.#parts.hold === undefined) release()
    else this.#parts.hold(release, this.#parts.addressOf(this.to))
  }

  /** Raft frames have no responses, so any incoming frame is an error. */
  onFrame(frame: FrameReader): FrameError | undefined {
    return { kind: 'UnknownKind', frameKind: frame.kind }
  }

  #dropLink(reason: string): void {
    this.#link?.close(reason)
    this.onDown(reason, 1)
  }

  onDown(reason: string, aliveMs: number): void {
    this.#link = undefined
    this.#leave?.()
    this.#bufferedBytes = 0
    this.#parts.counters.add(droppedDown, this.#queue.length + (this.#appends?.count ?? 0))
    this.#appends = undefined
    this.#clearQueue()
    this.#backoff.onDown(aliveMs)
    if (aliveMs > 0) {
      this.#env.log('info', 'transport.raft-link-down', { store: this.to, reason })
      this.#parts.counters.add(linkDowns)
      this.#parts.onDown(this.to)
      this.#wantedUntilMs = this.#env.clock.monotonicMs() + transportLimits.raftWantedMs
    }
    this.#dialWhenDue()
  }

  expectsResponses(): boolean {
    return true
  }

  // ---- dialling

  #dialWhenDue(): void {
    if (this.#isClosed || this.#link !== undefined || this.#dialTimer !== undefined) return
    if (this.#env.clock.monotonicMs() > this.#wantedUntilMs) return
    const waitMs = this.#backoff.waitMs()
    if (waitMs <= 0) return this.#dial()
    this.#dialTimer = this.#env.setTimer(waitMs, () => {
      this.#dialTimer = undefined
      this.#dialWhenDue()
    })
  }

  #dial(): void {
    const address = this.#parts.addressOf(this.to)
    if (address === undefined) {
      this.#backoff.onDown(0)
      return
    }
    const { hello, secret, compression } = this.#parts
    this.#link = new Link(
      { env: this.#env, address, hello, secret, log: this.#logOf(address), path: this.#path, compression },
      this,
    )
  }

  /** Returns the connection log for an address, and starts a new one if the store's address has changed. */
  #logOf(address: string): LinkLog {
    if (this.#log?.address !== address) this.#log = new LinkLog(this.#env, address)
    return this.#log
  }

  // ---- the queue

  #hasCapacity(envelope: RaftEnvelope, bytes: number): boolean {
    const { message } = envelope
    const isBulk = message.entries.length > 0 || message.snapshot !== undefined
    const { budget } = this.#parts
    const waitingBytes = this.#queueBytes + (this.#appends?.bytes ?? 0)
    const share = !isBulk ? 1 : bytes <= smallBytesMax && this.#appends?.isEmpty === false ? 3 / 4 : 1 / 2
    const max = share * transportLimits.raftQueueBytesMax
    if (waitingBytes + this.#bufferedBytes + bytes <= Math.min(max, budget.reservedBytes)) return true
    this.#bufferedBytes = this.#link?.bufferedBytes() ?? 0
    const heldBytes = waitingBytes + this.#bufferedBytes
    const kind = !isBulk ? 'control' : bytes <= smallBytesMax ? 'small' : 'large'
    return heldBytes + bytes <= max && budget.allows(this, heldBytes, bytes, kind)
  }

  #push(envelope: RaftEnvelope, bytes: number): void {
    this.#queue.push(envelope)
    this.#sizes.push(bytes)
    this.#queueBytes += bytes
  }

  #keepNewest(): void {
    const { raftKeptMax, raftKeptBytesMax } = transportLimits
    while (this.#queue.length > 1 && (this.#queue.length > raftKeptMax || this.#queueBytes > raftKeptBytesMax)) {
      this.#queue.shift()
      this.#queueBytes -= this.#sizes.shift()!
      this.#parts.counters.add(droppedDown)
    }
  }

  /** Moves the messages that must be paced from the queue to `appends`. */
  #divert(appends: AppendQueues): void {
    const nowMs = this.#env.clock.monotonicMs()
    const needsPacing = this.#path.needsPacing(nowMs)
    const { unpacedBytesMax } = this.#limits
    if (!needsPacing && appends.isEmpty && this.#queueBytes <= unpacedBytesMax) return
    const queue = this.#queue
    const sizes = this.#sizes
    this.#clearQueue()
    queue.forEach((envelope, at) => {
      const bytes = sizes[at]!
      if (!appends.takes(envelope, needsPacing || bytes > unpacedBytesMax)) this.#push(envelope, bytes)
      else if (!appends.push(envelope, nowMs)) this.#drop(droppedRepeat)
    })
  }

  #queuesOn(segments: SegmentSender): AppendQueues {
    return new AppendQueues(segments, {
      ends: this.#parts.ends,
      encode: envelopes => this.#encodeQueued(envelopes),
      overdueAtMs: () => this.#env.clock.monotonicMs() + transportLimits.tickMs + 2 * this.#path.rttMs,
    })
  }

  /** Copying megabytes stalls the event loop. So a large frame refers to its entry if it can, and otherwise gets a writer of its own. */
  #encodeQueued(envelopes: readonly RaftEnvelope[]): readonly Uint8Array[] {
    const first = envelopes[0]!
    if (envelopeBytes(first) <= mediumBytesMax) {
      const { writer } = this.#parts
      return this.#encode(envelopes, writer) ? [copyBytes(writer.view())] : []
    }
    const writer = new FrameWriter()
    const hasOneEntry = envelopes.length === 1 && first.message.entries.length === 1
    if (!hasOneEntry || !this.#isSteady(first)) return this.#encode(envelopes, writer) ? [writer.view()] : []
    const parts = encodeSteadyInParts(first, writer)
    this.#countFrame(
      1,
      parts.reduce((sum, part) => sum + part.length, 0),
    )
    return parts
  }

  #clearQueue(): void {
    this.#queue = []
    this.#sizes = []
    this.#queueBytes = 0
  }

  /** @returns the end index of the frame that starts at envelope `from`. It has at least one envelope, and more within the limits. */
  #frameEnd(from: number): number {
    const { raftFrameBytesSoft, raftFrameEnvelopesMax } = this.#limits
    const last = Math.min(this.#queue.length, from + raftFrameEnvelopesMax)
    let bytes = this.#sizes[from]!
    let end = from + 1
    for (; end < last; end++) {
      bytes += this.#sizes[end]!
      if (bytes > raftFrameBytesSoft) break
    }
    return end
  }

  #sendFrame(link: Link, envelopes: readonly RaftEnvelope[]): void {
    const { writer } = this.#parts
    if (!this.#encode(envelopes, writer)) return
    if (link.segments === undefined) link.send(writer.view())
    else link.segments.sendControl(writer.view())
    writer.reset()
  }

  /** Replaces the writer's contents with one frame for each run of steady or other envelopes. @returns false if one is too large */
  #encode(envelopes: readonly RaftEnvelope[], writer: FrameWriter): boolean {
    writer.reset()
    for (let from = 0, to = 0; from < envelopes.length; from = to) {
      const isSteady = this.#isSteady(envelopes[to++]!)
      while (to < envelopes.length && this.#isSteady(envelopes[to]!) === isSteady) to++
      const run = to - from === envelopes.length ? envelopes : envelopes.slice(from, to)
      if ((isSteady ? encodeSteady(run, writer) : encodeRaft(run, writer)) === undefined) continue
      this.#parts.counters.add(droppedOversize, envelopes.length)
      return false
    }
    this.#countFrame(envelopes.length, writer.length)
    return true
  }

  #countFrame(envelopes: number, bytes: number): void {
    const { counters } = this.#parts
    counters.add(sentFrames)
    counters.add(sentEnvelopes, envelopes)
    counters.add(sentBytes, bytes)
  }

  #isSteady({ isSteady }: RaftEnvelope): boolean {
    return isSteady === true && this.#takesSteady
  }

  #drop(counter: string): false {
    this.#parts.counters.add(counter)
    return false
  }
}
