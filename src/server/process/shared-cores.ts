import { readFileSync } from 'node:fs'
import { loadAddon } from '#first-use'
import type { Addon } from '../../engine/native.js'

/** Cumulative CPU times, in milliseconds. */
export interface CpuTimes {
  readonly wallMs: number
  /** How long the event loop's thread has run on a core (`runMs`), and has waited for one (`waitMs`). */
  readonly runMs: number
  readonly waitMs: number
  /** The CPU time of all threads of the process. */
  readonly processMs: number
}

const lookMs = 1_000
/** Shares of the wall time from which the event loop counts as busy, and as waiting for a core. */
const shareMin = { run: 0.15, wait: 0.1 }
/** Cores stop counting as shared after this many consecutive checks without contention, so that a short pause in the load is ignored. */
const quietLooksMin = 5

/**
 * Decides whether a busy event loop competes for cores with other processes, as when several stores and their clients share a host.
 * Preempting them for each message then costs more in context switches and cold caches than it saves in latency.
 */
export class CoreContention {
  isShared = false
  #before: CpuTimes
  #quietLooks = 0

  constructor(start: CpuTimes) { this.#before = start }

  look(now: CpuTimes): void {
    const before = this.#before
    const passed = (name: keyof CpuTimes): number => now[name] - before[name]
    this.#before = now
    const isBusy = passed('runMs') >= shareMin.run * passed('wallMs')
    const isWaiting = passed('waitMs') >= shareMin.wait * passed('wallMs')
    // Cores do not count as shared while this process's own scans and compactions compete, because the event loop must keep preempting
    // them.
    const ownThreadsMs = passed('processMs') - passed('runMs')
    const hasOwnRivals = ownThreadsMs > Math.max(passed('runMs'), shareMin.run * passed('wallMs'))
    this.#quietLooks = isBusy && isWaiting ? 0 : this.#quietLooks + 1
    this.isShared = !hasOwnRivals && (this.#quietLooks === 0 || (this.isShared && this.#quietLooks < quietLooksMin))
  }
}

/** Reads the kernel's scheduler statistics. @returns undefined if it keeps none, or no file can be opened now */
function cpuTimes(): CpuTimes | undefined {
  try {
    const [runNs = 0, waitNs = 0] = readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ').map(Number)
    const { user, system } = process.cpuUsage()
    return { wallMs: performance.now(), runMs: runNs / 1e6, waitMs: waitNs / 1e6, processMs: (user + system) / 1e3 }
  } catch {
    return undefined
  }
}

/** Runs the event loop under SCHED_BATCH while its cores are shared: it keeps its CPU share, but waits for the end of a time slice. */
export function yieldOnSharedCores(): void {
  const start = cpuTimes()
  if (start === undefined) return
  const contention = new CoreContention(start)
  setInterval(() => {
    const [wasShared, now] = [contention.isShared, cpuTimes()]
    if (now !== undefined) contention.look(now)
    if (contention.isShared !== wasShared) (loadAddon() as Addon).setBatchScheduling(contention.isShared ? 1 : 0)
  }, lookMs).unref()
}
