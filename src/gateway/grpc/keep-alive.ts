import { clearInterval, setInterval } from 'node:timers'

/** A connection is pinged after one silent interval, and closed after this many. */
const silentIntervalsMax = 3

export interface Pingable {
  readonly bytesRead: number
  ping(): void
}

/**
 * Detects a connection whose peer has vanished. It counts intervals, not time, so that a stall of this process closes nothing.
 * @returns what stops it
 */
export function keepAlive(connection: Pingable, intervalMs: number, onTimeout: () => void): () => void {
  let bytesRead = 0
  let silentIntervals = 0
  const timer = setInterval(() => {
    silentIntervals = connection.bytesRead === bytesRead ? silentIntervals + 1 : 0
    bytesRead = connection.bytesRead
    if (silentIntervals === 1) connection.ping()
    if (silentIntervals === silentIntervalsMax) onTimeout()
  }, intervalMs).unref()
  return () => {
    clearInterval(timer)
  }
}
