/** Writes to a plaintext socket without Node's stream layers, which cost as much as the system call. */
import { Buffer } from 'node:buffer'
import { writeSync } from 'node:fs'
import { transportLimits } from '../limits.js'
import { headerBytesMax, putMessageToServer } from './ws-message.js'

const scratch = Buffer.alloc(headerBytesMax + transportLimits.pieceBytesMax)

/**
 * Writes one message directly to a socket.
 * @param fd  a socket that has nothing queued
 * @param payload  at most `pieceBytesMax`
 * @returns a copy of what the kernel has not taken, for the socket to write. That write also reports any error.
 */
// hot path: bench put
export function sendAtOnce(fd: number, payload: Uint8Array): Uint8Array | undefined {
  const length = putMessageToServer(scratch, payload)
  let sent: number
  try {
    sent = writeSync(fd, scratch, 0, length)
  } catch {
    sent = 0
  }
  return sent === length ? undefined : Buffer.from(scratch.subarray(sent, length))
}
