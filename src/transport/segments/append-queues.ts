import type { RegionId } from '../../common/ids.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { envelopeBytes } from '../../wire/raft-block.js'
import { isAppend } from '../../wire/raft-rules.js'
import { RepeatedAppends } from './repeated-appends.js'
import {
  Stream,
  mediumBytesMax,
  smallBytesMax,
  streamFor,
  type QueuedStream,
  type SegmentSender,
} from './segment-sender.js'
import type { StaggeredEnds } from './staggered-ends.js'

/** Envelopes share a frame up to this size. */
const frameBytesSoft = { [Stream.Small]: smallBytesMax, [Stream.Medium]: mediumBytesMax, [Stream.Large]: 0 } as const

interface Queued {
  readonly envelope: RaftEnvelope
  readonly bytes: number
}

/** One region's messages. The first `taken` are in a frame that is being written. */
interface Lane {
  readonly regionId: RegionId
  readonly queued: Queued[]
  taken: number
}

export interface AppendPorts {
  /** Staggers the ends of large frames. The connections to all other stores share it. */
  readonly ends: StaggeredEnds
  /** Encodes Raft messages as one frame. @returns the frame's consecutive parts; none if the messages were dropped */
  encode(envelopes: readonly RaftEnvelope[]): readonly Uint8Array[]
  /** When the response to an append that is written now will be overdue. */
  overdueAtMs(): number
}

/**
 * The appends that wait for a paced connection. Those of one region stay in order, because a follower rejects an append that
 * overtakes another. Regions take turns, each on the stream for the size of its next append.
 */
export class AppendQueues {
  bytes = 0
  readonly #sender: SegmentSender
  readonly #ports: AppendPorts
  readonly #repeats = new RepeatedAppends()
  readonly #lanes = new Map<RegionId, Lane>()
  /** For each stream, the lanes whose next append belongs there. */
  readonly #ready = {
    [Stream.Small]: new Set<Lane>(),
    [Stream.Medium]: new Set<Lane>(),
    [Stream.Large]: new Set<Lane>(),
  }

  constructor(sender: SegmentSender, ports: AppendPorts) {
    this.#sender = sender
    this.#ports = ports
  }

  get isEmpty(): boolean {
    return this.#lanes.size === 0
  }

  /** The number of queued messages. */
  get count(): number {
    let count = 0
    for (const { queued } of this.#lanes.values()) count += queued.length
    return count
  }

  /** Whether a message belongs here: an append of a region that has others queued, or one with data if that is to be paced. */
  takes({ regionId, message }: RaftEnvelope, isPaced: boolean): boolean {
    const hasData = message.entries.length > 0 || message.snapshot !== undefined
    return (hasData && isPaced) || ((hasData || isAppend(message)) && this.#lanes.has(regionId))
  }

  /** @returns false if it was dropped, because it repeats an append that is on its way */
  push(offered: RaftEnvelope, nowMs: number): boolean {
    const mayRepeat = isAppend(offered.message) && offered.message.entries.length > 0
    const envelope = mayRepeat ? this.#repeats.filter(offered, envelopeBytes(offered), nowMs) : offered
    if (envelope === undefined) return false
    const { regionId } = envelope
    const bytes = envelopeBytes(envelope)
    let lane = this.#lanes.get(regionId)
    if (lane === undefined) this.#lanes.set(regionId, (lane = { regionId, queued: [], taken: 0 }))
    this.bytes += bytes
    if (lane.queued.push({ envelope, bytes }) === 1) this.#offer(lane)
    return true
  }

  #offer(lane: Lane): void {
    const stream = streamFor(lane.queued[0]!.bytes)
    if (this.#ready[stream].add(lane).size === 1) this.#enqueue(stream)
  }

  /** Reserves the stream's next frame. Its contents are chosen when it is due. */
  #enqueue(stream: QueuedStream): void {
    const lanes: Lane[] = []
    this.#sender.enqueue(stream, {
      frame: () => this.#ports.encode(this.#gather(stream, lanes)),
      beforeEnd: (frameBytes, tookMs, nowMs) => this.#ports.ends.waitMs(frameBytes, tookMs, nowMs),
      onWritten: () => {
        for (const lane of lanes) this.#advance(lane)
      },
    })
  }

  #gather(stream: QueuedStream, lanes: Lane[]): RaftEnvelope[] {
    const ready = this.#ready[stream]
    const envelopes: RaftEnvelope[] = []
    let frameBytes = 0
    for (const lane of ready) {
      for (const { envelope, bytes } of lane.queued) {
        frameBytes += bytes
        if (envelopes.length > 0 && frameBytes > frameBytesSoft[stream]) break
        envelopes.push(envelope)
        lane.taken++
      }
      if (lane.taken === 0) break
      frameBytes -= lane.queued[lane.taken]?.bytes ?? 0
      ready.delete(lane)
      lanes.push(lane)
    }
    if (ready.size > 0) this.#enqueue(stream)
    return envelopes
  }

  #advance(lane: Lane): void {
    for (const { envelope, bytes } of lane.queued.splice(0, lane.taken)) {
      this.bytes -= bytes
      if (bytes > smallBytesMax) this.#repeats.onWritten(envelope, this.#ports.overdueAtMs())
    }
    lane.taken = 0
    if (lane.queued.length > 0) this.#offer(lane)
    else this.#lanes.delete(lane.regionId)
  }
}
