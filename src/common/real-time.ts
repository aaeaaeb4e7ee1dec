import { performance } from 'node:perf_hooks'
import { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } from 'node:timers'

/**
 * Node's own timers and clocks. Test runners replace the globals with fakes, under which no request would ever be sent or time out.
 * Only karst's tests change this object.
 */
export const realTime = {
  setTimeout: setTimeout as (run: () => void, delayMs: number) => NodeJS.Timeout,
  clearTimeout: clearTimeout as (timer: NodeJS.Timeout | undefined) => void,
  setInterval: setInterval as (run: () => void, everyMs: number) => NodeJS.Timeout,
  clearInterval: clearInterval as (timer: NodeJS.Timeout | undefined) => void,
  setImmediate: setImmediate as (run: () => void) => NodeJS.Immediate,
  monotonicMs: performance.now.bind(performance),
  wallMs: Date.now,
  Date,
}
