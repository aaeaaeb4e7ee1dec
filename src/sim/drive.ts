import { realTime } from '../common/real-time.js'
import { StoppedInMidst } from './failure.js'
import { GlobalsGuard } from './guard.js'
import type { Scheduler } from './scheduler.js'

const eventsPerSlice = 4_000
/** The limit of a slice, in real time. A guard with a timeout should measure one event, not how busy the machine is. */
const sliceMsMax = 100

/** Node's internal function that drains microtasks after a macrotask. It is undocumented, but five times faster than a real loop turn. */
const tickCallback = (process as unknown as { _tickCallback?: () => void })._tickCallback

/** Checks that one call runs all promise reactions, including nested ones. Must be called outside any promise. */
function drainsMicrotasks(): boolean {
  if (tickCallback === undefined) return false
  const seen = { depth: 0 }
  const nested = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      await undefined
      seen.depth++
    }
  }
  void nested()
  tickCallback.call(process)
  return seen.depth === 3
}

/**
 * Stopped code has entered async contexts without leaving them, and with async hooks enabled Node aborts the process for that.
 * Node clears them on an uncaught exception, so the error is thrown as one.
 */
function leaveByException(error: Error, reject: (error: Error) => void): void {
  if (process.hasUncaughtExceptionCaptureCallback()) return
  process.setUncaughtExceptionCaptureCallback(() => {
    process.setUncaughtExceptionCaptureCallback(null)
    reject(error)
  })
  throw error
}

/**
 * Runs events up to simulated time `until`, or until `isOver`. The promises that an event settles run to completion before the
 * next event. Real clocks, timers and randomness are blocked meanwhile.
 *
 * @param guard  runs each slice of events; by default a GlobalsGuard
 */
export function drive(options: {
  readonly scheduler: Scheduler
  readonly until: number
  readonly hasPromises: boolean
  readonly afterEvent: () => void
  readonly isOver: () => boolean
  readonly guard?: Pick<GlobalsGuard, 'run'>
}): Promise<void> {
  const { scheduler, until, hasPromises, afterEvent, isOver, guard = new GlobalsGuard() } = options
  const { setImmediate: later, monotonicMs: realMs } = realTime
  return new Promise((resolve, reject) => {
    const slice = (): void => {
      const isFast = !hasPromises || drainsMicrotasks()
      let more = true
      try {
        guard.run(() => {
          const untilMs = realMs() + sliceMsMax
          for (let left = isFast ? eventsPerSlice : 1; left > 0 && more && realMs() < untilMs; left--) {
            more = scheduler.step(until)
            if (hasPromises && isFast) tickCallback?.call(process)
            if (more || !hasPromises) afterEvent()
            if (isOver()) more = false
          }
        })
      } catch (error) {
        if (error instanceof StoppedInMidst) leaveByException(error, reject)
        reject(error instanceof Error ? error : new Error(String(error)))
        return
      }
      if (more) later(slice)
      else resolve()
    }
    later(slice)
  })
}
