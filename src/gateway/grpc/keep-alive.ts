import type { Http2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { clearInterval, setInterval } from 'node:timers'

/** A connection is pinged after one silent interval, and closed after this many. */
const silentIntervalsMax = 3

/** A session alone would wait for its socket to drain. */
export function disconnect(session: Http2Session, socket: Socket): void {
  session.destroy()
  socket.destroy()
}

/** Closes a connection whose peer has vanished. It counts intervals, not time, so that a stall of this process closes nothing. */
export function keepAlive(session: Http2Session, socket: Socket, intervalMs: number, onTimeout: () => void): void {
  let bytesRead = 0
  let silentIntervals = 0
  const timer = setInterval(() => {
    silentIntervals = socket.bytesRead === bytesRead ? silentIntervals + 1 : 0
    bytesRead = socket.bytesRead
    if (silentIntervals === 1 && !session.destroyed) session.ping(() => {})
    if (silentIntervals !== silentIntervalsMax) return
    onTimeout()
    disconnect(session, socket)
  }, intervalMs).unref()
  session.once('close', () => { clearInterval(timer) })
}
