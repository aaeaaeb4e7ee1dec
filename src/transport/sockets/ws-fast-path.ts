import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import { readDirectly } from './direct-reads.js'
import { binaryMessage, headerBytes, maskBytes, masked } from './ws-message.js'

/** The size of the shortest frame in which a client can send this payload. */
const frameBytes = (payloadBytes: number): number => headerBytes(payloadBytes) + maskBytes + payloadBytes

/**
 * Delivers the messages of an accepted WebSocket. The usual ones are parsed in place, without Node's streams and without `ws`: binary,
 * unfragmented, with a mask of zeros, and complete within one read. Nearly all Raft frames are such messages.
 *
 * From the first other frame, the rest of the read goes to `ws`, which so remains the only code that checks limits, joins fragments,
 * and handles control frames and errors. The fast path resumes when `ws` has reported a message, ping or pong for every byte that it
 * was given. That never happens after an invalid frame, a close frame or a fragmented message, so `ws` keeps such a connection.
 *
 * @param onMessage  its bytes are valid only during the call
 */
// Hot path: measure changes with bench put, with ws.
export function receiveMessages(
  ws: WebSocket,
  tcp: Socket,
  payloadBytesMax: number,
  onMessage: (message: Uint8Array, isBinary: boolean) => void,
): void {
  // Bytes that arrived with the upgrade request are already in the stream.
  let unreportedBytes = tcp.readableLength
  const onReported = (payload: Buffer): void => {
    unreportedBytes -= frameBytes(payload.length)
  }
  ws.on('ping', onReported).on('pong', onReported)
  ws.on('message', (payload: Buffer, isBinary) => {
    onReported(payload)
    onMessage(payload, isBinary)
  })
  const take = (bytes: Uint8Array): number => {
    let at = 0
    while (unreportedBytes === 0) {
      const length = usualPayloadBytes(bytes, at)
      if (length < 0 || length > payloadBytesMax) break
      at += frameBytes(length)
      onMessage(new Uint8Array(bytes.buffer, bytes.byteOffset + at - length, length), true)
    }
    return at
  }
  readDirectly(tcp, take, bytes => {
    unreportedBytes += bytes
  })
}

/** @returns the size of the payload of the frame at `at`, or -1 if that is not a usual message. No read holds a 64-bit length. */
function usualPayloadBytes(bytes: Uint8Array, at: number): number {
  if (at + frameBytes(0) > bytes.length || bytes[at] !== binaryMessage) return -1
  const code = bytes[at + 1]! - masked
  if (code < 0 || code > 126) return -1
  const length = code < 126 ? code : (bytes[at + 2]! << 8) | bytes[at + 3]!
  if (length < code || at + frameBytes(length) > bytes.length) return -1
  const mask = at + headerBytes(length)
  return (bytes[mask]! | bytes[mask + 1]! | bytes[mask + 2]! | bytes[mask + 3]!) === 0 ? length : -1
}
