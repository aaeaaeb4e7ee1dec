import { AbortedError, TimeoutError } from '../errors.js'
import type { Deadline, TxnCalls } from './calls.js'

/**
 * Waits for work that has a different deadline, or none, but no longer than `deadline`. The work itself is not stopped.
 * @param obstacle  names the work in the TimeoutError
 */
export function within<T>({ env, aborts, nowMs }: TxnCalls, work: Promise<T>, deadline: Deadline, obstacle: string): Promise<T> {
  const { atMs, timeoutMs, signal } = deadline
  return new Promise((resolve, reject) => {
    const cleanUp = (): void => {
      timer?.cancel()
      if (signal !== undefined) aborts.remove(signal, onAbort)
    }
    const fail = (error: unknown): void => {
      cleanUp()
      reject(error as Error)
    }
    const onAbort = (): void => { fail(new AbortedError({ cause: signal?.reason })) }
    const timer = atMs === Infinity ? undefined
      : env.setTimer(Math.max(0, atMs - nowMs), () => { fail(new TimeoutError(timeoutMs, obstacle)) })
    work.then(value => {
      cleanUp()
      resolve(value)
    }, fail)
    if (signal?.aborted === true) onAbort()
    else if (signal !== undefined) aborts.add(signal, onAbort)
  })
}
