import { performance } from 'node:perf_hooks'
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'

/**
 * Node's own timers and clocks. Test runners replace the globals with fakes, under which no request would ever be sent or time out.
 * Only karst's tests change this object.
 */
export const realTime = {
  setTimeout: setTimeout as (run: () => void, delayMs: number) => NodeJS.Timeout,
  clearTimeout: clearTimeout as (timer: NodeJS.Timeout) => void,
  setImmediate: setImmediate as (run: () => void) => unknown,
  monotonicMs: performance.now.bind(performance),
  wallMs: Date.now,
}
