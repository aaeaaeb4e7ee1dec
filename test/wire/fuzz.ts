/** Mutated frames through FrameReader and FrameDecoder. Shared by the test, by `npm test -- --fuzz` and by the tests of transport. */
import { copyBytes } from '../../src/common/encoding/bytes.js'
import { ok, type Result } from '../../src/common/result.js'
import {
  FrameDecoder,
  encodeCancel,
  encodeErrorOfKind,
  encodeHello,
  encodeProtocolError,
  encodeRaft,
  encodeRequest,
  encodeResponse,
  rpcNameOf,
} from '../../src/wire/codec.js'
import { crc32c } from '../../src/wire/crc32c.js'
import { FrameReader, frameErrorKinds, frameHeaderBytes, type FrameError } from '../../src/wire/frame.js'
import { FrameWriter } from '../../src/wire/frame-writer.js'
import { rpcCodecs } from '../../src/wire/generated/codec.js'
import { FrameKind, type Requests, type Responses, type RpcName } from '../../src/wire/messages.js'
import { appendEnvelope, envelopes, errors, requests, responses } from './samples.js'
import { seededRandom } from '../../src/verify/random.js'

export class Rng {
  readonly #float: () => number
  constructor(seed: number) {
    this.#float = seededRandom(seed)
  }

  next(): number {
    return this.#float() * 2 ** 32
  }
  below(bound: number): number {
    return Math.floor(this.#float() * bound)
  }
  pick<T>(list: readonly T[]): T {
    return list[this.below(list.length)]!
  }
}

const names = Object.keys(requests) as RpcName[]

/** The requests under wide kinds that no schema uses, so that their bodies also reach the decoder through the escape. */
export const wideKindOf = (name: RpcName): number => 0xffff - names.indexOf(name)
export const wideCodecs = Object.fromEntries(
  names.map(name => [name, { ...rpcCodecs[name], kind: wideKindOf(name) }]),
) as unknown as typeof rpcCodecs

/** A copy of a request or response under a wide kind, made as docs/reference/wire-protocol.md says. */
export function widened(frame: Uint8Array, kind: number): Uint8Array {
  const copy = copyBytes(frame)
  copy[3] = frame[3]! | 127
  copy.set([kind & 0xff, kind >> 8], 6)
  repair(copy, false)
  return copy
}

/** One valid frame of every kind and shape. */
export function validFrames(): Uint8Array[] {
  const frames: Uint8Array[] = []
  const add = (write: (w: FrameWriter) => void): void => {
    const w = new FrameWriter()
    write(w)
    frames.push(copyBytes(w.view()))
  }
  for (const name of names) {
    const first = frames.length
    for (const request of requests[name]) add(w => encodeRequest(name, 7, request as Requests[typeof name], w))
    for (const response of responses[name]) add(w => encodeResponse(name, 7, ok(response as Responses[typeof name]), w))
    frames.push(widened(frames[first]!, wideKindOf(name)), widened(frames.at(-1)!, wideKindOf(name)))
  }
  for (const error of errors) add(w => encodeResponse('RawGet', 7, { ok: false, error }, w))
  add(w => encodeHello({ protocolVersion: 1, clusterId: 2n ** 63n, role: 'store', nodeId: 4 }, w))
  add(w => encodeHello({ protocolVersion: 1, clusterId: 0n, role: 'client', nodeId: 0 }, w))
  add(w => encodeRaft([], w))
  add(w => encodeRaft(envelopes, w))
  add(w => encodeRaft([appendEnvelope(20, 16)], w))
  for (const envelope of envelopes) add(w => encodeRaft([envelope], w))
  add(w => encodeCancel(7, w))
  add(w => encodeProtocolError('a reason', w))
  add(w => encodeErrorOfKind(127, 5, { kind: 'Unimplemented', what: 'kind 127' }, w))
  return frames
}

/** Numbers that break arithmetic: offsets backwards, counts near overflow, one more than there is. */
const hostile = [
  0, 1, 2, 3, 4, 7, 8, 15, 16, 0x7f, 0x80, 0xff, 0x100, 0x7fff, 0x8000, 0xffff, 0x10000, 0x1fffff, 0x200000, 0x3fffffff,
  0x40000000, 0x7ffffffc, 0x7fffffff, 0x80000000, 0x80000001, 0xfffffff0, 0xfffffffc, 0xffffffff,
]

export class Mutator {
  readonly rng: Rng
  readonly #frames: readonly Uint8Array[]

