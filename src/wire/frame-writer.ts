import { assert } from '../common/assert.js'
import type { RequestError } from '../common/errors.js'
import { limits } from '../common/flow/limits.js'
import { crc32c } from './crc32c.js'
import { frameHeaderBytes, frameMagic } from './frame.js'
import { escapeKind, wideKindAt, wideKindMin } from './kinds.js'
import type { Layout } from './layout.js'
import { protocolVersion, type responseBit } from './messages.js'

const initialBytes = 4 << 10
const keptBytesMax = 1 << 20
/** Below this many bytes, copying in a loop is faster than TypedArray.set. */
const loopBytesMax = 32
const two32 = 0x100000000

export type LimitExceeded = Extract<RequestError, { kind: 'LimitExceeded' }>

/** Thrown by block writers when a list is longer than a frame may carry; caught by the codec's encode functions. */
export class ListTooLong extends Error {
  override readonly name = 'ListTooLong'
  constructor(
    readonly limit: string,
    readonly actual: number,
    readonly max: number,
  ) {
    super(`${limit}: ${actual} > ${max}`)
  }
}

/**
 * A growing buffer to which frames are appended front to back. FlatBuffers allows children after their parents, so nothing has
 * to be built elsewhere and copied. All frames for a connection in one event-loop iteration are sent as one message.
 *
 * To write a table, `t = table(layout)` reserves its zeroed inline part with all fields present. Scalars are then set in place,
 * children are appended and linked, and `absent` removes a field from the vtable.
 */
export class FrameWriter {
  #bytes = new Uint8Array(initialBytes)
  #view = new DataView(this.#bytes.buffer)
  #at = 0
  #frame = 0
  readonly #encoder = new TextEncoder()

  /** @param keptBytes  the largest buffer that a reset keeps for reuse */
  constructor(
    readonly frameBytesMax: number = limits.frameBytesMax,
    readonly keptBytes: number = keptBytesMax,
  ) {}

  /** Bytes appended since reset. */
  get length(): number {
    return this.#at
  }
  /** The buffer's capacity, used or not. */
  get heldBytes(): number {
    return this.#bytes.length
  }

  /** @returns a borrowed view of everything appended, valid until the next append or reset */
  view(from = 0): Uint8Array {
    return this.#bytes.subarray(from, this.#at)
  }

