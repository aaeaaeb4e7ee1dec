import type { ByteSlab } from '../common/encoding/byte-slab.js'
import { copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import { FrameReader, frameHeaderBytes } from '../wire/frame.js'
import { FrameKind, type Hello } from '../wire/messages.js'
import { steadyFrameKind } from '../wire/steady-frame.js'
import { transportLimits } from './limits.js'
import type { Unfinished, UnfinishedFrames } from './memory/partial-frames.js'

/** The receiver of complete frames. */
export interface FrameSink {
  /** @param frames  the sink may keep them; nothing overwrites them */
  push(frames: Uint8Array, arrivedAtMs: number): void
}

export interface JoinerParts {
  readonly unfinished: UnfinishedFrames
  readonly slab: ByteSlab
  /** This node's own Hello. */
  readonly hello: () => Hello
}

const frameKindAt = 3
/** The initial buffer for an incomplete frame, whatever size its header claims: one message. */
const capacityBytesMin: number = transportLimits.pieceBytesMax
/** The buffer then grows to at most this multiple of the bytes received. */
const capacityPerByte = 4

/**
 * Reassembles a connection's stream of frames from its messages. The complete frames of a message are copied once and delivered
 * together. A frame that spans messages is assembled here, and its buffer is handed over.
 */
// Hot path: measure changes with bench get.
export class FrameJoiner {
  readonly #all: UnfinishedFrames
  readonly #slab: ByteSlab
  readonly #hello: () => Hello
  readonly #owner: Unfinished
  readonly #sink: FrameSink
  readonly #reader = new FrameReader()
  /** The incomplete frame: the first #length bytes have arrived, and it is parsed again at #dueBytes. */
  #buffer = emptyBytes
  #length = 0
  #dueBytes = 0
  #isCounted = false
  #isStore: boolean | undefined

  constructor(shared: JoinerParts, owner: Unfinished, sink: FrameSink) {
    this.#hello = shared.hello
    this.#all = shared.unfinished
    this.#slab = shared.slab
    this.#owner = owner
    this.#sink = sink
  }

  /** The bytes received of the incomplete frame. */
  get bytes(): number {
    return this.#length
  }

  /** Consumes a message, and delivers the frames that it completes. @param message  valid only during the call */
  take(message: Uint8Array, nowMs: number): void {
    const from = this.#length === 0 ? 0 : this.#goOn(message, nowMs)
    if (from === message.length) return
    const end = endOfFrames(message, from)
    const missingBytes = end === message.length ? 0 : this.#missingBytes(message.subarray(end))
    if (missingBytes === 0) {
      // The frames are complete or damaged. A damaged one has no end to wait for, and the reader will report it.
      this.#sink.push(this.#copy(from === 0 ? message : message.subarray(from)), nowMs)
      return
    }
    if (end > from) this.#sink.push(this.#copy(message.subarray(from, end)), nowMs)
    this.#begin(message.subarray(end), missingBytes, nowMs)
  }

  clear(): void {
    if (this.#isCounted) this.#all.end(this.#owner, this.#buffer.length)
    this.#isCounted = false
    this.#buffer = emptyBytes
    this.#length = this.#dueBytes = 0
  }

  /** Uses the slab for short-lived frames: client requests, and Raft entries on a store. PD keeps views into its messages. */
  #copy(frames: Uint8Array): Uint8Array {
    if (!this.#owner.isPeer) return this.#slab.copy(frames)
    this.#isStore ??= this.#hello().role === 'store'
    const kind = frames[frameKindAt]
    return this.#isStore && (kind === steadyFrameKind || kind === FrameKind.Raft)
      ? this.#slab.copy(frames)
      : copyBytes(frames)
  }

  #begin(start: Uint8Array, missingBytes: number, nowMs: number): void {
    this.#isCounted = !this.#owner.isPeer
    if (this.#isCounted) this.#all.begin(this.#owner, nowMs)
    this.#dueBytes = start.length + missingBytes
    this.#append(start)
  }

  /** Continues the incomplete frame. @returns how many bytes of the message belonged to it */
  #goOn(message: Uint8Array, nowMs: number): number {
    if (this.#isCounted) this.#all.advance(this.#owner, message.length, nowMs)
    for (let at = 0; at < message.length;) {
      const part = message.subarray(at, at + this.#dueBytes - this.#length)
      this.#append(part)
      at += part.length
      if (this.#length < this.#dueBytes) break
      const frame = this.#buffer.subarray(0, this.#length)
      const missingBytes = this.#missingBytes(frame)
      this.#dueBytes += missingBytes
      if (missingBytes > 0) continue
      this.clear()
      this.#sink.push(frame, nowMs)
      return at
    }
    return message.length
  }

  #append(part: Uint8Array): void {
    const length = this.#length + part.length
    if (length > this.#buffer.length) this.#grow(length)
    this.#buffer.set(part, this.#length)
    this.#length = length
  }

  #grow(length: number): void {
    // Dividing the frame's size makes the last step the largest, so growth copies about a third of a frame.
    const allowed = this.#isCounted ? Math.max(capacityBytesMin, capacityPerByte * length) : Infinity
    let capacity = this.#dueBytes
    while (capacity > allowed) capacity = Math.ceil(capacity / capacityPerByte)
    const buffer = new Uint8Array(capacity)
    buffer.set(this.#buffer.subarray(0, this.#length))
    if (this.#isCounted) this.#all.change(buffer.length - this.#buffer.length)
    this.#buffer = buffer
  }

  /** @returns 0 if the frame is complete or invalid */
  #missingBytes(start: Uint8Array): number {
    const reader = this.#reader
    reader.reset(start)
    const missingBytes =
      reader.next() === 'damaged' && reader.error?.kind === 'Truncated' ? reader.error.missingBytes : 0
    reader.reset(emptyBytes)
    return missingBytes
  }
}

/** The end of a message's complete frames, by their length fields alone. This runs for every message; the reader validates them later. */
export function endOfFrames(message: Uint8Array, from: number): number {
  for (let at = from; ;) {
    const bytes = frameBytesAt(message, at)
    if (bytes === 0 || at + bytes > message.length) return at
    at += bytes
  }
}

/** A frame's size according to its header. @returns 0 if the header is incomplete */
export function frameBytesAt(message: Uint8Array, at: number): number {
  if (at + frameHeaderBytes > message.length) return 0
  const bodyBytes =
    (message[at + 16]! | (message[at + 17]! << 8) | (message[at + 18]! << 16) | (message[at + 19]! << 24)) >>> 0
  return frameHeaderBytes + bodyBytes
}