  constructor(seed: number, frames: readonly Uint8Array[] = validFrames()) {
    this.rng = new Rng(seed)
    this.#frames = frames
  }

  /** @returns a message: mostly one damaged frame, sometimes several with one or two damaged */
  next(): Uint8Array {
    const count = this.rng.below(8) === 0 ? 2 + this.rng.below(3) : 1
    if (count === 1) return this.#damaged()
    const parts = Array.from({ length: count }, () =>
      this.rng.below(3) === 0 ? this.#damaged() : this.rng.pick(this.#frames),
    )
    return new Uint8Array(Buffer.concat(parts))
  }

  #damaged(): Uint8Array {
    let frame: Uint8Array = copyBytes(this.rng.pick(this.#frames))
    for (let i = 0, times = 1 + this.rng.below(3); i < times; i++) frame = this.#mutate(frame)
    // Most must get past the header, or only the header is tested.
    if (frame.length >= frameHeaderBytes && this.rng.below(8) !== 0) repair(frame, this.rng.below(4) !== 0)
    return frame
  }

  #mutate(frame: Uint8Array): Uint8Array {
    const { rng } = this
    if (frame.length === 0) return frame
    switch (rng.below(10)) {
      case 0:
        return this.#flipBits(frame)
      case 1:
        return this.#setByte(frame)
      case 2:
      case 3:
      case 4:
        return this.#setNumber(frame)
      case 5:
        return frame.subarray(0, rng.below(frame.length))
      case 6:
        return this.#splice(frame)
      case 7:
        return this.#cut(frame)
      case 8:
        return this.#swapKind(frame)
      default:
        return this.#moveOffset(frame)
    }
  }

  /** Bodies more often than headers. */
  #place(frame: Uint8Array): number {
    const from = frame.length > frameHeaderBytes && this.rng.below(6) !== 0 ? frameHeaderBytes : 0
    return from + this.rng.below(frame.length - from)
  }

  #flipBits(frame: Uint8Array): Uint8Array {
    for (let i = 0, times = 1 + this.rng.below(8); i < times; i++) frame[this.#place(frame)]! ^= 1 << this.rng.below(8)
    return frame
  }

  #setByte(frame: Uint8Array): Uint8Array {
    frame[this.#place(frame)] = this.rng.pick(hostile) & 0xff
    return frame
  }

  #setNumber(frame: Uint8Array): Uint8Array {
    const { rng } = this
    const at = this.#place(frame) & (rng.below(4) === 0 ? ~0 : ~3)
    const view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength)
    const value = rng.below(3) === 0 ? (frame.length + rng.below(9) - 4) >>> 0 : rng.pick(hostile)
    if (at + 4 <= frame.length && rng.below(3) !== 0) view.setUint32(at, value, true)
    else if (at + 2 <= frame.length) view.setUint16(at, value & 0xffff, true)
    return frame
  }

  /** A reference or length a little off: the kind of damage that still leads somewhere. */
  #moveOffset(frame: Uint8Array): Uint8Array {
    const at = this.#place(frame) & ~3
    if (at + 4 > frame.length) return frame
    const view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength)
    view.setUint32(at, (view.getUint32(at, true) + this.rng.below(65) - 32) >>> 0, true)
    return frame
  }

  /** Bytes of another frame over ours, or between them. */
  #splice(frame: Uint8Array): Uint8Array {
    const { rng } = this
    const other = rng.pick(this.#frames)
    const from = rng.below(other.length)
    const part = other.subarray(from, from + 1 + rng.below(Math.min(200, other.length - from)))
    const at = this.#place(frame)
    const skipped = rng.below(2) === 0 ? 0 : part.length
    return new Uint8Array(Buffer.concat([frame.subarray(0, at), part, frame.subarray(at + skipped)]))
  }

  #cut(frame: Uint8Array): Uint8Array {
    const at = this.#place(frame)
    return new Uint8Array(Buffer.concat([frame.subarray(0, at), frame.subarray(at + 1 + this.rng.below(32))]))
  }

  /** The body of one kind under the name of another. */
  #swapKind(frame: Uint8Array): Uint8Array {
    if (frame.length < frameHeaderBytes) return frame
    frame.set(this.rng.pick(this.#frames).subarray(3, 8), 3)
    return frame
  }
}

