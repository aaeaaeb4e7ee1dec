import { emptyBytes } from '../common/encoding/bytes.js'
import { unboxed } from '../common/ids.js'
import { limits } from '../common/flow/limits.js'
import { crc32c } from './crc32c.js'
import { protocolVersion } from './messages.js'

/**
 * A frame is a 24-byte little-endian header followed by a body, which is a FlatBuffers table.
 *
 *   0  u16 magic      2  u8 version   3  u8 kind (0x80: response)   4  u32 flags (kinds.ts, queue-report.ts)
 *   8  u64 request id (< 2^53)       16  u32 body bytes            20  u32 crc32c of bytes 0..19
 *
 * A message holds one or more whole frames. Messages to a server are split into smaller pieces and reassembled there
 * (transport/frame-joiner.ts). Writers pad bodies to a multiple of 8 to align them, but readers do not require that.
 */
export const frameHeaderBytes = 24
/** The bytes 'K' 'a'. */
export const frameMagic = 0x614b
/** The maximum of a request id's upper 32 bits, because ids must be below 2^53. */
const idHighMax = 0x1fffff

/** Why a frame is invalid, which closes its connection. Metrics count each kind by name. */
export type FrameError =
  | { readonly kind: 'BadMagic'; readonly found: number }
  | { readonly kind: 'BadVersion'; readonly found: number }
  | { readonly kind: 'BadHeaderChecksum' }
  | { readonly kind: 'TooLarge'; readonly frameBytes: number; readonly max: number }
  | { readonly kind: 'Truncated'; readonly missingBytes: number }
  | { readonly kind: 'UnknownKind'; readonly frameKind: number }
  | { readonly kind: 'BadBody'; readonly path: string }

export const frameErrorKinds = [
  'BadMagic',
  'BadVersion',
  'BadHeaderChecksum',
  'TooLarge',
  'Truncated',
  'UnknownKind',
  'BadBody',
] as const satisfies readonly FrameError['kind'][]

export function describeFrameError(error: FrameError): string {
  switch (error.kind) {
    case 'BadMagic':
      return `bad magic 0x${error.found.toString(16)}: this is not a karst frame`
    case 'BadVersion':
      return `protocol version ${error.found} is not spoken here, ${protocolVersion} is`
    case 'BadHeaderChecksum':
      return 'the checksum of a frame header is wrong'
    case 'TooLarge':
      return `a frame of ${error.frameBytes} bytes is over the limit of ${error.max}`
    case 'Truncated':
      return `the message ends ${error.missingBytes} bytes before its last frame does`
    case 'UnknownKind':
      return `frame kind ${error.frameKind} has no meaning here`
    case 'BadBody':
      return `the body is damaged or incomplete at ${error.path}`
  }
}

const emptyView = new DataView(emptyBytes.buffer)

/** Iterates the frames of one message. Reused: reset, then next() until it is not 'frame'. */
export class FrameReader {
  bytes: Uint8Array = emptyBytes
  view = emptyView
  /** The header fields of the current frame. `kind` includes the response bit. */
  kind = 0
  flags = 0
  requestId = 0
  bodyStart = 0
  bodyEnd = 0
  /** Set when next() has returned 'damaged'. */
  error: FrameError | undefined = undefined
  #next = 0

  constructor(readonly frameBytesMax: number = limits.frameBytesMax) {}

  /** @param message owned bytes, because decoded bodies keep views into them */
  reset(message: Uint8Array): void {
    this.bytes = message
    this.view =
      message === emptyBytes ? emptyView : new DataView(message.buffer, message.byteOffset, message.byteLength)
    this.#next = 0
    this.error = undefined
  }

  get isAtEnd(): boolean {
    return this.#next === this.bytes.length
  }

  next(): 'frame' | 'end' | 'damaged' {
    const start = this.#next
    const left = this.bytes.length - start
    if (left === 0) return 'end'
    if (left < frameHeaderBytes) return this.#damaged({ kind: 'Truncated', missingBytes: frameHeaderBytes - left })
    const view = this.view
    const magic = view.getUint16(start, true)
    if (magic !== frameMagic) return this.#damaged({ kind: 'BadMagic', found: magic })
    const version = view.getUint8(start + 2)
    if (version !== protocolVersion) return this.#damaged({ kind: 'BadVersion', found: version })
    if (crc32c(this.bytes, start, start + 20) !== view.getUint32(start + 20, true)) {
      return this.#damaged({ kind: 'BadHeaderChecksum' })
    }
    const bodyBytes = view.getUint32(start + 16, true)
    if (bodyBytes > this.frameBytesMax - frameHeaderBytes) {
      return this.#damaged({ kind: 'TooLarge', frameBytes: bodyBytes + frameHeaderBytes, max: this.frameBytesMax })
    }
    if (bodyBytes > left - frameHeaderBytes) {
      return this.#damaged({ kind: 'Truncated', missingBytes: bodyBytes - (left - frameHeaderBytes) })
    }
    const idHigh = view.getUint32(start + 12, true)
    if (idHigh > idHighMax) return this.#damaged({ kind: 'BadBody', path: 'header.requestId' })
    this.kind = view.getUint8(start + 3)
    this.flags = view.getUint32(start + 4, true)
    this.requestId = unboxed(idHigh * 0x100000000 + view.getUint32(start + 8, true))
    this.bodyStart = start + frameHeaderBytes
    this.bodyEnd = this.#next = this.bodyStart + bodyBytes
    return 'frame'
  }

  #damaged(error: FrameError): 'damaged' {
    this.error = error
    return 'damaged'
  }
}
