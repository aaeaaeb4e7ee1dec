import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Env, Timer } from '../../common/env.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import { SegmentFlag, encodeSegment, segmentBytesMax } from '../../wire/segments.js'
import { loopLagMs } from '../pacing/loop-lag.js'
import type { PacedStream, Pacer } from '../pacing/pacer.js'
import type { Flight } from '../pacing/send-window.js'
import type { PeerPath } from '../peers/peer-path.js'
import { CompressionTrial, type Compression, type Compressor } from './compression.js'

/** The streams of a connection. Frames are sorted by size, so that none waits behind a much larger one. */
export const Stream = { Control: 0, Small: 1, Medium: 2, Large: 3 } as const
export type QueuedStream = typeof Stream.Small | typeof Stream.Medium | typeof Stream.Large
export const smallBytesMax = 16 << 10
export const mediumBytesMax = 256 << 10
export const streamFor = (bytes: number): QueuedStream =>
  bytes <= smallBytesMax ? Stream.Small : bytes <= mediumBytesMax ? Stream.Medium : Stream.Large

/** A receipt is requested once per this many bytes. Small messages would otherwise cost as much in receipts as they do themselves. */
const receiptBytes = 2 << 10
/** A queue that has not been empty for this long is a backlog. */
const backlogMs = 250

/** A frame that waits for its turn. */
export interface Outgoing {
  /** Called once, when the frame's first byte is due. @returns its consecutive parts, which must not change */
  frame(): readonly Uint8Array[]
  /** Called once, before the last segments of a frame that has several. @returns how long they should wait, in ms */
  beforeEnd?(frameBytes: number, tookMs: number, nowMs: number): number
  /** Called when the frame's last byte has been handed to the socket, so whatever is sent from now on arrives after it. */
  onWritten(): void
}

export interface SenderParts {
  readonly env: Env
  readonly path: PeerPath
  /** The codec for compressing segments. Set only if the other side can decompress. */
  readonly compression: Compression | undefined
  readonly send: (bytes: Uint8Array) => void
}

/** Sends the frames of one connection in interleaved segments, at the pace of its path, and compressed if that leads to another zone. */
export class SegmentSender {
  /** When a receipt last confirmed anything, and when it last did so during a backlog. */
  movedAtMs = -Infinity
  backloggedAtMs = -Infinity
  readonly #parts: SenderParts
  readonly #pacer: Pacer
  readonly #queues: Readonly<Record<QueuedStream, StreamQueue>>
  readonly #controlTrial = new CompressionTrial()
  readonly #writer = new FrameWriter()
  #compressor: Compressor | undefined
  /** The segments that await a receipt, and their numbers. */
  readonly #flights: Flight[] = []
  readonly #numbers: number[] = []
  #sentCount = 0
  /** Bytes sent since the last request for a receipt. */
  #unconfirmedBytes = 0
  #isClosed = false