/** Makes the header's checksum, and its length if wanted, right again. */
export function repair(frame: Uint8Array, withLength: boolean): void {
  const view = new DataView(frame.buffer, frame.byteOffset, frame.byteLength)
  if (withLength) view.setUint32(16, frame.length - frameHeaderBytes, true)
  view.setUint32(20, crc32c(frame, 0, 20), true)
}

export interface Outcome {
  frames: number
  good: number
  /** By kind of damage. */
  readonly damaged: Record<string, number>
  slowestMs: number
}

const wideNameOf = ({ kind, flags }: FrameReader): RpcName | undefined =>
  (kind & 127) === 127 ? names[0xffff - (flags >>> 16)] : undefined

/** What is left of a frame after decoding is encoded and decoded again, for one in so many. */
const roundTripEvery = 8

/** Reads messages as both ends of a connection would. Throws, with the input, at whatever must not happen. */
export class Target {
  readonly outcome: Outcome = { frames: 0, good: 0, damaged: {}, slowestMs: 0 }
  readonly #reader = new FrameReader()
  readonly #decoder = new FrameDecoder()
  readonly #wideDecoder = new FrameDecoder(wideCodecs)
  #slowest: Uint8Array = new Uint8Array(0)

  read(message: Uint8Array): void {
    const startedAt = performance.now()
    try {
      this.#read(message)
    } catch (error) {
      throw new Error(`${String(error)}; the input: ${Buffer.from(message).toString('hex')}`, { cause: error })
    }
    const tookMs = performance.now() - startedAt
    if (tookMs <= this.outcome.slowestMs) return
    this.outcome.slowestMs = tookMs
    this.#slowest = message
  }

  /** A busy machine makes any input slow once: the slowest is read again. */
  settle(): void {
    const message = this.#slowest
    let bestMs = this.outcome.slowestMs
    for (let i = 0; i < 3; i++) {
      const startedAt = performance.now()
      this.#read(message)
      bestMs = Math.min(bestMs, performance.now() - startedAt)
    }
    this.outcome.slowestMs = bestMs
  }

  #read(message: Uint8Array): void {
    const reader = this.#reader
    reader.reset(message)
    for (;;) {
      const next = reader.next()
      if (next === 'end') return
      if (next === 'damaged') return this.#count(reader.error)
      this.outcome.frames++
      if (!this.#decode(reader)) return
    }
  }

