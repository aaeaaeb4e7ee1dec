import { copyBytes, fromUtf8 } from '../../common/encoding/bytes.js'
import { endOfFrames, frameBytesAt } from '../frame-joiner.js'
import { transportLimits } from '../limits.js'

/** The size of a read buffer. Retaining part of a large response keeps this much alive. */
const slabBytes = 128 << 10
/** Smaller frames are copied, so that one retained small response does not keep a slab alive. */
const givenBytesMin = 16 << 10
/** Larger reads are slower: at this size, the objects made from one read are garbage before the next. */
const readBytesMax = 64 << 10
const readBytesMin = 16 << 10
/** A frame's buffer is at most this multiple of the bytes received of it, whatever its header claims. */
const capacityPerByte = 4
const controlBytesMax = 125
const Opcode = { Continuation: 0, Binary: 2, Close: 8, Ping: 9, Pong: 10 } as const

export interface MessageSink {
  /** @param bytes  complete karst frames, plus any remainder at the end of a message. The sink owns them. */
  onFrames(bytes: Uint8Array): void
  onPing(payload: Uint8Array): void
  onCloseFrame(code: number, reason: string): void
  /** Whether the sink wants no more input. */
  readonly isDiscarding: boolean
}

/**
 * Parses a server's WebSocket messages (RFC 6455 §5). The kernel reads into a slab, and large frames are handed over in place,
 * with no copy and no allocation per read, message or response.
 *
 *   slab   …handed over…| pending | payload to come … or the next header | free …
 *                       start     at                                     to
 */
export class MessageReader {
  readonly #sink: MessageSink
  #slab = new Uint8Array(slabBytes)
  #view = new DataView(this.#slab.buffer)
  /** The sink owns the slab up to this offset. */
  #given = 0
  /** The start of the incomplete karst frame. */
  #start = 0
  #at = 0
  #to = 0
  /** The remaining payload bytes and the FIN flag of the current WebSocket frame. */
  #leftBytes = 0
  #isLast = true

  constructor(sink: MessageSink) {
    this.#sink = sink
  }

  /** The buffer for the next read. */
  get free(): Uint8Array {
    return this.#slab.subarray(this.#to, this.#to + readBytesMax)
  }

  /** The bytes that are not parsed yet, for reading the handshake response. */
  get unread(): Uint8Array {
    return this.#slab.subarray(this.#at, this.#to)
  }
  /** The bytes of an incomplete frame. */
  get pendingBytes(): number {
    return this.#at - this.#start
  }
  skip(bytes: number): void {
    this.#start = this.#at += bytes
  }
  take(bytes: number): void {
    this.#to += bytes
  }

  /** Parses the received bytes. @returns a description of the server's protocol violation, if any */
  read(): string | undefined {
    while (this.#at < this.#to && !this.#sink.isDiscarding) {
      const at = this.#at
      const mistake = this.#leftBytes > 0 ? this.#readPayload() : this.#readHeader()
      if (mistake !== undefined) return mistake
      if (this.#at === at) break
    }
    if (this.#sink.isDiscarding) this.#start = this.#at = this.#to
    this.#makeSpace()
    return undefined
  }

  #readPayload(): undefined {
    const bytes = Math.min(this.#leftBytes, this.#to - this.#at)
    this.#at += bytes
    this.#leftBytes -= bytes
    const here = this.#slab.subarray(this.#start, this.#at)
    const isOver = this.#isLast && this.#leftBytes === 0
    const end = isOver ? here.length : endOfFrames(here, 0)
    if (end === 0) return
    this.#start += end
    const frames = end === here.length ? here : here.subarray(0, end)
    if (end >= givenBytesMin) this.#given = this.#start
    this.#sink.onFrames(end >= givenBytesMin ? frames : copyBytes(frames))
  }

  /** Parses a WebSocket frame header, and consumes nothing if it is incomplete. @returns the protocol violation, if any */
  #readHeader(): string | undefined {
    const at = this.#at
    const here = this.#to - at
    if (here < 2) return undefined
    const first = this.#slab[at]!
    const second = this.#slab[at + 1]!
    if ((first & 0x70) !== 0) return 'a frame uses an extension'
    if (second >= 0x80) return 'a server must not mask frames'
    const bodyAt = at + (second < 126 ? 2 : second === 126 ? 4 : 10)
    if (bodyAt > this.#to) return undefined
    const length =
      second < 126 ? second : second === 126 ? this.#view.getUint16(at + 2) : Number(this.#view.getBigUint64(at + 2))
    const isLast = first >= 0x80
    const opcode = first & 0x0f
    if (opcode >= 8) return this.#readControl(opcode, isLast, bodyAt, length)
    if (opcode !== Opcode.Binary && opcode !== Opcode.Continuation) return 'binary messages only'
    if ((opcode === Opcode.Continuation) === this.#isLast)
      return 'a message continues that did not begin, or begins inside another'
    const { messageBytesMax } = transportLimits
    if (this.#at - this.#start + length > messageBytesMax) return `a message of more than ${messageBytesMax} bytes`
    this.#isLast = isLast
    this.#leftBytes = length
    this.#goOnAt(bodyAt)
    return undefined
  }

  #readControl(opcode: number, isLast: boolean, bodyAt: number, length: number): string | undefined {
    if (!isLast || length > controlBytesMax) return 'a control frame must be short and unfragmented'
    const end = bodyAt + length
    if (end > this.#to) return undefined
    const payload = this.#slab.subarray(bodyAt, end)
    if (opcode === Opcode.Ping) this.#sink.onPing(payload)
    else if (opcode === Opcode.Close) {
      this.#sink.onCloseFrame(length < 2 ? 1005 : this.#view.getUint16(bodyAt), fromUtf8(payload.subarray(2)))
    } else if (opcode !== Opcode.Pong) return 'a control frame of an unknown kind'
    this.#goOnAt(end)
    return undefined
  }

  /** Continues after a header. The pending bytes are moved up to it, so that they stay contiguous with the payload. */
  #goOnAt(at: number): void {
    const pendingBytes = this.#at - this.#start
    if (pendingBytes > 0) this.#slab.copyWithin(at - pendingBytes, this.#start, this.#at)
    this.#start = at - pendingBytes
    this.#at = at
  }

  /** Makes space for the next read and for the rest of an incomplete frame, so that the frame is moved once and not at every read. */
  #makeSpace(): void {
    const hereBytes = this.#to - this.#start
    if (hereBytes === 0) this.#start = this.#at = this.#to = this.#given
    const pending = this.#slab.subarray(this.#start, this.#at)
    const wantedBytes = Math.max(
      hereBytes + readBytesMin,
      Math.min(frameBytesAt(pending, 0), capacityPerByte * hereBytes),
    )
    if (this.#start + wantedBytes <= this.#slab.length) return
    const slab = new Uint8Array(Math.max(slabBytes, wantedBytes))
    slab.set(this.#slab.subarray(this.#start, this.#to))
    this.#slab = slab
    this.#view = new DataView(slab.buffer)
    this.#at -= this.#start
    this.#to -= this.#start
    this.#start = this.#given = 0
  }
}