  constructor(parts: SenderParts) {
    this.#parts = parts
    this.#pacer = parts.path.pacer(parts.env)
    const queue = (stream: QueuedStream): StreamQueue =>
      new StreamQueue(stream === Stream.Small, parts.env, this.#pacer, (bytes, trial, flags) => {
        this.#write(stream | flags, bytes, trial)
      })
    this.#queues = {
      [Stream.Small]: queue(Stream.Small),
      [Stream.Medium]: queue(Stream.Medium),
      [Stream.Large]: queue(Stream.Large),
    }
  }

  get isCompressing(): boolean {
    return this.#parts.compression !== undefined && this.#parts.path.isInOtherZone
  }
  get awaitsReceipt(): boolean {
    return this.#flights.length > 0
  }

  isEmpty(stream: QueuedStream): boolean {
    return this.#queues[stream].isEmpty
  }

  /** Sends whole frames at once, ahead of everything that is queued. */
  sendControl(frames: Uint8Array): void {
    if (!this.isCompressing) return this.#parts.send(frames)
    for (let at = 0; at < frames.length; at += segmentBytesMax) {
      this.#write(Stream.Control, frames.subarray(at, at + segmentBytesMax), this.#controlTrial)
    }
  }

  /** Queues a frame until `pump`. The frames of one stream stay in order. */
  enqueue(stream: QueuedStream, outgoing: Outgoing): void {
    const queue = this.#queues[stream]
    queue.push(outgoing, this.#parts.env.clock.monotonicMs())
    this.#pacer.add(queue)
  }

  /** Takes back a frame that is not completely written. The receiver discards what it has of it. */
  withdraw(outgoing: Outgoing): void {
    for (const queue of Object.values(this.#queues)) queue.withdraw(outgoing)
  }

  pump(): void {
    this.#pacer.pump()
  }

  /**
   * @param remoteLagMs  the lag of the receiver's event loop
   * @returns false if it confirms more segments than were sent
   */
  onReceipt(count: number, remoteLagMs: number): boolean {
    if (count > this.#sentCount) return false
    let done = 0
    while (done < this.#numbers.length && this.#numbers[done]! <= count) done++
    if (done === 0) return true
    const nowMs = (this.movedAtMs = this.#parts.env.clock.monotonicMs())
    const { [Stream.Small]: small, [Stream.Medium]: medium, [Stream.Large]: large } = this.#queues
    if (nowMs - Math.min(small.busySinceMs, medium.busySinceMs, large.busySinceMs) >= backlogMs)
      this.backloggedAtMs = nowMs
    this.#numbers.splice(0, done)
    this.#pacer.window.lagMs = remoteLagMs + loopLagMs(this.#parts.env)
    this.#pacer.window.confirmed(this.#flights.splice(0, done), nowMs)
    this.#pacer.pump()
    return true
  }

  close(): void {
    this.#isClosed = true
    for (const queue of Object.values(this.#queues)) {
      queue.clear()
      this.#pacer.remove(queue)
    }
    this.#compressor?.close()
    // Other connections may be waiting for this share of the window.
    if (this.#pacer.window.release(this.#flights.splice(0)) > 0)
      this.#parts.env.defer(() => {
        this.#pacer.pump()
      })
  }

  #write(flags: number, plain: Uint8Array, trial: CompressionTrial): void {
    if (this.#isClosed) return
    const { env, path, compression, send } = this.#parts
    let payload = plain
    if (plain.length > 0 && this.isCompressing) {
      if (trial.shouldTry(plain.length)) {
        payload = (this.#compressor ??= compression!.compressor()).compress(plain)
        trial.record(plain.length, payload.length)
        path.savedBytes += Math.max(0, plain.length - payload.length)
      } else path.incompressibleBytes += plain.length
    }
    this.#sentCount++
    path.segments++
    this.#unconfirmedBytes += payload.length
    const isUrgent = (flags & SegmentFlag.Stream) <= Stream.Small
    const wantsReceipt = !isUrgent || this.#unconfirmedBytes >= receiptBytes
    if (wantsReceipt) {
      this.#flights.push(this.#pacer.window.sent(this.#unconfirmedBytes, isUrgent, env.clock.monotonicMs()))
      this.#numbers.push(this.#sentCount)
      this.#unconfirmedBytes = 0
    }
    const w = this.#writer
    w.reset()
    const more = (payload === plain ? 0 : SegmentFlag.Compressed) | (wantsReceipt ? SegmentFlag.WantsReceipt : 0)
    encodeSegment(flags | more, plain.length, payload, w)
    send(w.view())
  }
}

type Write = (bytes: Uint8Array, trial: CompressionTrial, flags: number) => void

/** The frames that wait on one stream. */
class StreamQueue implements PacedStream {
  /** When the queue last became non-empty. */
  busySinceMs = Infinity
  readonly #write: Write
  readonly #trial = new CompressionTrial()
  readonly #waiting = new Set<Outgoing>()
  #current: Outgoing | undefined
  /** What is left of the current frame. */
  #rest: Uint8Array[] = []
  #restBytes = 0
  #frameBytes = 0
  #begunAtMs = 0
  /** Set while the end of the current frame waits. */
  #hold: Timer | undefined

  constructor(
    readonly isUrgent: boolean,
    readonly env: Env,
    readonly pacer: Pacer,
    write: Write,
  ) {
    this.#write = write
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0
  }
  get hasSegment(): boolean {
    return !this.isEmpty && this.#hold === undefined
  }

  push(outgoing: Outgoing, nowMs: number): void {
    this.busySinceMs = Math.min(this.busySinceMs, nowMs)
    this.#waiting.add(outgoing)
  }

  sendSegment(bytesMax: number): number {
    if (this.#current === undefined) {
      ;[this.#current] = this.#waiting
      this.#rest = [...this.#current!.frame()]
      this.#frameBytes = this.#restBytes = this.#rest.reduce((sum, part) => sum + part.length, 0)
      if (this.#frameBytes > segmentBytesMax) this.#begunAtMs = this.env.clock.monotonicMs()
    }
    const outgoing = this.#current!
    const next = this.#rest.shift() ?? emptyBytes
    const part = next.subarray(0, bytesMax)
    if (part.length < next.length) this.#rest.unshift(next.subarray(part.length))
    this.#restBytes -= part.length
    this.#write(part, this.#trial, 0)
    if (this.#restBytes === 0) {
      // Notify before removing the frame, so that a stream that the callback refills never counts as idle.
      outgoing.onWritten()
      this.#remove(outgoing)
    } else if (this.#restBytes <= segmentBytesMax && this.#restBytes + part.length > segmentBytesMax)
      this.#beforeEnd(outgoing)
    return part.length
  }

  #beforeEnd(outgoing: Outgoing): void {
    const nowMs = this.env.clock.monotonicMs()
    const waitMs = outgoing.beforeEnd?.(this.#frameBytes, nowMs - this.#begunAtMs, nowMs) ?? 0
    if (waitMs === 0) return
    this.#hold = this.env.setTimer(waitMs, () => {
      this.#hold = undefined
      this.pacer.add(this)
      this.pacer.pump()
    })
  }

  withdraw(outgoing: Outgoing): void {
    if (outgoing === this.#current) this.#write(emptyBytes, this.#trial, SegmentFlag.Reset)
    this.#remove(outgoing)
  }

  clear(): void {
    for (const outgoing of this.#waiting) this.#remove(outgoing)
  }

  #remove(outgoing: Outgoing): void {
    this.#waiting.delete(outgoing)
    if (this.isEmpty) this.busySinceMs = Infinity
    if (outgoing !== this.#current) return
    this.#hold?.cancel()
    this.#current = this.#hold = undefined
    this.#rest = []
  }
}
