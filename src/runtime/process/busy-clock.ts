import { performance } from 'node:perf_hooks'
import { usableCores } from './cpu-limit.js'

/** A CPU quota can change while the process runs. It is read again after this long, unless the process is nearly idle. */
const quotaMs = 3_000
const idleShareMax = 0.005

let isMeasured = false

/** Enables measuring the event loop's busy time. Only for a process with one store: stores that share a loop cannot relieve each other. */
export function measureBusyTime(): void {
  isMeasured = true
}

/**
 * Creates `Clock.busyMs`. An interval counts by the event loop's utilization, or by the used share of the process's CPU quota if that
 * is larger: a throttled process can appear to be waiting for input.
 */
export function busyClock(): (() => number) | undefined {
  if (!isMeasured) return undefined
  const read = (): { readonly atMs: number; readonly loopMs: number; readonly cpuMs: number } => {
    const { user, system } = process.cpuUsage()
    return {
      atMs: performance.now(),
      loopMs: performance.eventLoopUtilization().active,
      cpuMs: (user + system) / 1_000,
    }
  }
  let before = read()
  let quota = { cores: Infinity, atMs: -Infinity }
  let busyMs = 0
  return () => {
    const now = read()
    const passedMs = now.atMs - before.atMs
    const cpuMs = now.cpuMs - before.cpuMs
    if (now.atMs - quota.atMs >= quotaMs && cpuMs > idleShareMax * passedMs)
      quota = { cores: usableCores(), atMs: now.atMs }
    busyMs += Math.max(now.loopMs - before.loopMs, cpuMs / quota.cores)
    before = now
    return busyMs
  }
}
