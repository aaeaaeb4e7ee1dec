import type { FrameError, FrameReader } from '../../wire/frame.js'
import type { FrameWriter } from '../../wire/frame-writer.js'
import { PacingKind, ReceiptFlag, SegmentFlag, encodeReceipt, receiptLagShift } from '../../wire/segments.js'
import { transportLimits } from '../limits.js'
import type { ServerParts } from '../incoming/server-parts.js'
import type { Stall } from '../memory/stall.js'
import type { Unfinished } from '../memory/partial-frames.js'
import { loopLagMs } from '../pacing/loop-lag.js'
import { SegmentReceiver } from './segment-receiver.js'

type Parts = Omit<ServerParts<never>, 'onDirty' | 'onClosed'>

export interface InputPorts {
  readonly connection: Unfinished
  readonly stall: Stall
  /** Handles a frame that arrived in segments. */
  onFrame(frame: FrameReader): FrameError | undefined
  /** Requests a flush, because a Receipt is due. */
  onDue(): void
}

/** The server's side of a connection that has negotiated segments: it takes Segments and Receipts, and decides when a Receipt is due. */
export class PacedInput {
  readonly #parts: Parts
  readonly #ports: InputPorts
  #segments: SegmentReceiver | undefined
  /** The flags of the Receipt that the next flush sends; -1: none is due. */
  #due = -1
  /** When the first bytes since the last flush arrived. */
  #unacknowledgedSinceMs = Infinity

  constructor(parts: Parts, ports: InputPorts) {
    this.#parts = parts
    this.#ports = ports
  }

  /** Schedules periodic Receipts while bytes arrive. The sender needs that sign of progress, because its pings queue behind its data. */
  onBytes(nowMs: number): void {
    if (this.#unacknowledgedSinceMs > nowMs) this.#unacknowledgedSinceMs = nowMs
    else if (nowMs - this.#unacknowledgedSinceMs >= transportLimits.receiptMs) this.#request(0)
  }

  onPing(): void {
    if (this.#parts.isReplicating()) this.#request(ReceiptFlag.Replicating)
  }

  onFrame(frame: FrameReader): FrameError | undefined {
    if (frame.kind === PacingKind.Segment) return this.#onSegment(frame)
    if (frame.kind !== PacingKind.Receipt) return { kind: 'UnknownKind', frameKind: frame.kind }
    const { stall } = this.#ports
    stall.reportedBytes = Math.max(stall.reportedBytes, frame.requestId)
    return undefined
  }

  /** Call it at each flush. @returns whether a Receipt is to be written */
  onFlush(): boolean {
    this.#unacknowledgedSinceMs = Infinity
    return this.#due >= 0
  }

  writeReceipt(writer: FrameWriter): void {
    this.#parts.counters.add('transport_receipts_sent_total')
    const lagMs = this.#segments === undefined ? 0 : loopLagMs(this.#parts.env)
    encodeReceipt(this.#due | (lagMs << receiptLagShift), this.#segments?.count ?? 0, writer)
    this.#due = -1
  }

  close(): void {
    this.#segments?.close()
  }

  /** Only authenticated nodes may compress, so that a client's frames never take more memory than it has sent. */
  #onSegment(frame: FrameReader): FrameError | undefined {
    const parts = this.#parts
    const ports = this.#ports
    const { isPeer } = ports.connection
    this.#segments ??= new SegmentReceiver(parts, ports.connection, isPeer ? parts.compression : undefined, inner =>
      ports.onFrame(inner),
    )
    if ((frame.flags & SegmentFlag.WantsReceipt) !== 0) this.#request(0)
    const error = this.#segments.take(frame, parts.env.clock.monotonicMs())
    if (!isPeer) parts.awaitRest()
    return error
  }

  #request(flags: number): void {
    this.#due = Math.max(this.#due, 0) | flags
    this.#ports.onDue()
  }
}
