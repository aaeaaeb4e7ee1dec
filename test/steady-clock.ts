/**
 * Time without stalls, for tests whose nodes share the test's process and speak over real sockets. The clock stands while the process
 * does not run and while a raft log waits for its disk: a busy machine makes such a test slower, and ends no lease, lock or request.
 * Native code keeps the real time, so this is not for tests that wait for RocksDB's files to tell what has expired.
 */
import { addon, logWaitsMs } from '../src/engine/native.js'
import { realTime } from '../src/common/real-time.js'

const tickMs = 2
/** What counts of the time between two readings of the clock. */
const stepMsMax = 4
/** What counts of a sync. */
const diskMsMax = 10

const real = {
  nowMs: performance.now.bind(performance),
  wallMs: Date.now,
  bootMs: addon.bootTimeMs,
  setTimeout,
  clearTimeout,
  fetch,
}
let readAtMs = real.nowMs()
let steadyMs = readAtMs
let isDiskLate = false
let wallBaseMs = 0

function nowMs(): number {
  const atMs = real.nowMs()
  if (!isDiskLate) steadyMs += Math.min(atMs - readAtMs, stepMsMax)
  readAtMs = atMs
  return steadyMs
}

/** By the timer that was handed out: the one that waits for the rest of its time. */
const successors = new WeakMap<NodeJS.Timeout, NodeJS.Timeout>()

function setSteadyTimeout(run: (...args: unknown[]) => void, delayMs = 0, ...args: unknown[]): NodeJS.Timeout {
  const dueMs = nowMs() + delayMs
  const fire = (): void => {
    const leftMs = dueMs - nowMs()
    if (!(leftMs > 0)) return run(...args)
    const next = real.setTimeout(fire, Math.ceil(leftMs))
    successors.set(first, first.hasRef() ? next : next.unref())
  }
  const first = real.setTimeout(fire, delayMs)
  return first
}

function clearSteadyTimeout(timer: NodeJS.Timeout): void {
  real.clearTimeout(timer)
  real.clearTimeout(successors.get(timer))
}

/** A server closes an idle connection by the real time, so `fetch` would keep it for too long and then fail on it. */
function fetchOnce(url: string | URL, options?: RequestInit): Promise<Response> {
  const headers = new Headers(options?.headers)
  headers.set('connection', 'close')
  return real.fetch(url, { ...options, headers })
}

/**
 * From now on for the nodes' clocks, `performance.now`, `Date.now` and `setTimeout` of this process. Call it before a node starts.
 * Another call only corrects the wall clock, so that a file does not inherit the lag of those before it.
 */
export function useSteadyClock(): void {
  const isInUse = performance.now === nowMs
  if (!isInUse) steadyMs = readAtMs = real.nowMs()
  wallBaseMs = real.wallMs() - nowMs()
  if (isInUse) return
  const bootBaseMs = real.bootMs() - steadyMs
  performance.now = nowMs
  Date.now = () => Math.floor(wallBaseMs + nowMs())
  addon.bootTimeMs = () => bootBaseMs + nowMs()
  const timers = { setTimeout: setSteadyTimeout, clearTimeout: clearSteadyTimeout }
  Object.assign(globalThis, timers, { fetch: fetchOnce })
  Object.assign(realTime, timers, { monotonicMs: nowMs, wallMs: Date.now })
  setInterval(() => {
    isDiskLate = logWaitsMs() > diskMsMax
    nowMs()
  }, tickMs).unref()
}