  #decode(frame: FrameReader): boolean {
    const name = rpcNameOf(frame.kind, frame.flags) ?? wideNameOf(frame)
    switch (frame.kind) {
      case FrameKind.Hello:
        return this.#check(frame, f => this.#decoder.decodeHello(f))
      case FrameKind.Raft:
        return this.#check(
          frame,
          f => this.#decoder.decodeRaft(f),
          (value, w) => encodeRaft(value, w),
        )
      case FrameKind.ProtocolError:
        return this.#check(frame, f => this.#decoder.decodeProtocolError(f))
      case FrameKind.Cancel:
        return this.#check(frame, f => this.#decoder.decodeCancel(f))
    }
    if (frame.kind < 0x80 || name === undefined) {
      return this.#check(
        frame,
        f => this.#decoderOf(f).decodeRequest(f),
        (value, w) => encodeRequest(value.name, 1, value.request as Requests[RpcName], w),
      )
    }
    return this.#check(
      frame,
      f => this.#decoderOf(f).decodeResponse(name, f),
      (value, w) => encodeResponse(name, 1, value, w),
    )
  }

  #decoderOf(frame: FrameReader): FrameDecoder {
    return wideNameOf(frame) === undefined ? this.#decoder : this.#wideDecoder
  }

  #check<T>(frame: FrameReader, decode: Decode<T>, encode?: Encode<T>): boolean {
    const result = decode(frame)
    if (!result.ok) {
      this.#count(result.error)
      return false
    }
    this.outcome.good++
    inspect(result.value, frame)
    if (encode !== undefined && this.outcome.good % roundTripEvery === 0) roundTrip(result.value, decode, encode)
    return true
  }

  #count(error: FrameError | undefined): void {
    if (error === undefined || !frameErrorKinds.includes(error.kind))
      throw new Error(`not a frame error: ${JSON.stringify(error)}`)
    this.outcome.damaged[error.kind] = (this.outcome.damaged[error.kind] ?? 0) + 1
  }
}

type Decode<T> = (frame: FrameReader) => Result<T, FrameError>
type Encode<T> = (value: T, w: FrameWriter) => unknown

/** Numbers are numbers, and bytes are views into this frame's body, not into its neighbours. */
function inspect(value: unknown, frame: FrameReader): void {
  if (typeof value === 'number') {
    if (!Number.isFinite(value)) throw new Error(`not a finite number: ${value}`)
  } else if (value instanceof Uint8Array) {
    const at = value.byteOffset - frame.bytes.byteOffset
    const isInside = value.buffer === frame.bytes.buffer && at >= frame.bodyStart && at + value.length <= frame.bodyEnd
    if (value.length > 0 && !isInside)
      throw new Error(`${value.length} bytes at ${at} are outside ${frame.bodyStart}..${frame.bodyEnd}`)
  } else if (typeof value === 'object' && value !== null) {
    for (const field of Object.values(value)) inspect(field, frame)
  }
}

/** What passed the decoder is a message like any other: it can be written, and reads the same. */
function roundTrip<T>(value: T, decode: Decode<T>, encode: Encode<T>): void {
  const w = new FrameWriter()
  if (encode(value, w) !== undefined) return // over a limit of the writer
  const reader = new FrameReader()
  reader.reset(copyBytes(w.view()))
  if (reader.next() !== 'frame') throw new Error('what was decoded cannot be encoded')
  const again = decode(reader)
  if (!again.ok) throw new Error(`what was decoded and encoded is damaged: ${JSON.stringify(again.error)}`)
  if (asText(again.value) !== asText(value))
    throw new Error(`reads differently: ${asText(value)} and ${asText(again.value)}`)
}

const asText = (value: unknown): string =>
  JSON.stringify(value, (key, field: unknown) => {
    if (typeof field === 'bigint') return `${field}n`
    return field instanceof Uint8Array ? Buffer.from(field).toString('hex') : field
  })

/** @returns the time of the slowest input and what came of all */
export function fuzz(options: {
  readonly seed: number
  readonly count: number
  readonly onProgress?: (done: number) => void
}): Outcome {
  const mutator = new Mutator(options.seed)
  const target = new Target()
  for (let i = 0; i < options.count; i++) {
    const message = mutator.next()
    try {
      target.read(message)
    } catch (error) {
      throw new Error(`seed ${options.seed}, input ${i}: ${(error as Error).message}`, { cause: error })
    }
    if ((i & 0xffff) === 0xffff) options.onProgress?.(i + 1)
  }
  target.settle()
  return target.outcome
}
