import { writeU32 } from '../../common/encoding/u32.js'
import { transportLimits } from '../limits.js'

/** FIN and "binary" (RFC 6455 §5.2). */
export const binaryMessage = 0x82
/** Clients use a mask of zeros, which leaves the payload unchanged. Masking protects proxies from browsers, and this is not a browser. */
export const masked = 0x80
export const maskBytes = 4

/**
 * Builds a WebSocket message for a client, with header and payload in one buffer. `ws` would use two writes and a gather, which
 * costs as much again as the system call.
 */
export function messageToClient(payload: Uint8Array): Uint8Array {
  const message = Buffer.allocUnsafe(headerBytes(payload.length) + payload.length)
  putMessage(message, 0, payload, 0)
  return message
}

/** Splits bytes for a server into messages of the size that it accepts, all in one buffer. */
export function messagesToServer(bytes: Uint8Array, pieceBytesMax: number = transportLimits.pieceBytesMax): Uint8Array {
  const { length } = bytes
  const fullCount = Math.floor(length / pieceBytesMax)
  const restBytes = length - fullCount * pieceBytesMax
  const isRest = restBytes > 0 || length === 0
  const headersBytes =
    fullCount * (headerBytes(pieceBytesMax) + maskBytes) + (isRest ? headerBytes(restBytes) + maskBytes : 0)
  const messages = Buffer.allocUnsafe(headersBytes + length)
  let at = 0
  for (let i = 0; i < fullCount; i++)
    at = putMessage(messages, at, bytes.subarray(i * pieceBytesMax, (i + 1) * pieceBytesMax), masked)
  if (isRest) putMessage(messages, at, fullCount === 0 ? bytes : bytes.subarray(length - restBytes), masked)
  return messages
}

const controls = { close: 0x88, pong: 0x8a }

/** @param payload  at most 125 bytes */
export function controlToServer(kind: keyof typeof controls, payload: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(controls[kind], masked | payload.length, 0, 0, 0, 0), payload])
}

export const headerBytes = (payloadBytes: number): number => (payloadBytes < 126 ? 2 : payloadBytes < 1 << 16 ? 4 : 10)

/** @returns the offset after the message */
function putMessage(out: Buffer, at: number, payload: Uint8Array, mask: typeof masked | 0): number {
  const { length } = payload
  let start = at + headerBytes(length)
  out[at] = binaryMessage
  out[at + 1] = mask | (length < 126 ? length : length < 1 << 16 ? 126 : 127)
  if (length >= 1 << 16) {
    out.writeUInt32BE(0, at + 2)
    out.writeUInt32BE(length, at + 6)
  } else if (length >= 126) {
    out[at + 2] = length >> 8
    out[at + 3] = length
  }
  if (mask === masked) start = writeU32(out, start, 0)
  out.set(payload, start)
  return start + length
}
