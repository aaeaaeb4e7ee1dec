import type { Socket } from 'node:net'
import { readInto } from './descriptor.js'

/**
 * Offers each read of a socket to `take` before it enters the socket's readable stream.
 *
 * For every read, Node allocates a buffer, and the stream emits an event and schedules a `process.nextTick`. Together they cost more than
 * parsing a small frame. The owner must still consume the stream: it gets a copy of whatever `take` leaves, and of all reads while the
 * socket is paused or has buffered data. Order and backpressure therefore stay Node's.
 *
 * @param take  returns how many bytes it has consumed, from the start of the read. They are valid only during the call.
 * @param onStreamed  receives the size of each read, or rest of a read, that enters the stream
 */
// Hot path: measure changes with bench put, with ws.
export function readDirectly(
  socket: Socket,
  take: (bytes: Uint8Array) => number,
  onStreamed?: (bytes: number) => void,
): void {
  readInto(socket, bytes => {
    const taken = socket.readableFlowing === true && socket.readableLength === 0 ? take(bytes) : 0
    if (taken === bytes.length) return true
    onStreamed?.(bytes.length - taken)
    return socket.push(Buffer.from(bytes.subarray(taken)))
  })
}
