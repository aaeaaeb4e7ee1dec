import { writeU32 } from '../common/u32.js'
import { transportLimits } from './limits.js'

/** FIN and "binary" (RFC 6455 §5.2). */
const binaryMessage = 0x82
/** Of what a client sends: a mask of zeroes, which leaves the payload as it is. Masks guard proxies against browsers; we are neither. */
const masked = 0x80
const maskBytes = 4

/**
 * One WebSocket message to a client, header and payload in one piece of memory: one write where `ws` needs two and a gather,
 * which costs as much again as the system call.
 */
export function messageToClient(payload: Uint8Array): Uint8Array {
  const message = Buffer.allocUnsafe(headerBytes(payload.length) + payload.length)
  putMessage(message, 0, payload, 0)
  return message
}

/** What is to be sent to a server, as messages of the size that it takes, in one piece of memory. */
export function messagesToServer(bytes: Uint8Array, pieceBytesMax: number = transportLimits.pieceBytesMax): Uint8Array {
  const { length } = bytes
  const fullCount = Math.floor(length / pieceBytesMax)
  const restBytes = length - fullCount * pieceBytesMax
  const isRest = restBytes > 0 || length === 0
  const headersBytes = fullCount * (headerBytes(pieceBytesMax) + maskBytes) + (isRest ? headerBytes(restBytes) + maskBytes : 0)
  const messages = Buffer.allocUnsafe(headersBytes + length)
  let at = 0
  for (let i = 0; i < fullCount; i++) at = putMessage(messages, at, bytes.subarray(i * pieceBytesMax, (i + 1) * pieceBytesMax), masked)
  if (isRest) putMessage(messages, at, fullCount === 0 ? bytes : bytes.subarray(length - restBytes), masked)
  return messages
}

export const headerBytesMax = 10 + maskBytes

/** Writes one message at the start of `out`. @returns its length */
export const putMessageToServer = (out: Buffer, payload: Uint8Array): number => putMessage(out, 0, payload, masked)

const controls = { close: 0x88, pong: 0x8a }

/** @param payload  125 bytes at the most */
export function controlToServer(kind: keyof typeof controls, payload: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(controls[kind], masked | payload.length, 0, 0, 0, 0), payload])
}

const headerBytes = (payloadBytes: number): number => payloadBytes < 126 ? 2 : payloadBytes < 1 << 16 ? 4 : 10

/** @returns where it ends */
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