  reset(): void {
    this.#at = 0
    if (this.#bytes.length > this.keptBytes) this.#allocate(initialBytes)
  }

  // ---- frames

  /** Starts a frame at a multiple of 8. @param kind includes the response bit */
  beginFrame(kind: number, requestId: number): void {
    this.beginRawFrame(kind, requestId)
    this.setU32(this.reserve(4), 0)
  }

  /** Starts a request or its response. @param kind  the request's, which may be wide @param direction  0 or the response bit */
  beginRpcFrame(kind: number, direction: 0 | typeof responseBit, requestId: number): void {
    if (kind < wideKindMin) return this.beginFrame(kind | direction, requestId)
    this.beginFrame(escapeKind | direction, requestId)
    this.setU16(this.#frame + wideKindAt, kind)
  }

  /** Sets the lower half of the flags of the frame under construction. */
  setLowFlags(bits: number): void {
    this.setU16(this.#frame + 4, bits)
  }

  /** Starts a frame whose body is not a table. */
  beginRawFrame(kind: number, requestId = 0): void {
    const at = (this.#frame = this.reserve(frameHeaderBytes))
    const view = this.#view
    view.setUint16(at, frameMagic, true)
    view.setUint8(at + 2, protocolVersion)
    view.setUint8(at + 3, kind)
    view.setUint32(at + 4, 0, true)
    this.setU64(at + 8, requestId)
  }

  /**
   * Finishes the frame whose root table is at `root`.
   * @returns undefined, or the exceeded limit, in which case the writer is reset to its state before beginFrame
   */
  endFrame(root: number): LimitExceeded | undefined {
    const body = this.#frame + frameHeaderBytes
    this.#view.setUint32(body, root - body, true)
    return this.endRawFrame()
  }

  /** Like endFrame, for a body that is not a table. Both pad the body to a multiple of 8 bytes. */
  endRawFrame(): LimitExceeded | undefined {
    const start = this.#frame
    while ((this.#at & 7) !== 0) this.#appendZero()
    const frameBytes = this.#at - start
    // A field that is not a byte array makes all later positions NaN. Throw, so that no part of the frame stays in the shared buffer.
    if (Number.isNaN(frameBytes)) throw new TypeError('a part of a frame is no Uint8Array')
    if (frameBytes > this.frameBytesMax) {
      this.#at = start
      return { kind: 'LimitExceeded', limit: 'frameBytesMax', actual: frameBytes, max: this.frameBytesMax }
    }
    this.#sealHeader(frameBytes)
    return undefined
  }

  /**
   * Finishes a frame whose body ends with `tail`, without copying that. The caller has checked the frame's size.
   * @returns the consecutive parts of the frame; the first is borrowed like `view`
   */
  endRawFrameWith(tail: Uint8Array): readonly Uint8Array[] {
    const bytes = this.#at - this.#frame + tail.length
    const padding = new Uint8Array(-bytes & 7)
    assert(bytes + padding.length <= this.frameBytesMax, 'a frame with a tail is within the limit')
    this.#sealHeader(bytes + padding.length)
    return [this.view(this.#frame), tail, padding].filter(part => part.length > 0)
  }

  #sealHeader(frameBytes: number): void {
    const start = this.#frame
    this.#view.setUint32(start + 16, frameBytes - frameHeaderBytes, true)
    this.#view.setUint32(start + 20, crc32c(this.#bytes, start, start + 20), true)
  }

  /** Discards the frame under construction. */
  dropFrame(): void {
    this.#at = this.#frame
  }

  // ---- tables

  /** Appends vtable and inline part. @returns the table's position, which is 4 mod 8 */
  table(layout: Layout): number {
    const vtable = layout.vtable
    const start = this.#at
    const at = (start + 3) & ~3
    const afterVtable = at + vtable.length * 2
    const t = afterVtable + ((12 - (afterVtable & 7)) & 7)
    const end = t + layout.tableBytes
    if (end > this.#bytes.length) this.#grow(end)
    const view = this.#view
    this.#bytes.fill(0, start, end)
    for (let i = 0; i < vtable.length; i++) view.setUint16(at + i * 2, vtable[i]!, true)
    view.setInt32(t, t - at, true)
    this.#at = end
    return t
  }

  absent(t: number, slot: number): void {
    this.#view.setUint16(t - this.#view.getInt32(t, true) + slot, 0, true)
  }

  link(slot: number, target: number): void {
    this.#view.setUint32(slot, target - slot, true)
  }

  bytes(slot: number, value: Uint8Array): void {
    const at = this.beginBytes(slot)
    this.append(value)
    this.endBytes(at)
  }

  string(slot: number, value: string): void {
    const at = this.beginBytes(slot)
    const space = this.reserve(value.length * 3)
    const written = this.#encoder.encodeInto(value, this.#bytes.subarray(space, this.#at)).written
    this.#at = space + written
    this.endBytes(at)
    this.#appendZero()
  }

  /** A [ubyte] or string whose content is appended next. */
  beginBytes(slot: number): number {
    this.#align4()
    const at = this.reserve(4)
    this.link(slot, at)
    return at
  }

  endBytes(at: number): void {
    this.#view.setUint32(at, this.#at - at - 4, true)
  }

  /** A vector of `count` references. @returns the position of the first, to be linked */
  offsetVector(slot: number, count: number): number {
    this.#align4()
    return this.#vector(slot, count, 4)
  }

  /** A vector of 8-aligned structs or numbers. @returns the position of the first, zeroed */
  inlineVector(slot: number, count: number, itemBytes: number): number {
    this.#align4()
    if (((this.#at + 4) & 7) !== 0) {
      const at = this.reserve(4)
      this.#bytes.fill(0, at, this.#at)
    }
    return this.#vector(slot, count, itemBytes)
  }

  strings(slot: number, values: readonly string[]): void {
    const list = this.offsetVector(slot, values.length)
    for (let i = 0; i < values.length; i++) this.string(list + i * 4, values[i]!)
  }

  u64s(slot: number, values: readonly number[]): void {
    const at = this.inlineVector(slot, values.length, 8)
    for (let i = 0; i < values.length; i++) this.setU64(at + i * 8, values[i]!)
  }

  // ---- raw

  /** @returns the position of `count` bytes of undefined content */
  reserve(count: number): number {
    const at = this.#at
    if (at + count > this.#bytes.length) this.#grow(at + count)
    this.#at = at + count
    return at
  }

  append(value: Uint8Array): void {
    const length = value.length
    const at = this.reserve(length)
    if (length > loopBytesMax) this.#bytes.set(value, at)
    else for (let i = 0, bytes = this.#bytes; i < length; i++) bytes[at + i] = value[i]!
  }

  setU8(at: number, value: number): void {
    this.#view.setUint8(at, value)
  }
  setU16(at: number, value: number): void {
    this.#view.setUint16(at, value, true)
  }
  setU32(at: number, value: number): void {
    this.#view.setUint32(at, value, true)
  }
  setF64(at: number, value: number): void {
    this.#view.setFloat64(at, value, true)
  }
  setBig(at: number, value: bigint): void {
    this.#view.setBigUint64(at, value, true)
  }

  setU64(at: number, value: number): void {
    const view = this.#view
    view.setUint32(at + 4, value >>> 0 === value ? 0 : upperHalf(value), true)
    view.setUint32(at, value, true)
  }

  #vector(slot: number, count: number, itemBytes: number): number {
    const at = this.reserve(4 + count * itemBytes)
    this.#bytes.fill(0, at, this.#at)
    this.link(slot, at)
    this.#view.setUint32(at, count, true)
    return at + 4
  }

  #align4(): void {
    while ((this.#at & 3) !== 0) this.#appendZero()
  }

  #appendZero(): void {
    // Reserve first: growing replaces the view.
    const at = this.reserve(1)
    this.#view.setUint8(at, 0)
  }

  #grow(needed: number): void {
    const old = this.#bytes
    // A large field is usually the last one, so a little slack is enough.
    this.#allocate(Math.max(needed + initialBytes, old.length * 2))
    this.#bytes.set(old.subarray(0, this.#at))
  }

  #allocate(bytes: number): void {
    this.#bytes = new Uint8Array(bytes)
    this.#view = new DataView(this.#bytes.buffer)
  }
}

function upperHalf(value: number): number {
  assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, () => `not an unsigned 53-bit number: ${value}`)
  return value / two32
}
