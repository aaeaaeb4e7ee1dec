/** The two frames that pace a connection. They have no FlatBuffers body (docs/reference/wire-protocol.md, "Segments and receipts"). */
import { emptyBytes } from '../common/encoding/bytes.js'
import { crc32c } from './crc32c.js'
import { frameHeaderBytes, frameMagic } from './frame.js'
import type { FrameWriter } from './frame-writer.js'
import { protocolVersion, type Hello } from './messages.js'

/** The bits of a Hello's `framing`. They are negotiated per connection, so unlike features they never prevent a rollback. */
export const Framing = { Segments: 1, Zstd: 2, SteadyFrames: 4 } as const

export const hasSegments = ({ framing = 0 }: Hello): boolean => (framing & Framing.Segments) !== 0
export const hasZstd = ({ framing = 0 }: Hello): boolean => (framing & Framing.Zstd) !== 0
export const hasSteadyFrames = ({ framing = 0 }: Hello): boolean => (framing & Framing.SteadyFrames) !== 0

export const PacingKind = { Segment: 6, Receipt: 7 } as const

/** The flags of a Segment. The lowest bits are the number of its stream. */
export const SegmentFlag = { Stream: 3, WantsReceipt: 4, Compressed: 8, Reset: 16 } as const
/** The limit on a Segment's payload before compression. With the header and zstd's overhead, it fits into a message of 16 KiB. */
export const segmentBytesMax = (16 << 10) - 128

/** The flags of a Receipt. `Replicating`: the server's Raft entries are queued for a slow link, and moving. */
export const ReceiptFlag = { Replicating: 1 } as const
/** The upper half of a Receipt's flags is the lag of the server's event loop, in ms. */
export const receiptLagShift = 16

/** @param plainBytes  the length of the payload before compression */
export function encodeSegment(flags: number, plainBytes: number, payload: Uint8Array, w: FrameWriter): void {
  encodeRaw(PacingKind.Segment, flags, plainBytes, payload, w)
}

/** @param count  from a server, the Segments that it has read; from a dialler, the bytes that it has received */
export function encodeReceipt(flags: number, count: number, w: FrameWriter): void {
  encodeRaw(PacingKind.Receipt, flags, count, emptyBytes, w)
}

function encodeRaw(kind: number, flags: number, id: number, body: Uint8Array, w: FrameWriter): void {
  const at = w.reserve(frameHeaderBytes)
  w.setU16(at, frameMagic)
  w.setU8(at + 2, protocolVersion)
  w.setU8(at + 3, kind)
  w.setU32(at + 4, flags)
  w.setU64(at + 8, id)
  w.setU32(at + 16, body.length)
  w.setU32(at + 20, crc32c(w.view(at), 0, 20))
  w.append(body)
}
