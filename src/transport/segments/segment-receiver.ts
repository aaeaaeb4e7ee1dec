import { emptyBytes } from '../../common/encoding/bytes.js'
import { FrameReader, type FrameError } from '../../wire/frame.js'
import { PacingKind, SegmentFlag, segmentBytesMax } from '../../wire/segments.js'
import { FrameJoiner, type FrameSink, type JoinerParts } from '../frame-joiner.js'
import type { Unfinished } from '../memory/partial-frames.js'
import type { Compression, Decompressor } from './compression.js'

const damaged = (what: string): FrameError => ({ kind: 'BadBody', path: `Segment: ${what}` })

/** Reassembles the frames that one connection receives in segments. It holds at most one incomplete frame per stream. */
export class SegmentReceiver implements FrameSink {
  /** The segments read so far. */
  count = 0
  readonly #parts: JoinerParts
  readonly #owner: Unfinished
  readonly #compression: Compression | undefined
  readonly #onFrame: (frame: FrameReader) => FrameError | undefined
  readonly #joiners = new Map<number, FrameJoiner>()
  readonly #reader = new FrameReader()
  #decompressor: Decompressor | undefined
  readonly #complete: Uint8Array[] = []
  #isClosed = false

  /** @param compression  undefined: compressed segments are refused */
  constructor(
    parts: JoinerParts,
    owner: Unfinished,
    compression: Compression | undefined,
    onFrame: (frame: FrameReader) => FrameError | undefined,
  ) {
    this.#parts = parts
    this.#owner = owner
    this.#compression = compression
    this.#onFrame = onFrame
  }

  /** Takes a Segment, and passes on the frames that it completes. */
  take(
    { bytes, bodyStart, bodyEnd, flags, requestId: plainBytes }: FrameReader,
    nowMs: number,
  ): FrameError | undefined {
    if (plainBytes > segmentBytesMax) return { kind: 'TooLarge', frameBytes: plainBytes, max: segmentBytesMax }
    let payload: Uint8Array | undefined = bytes.subarray(bodyStart, bodyEnd)
    if ((flags & SegmentFlag.Compressed) !== 0) {
      if (this.#compression === undefined) return damaged('compression was not negotiated')
      payload = (this.#decompressor ??= this.#compression.decompressor()).decompress(payload, plainBytes)
    }
    if (payload?.length !== plainBytes) return damaged(`the payload does not have the stated ${plainBytes} bytes`)
    this.count++
    const joiner = this.#joinerOf(flags & SegmentFlag.Stream)
    if ((flags & SegmentFlag.Reset) !== 0) joiner.clear()
    joiner.take(payload, nowMs)
    for (const frames of this.#complete.splice(0)) {
      const error = this.#deliver(frames)
      this.#reader.reset(emptyBytes)
      if (error !== undefined) return error
    }
    return undefined
  }

  push(frames: Uint8Array): void {
    this.#complete.push(frames)
  }

  close(): void {
    this.#isClosed = true
    for (const joiner of this.#joiners.values()) joiner.clear()
    this.#decompressor?.close()
  }

  #deliver(frames: Uint8Array): FrameError | undefined {
    const reader = this.#reader
    reader.reset(frames)
    for (let next = reader.next(); next !== 'end' && !this.#isClosed; next = reader.next()) {
      if (next === 'damaged') return reader.error
      const error = reader.kind === PacingKind.Segment ? damaged('it holds another Segment') : this.#onFrame(reader)
      if (error !== undefined) return error
    }
    return undefined
  }

  #joinerOf(stream: number): FrameJoiner {
    let joiner = this.#joiners.get(stream)
    if (joiner !== undefined) return joiner
    // Each stream's incomplete frame is limited on its own, so each needs an identity.
    const owner = this.#owner
    const own = {
      isPeer: owner.isPeer,
      isLimited: owner.isLimited === true,
      giveUp: (reason: string): void => {
        owner.giveUp(reason)
      },
    }
    this.#joiners.set(stream, (joiner = new FrameJoiner(this.#parts, own, this)))
    return joiner
  }
}
