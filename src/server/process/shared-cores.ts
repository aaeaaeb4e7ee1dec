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

const sampleMs = 1_000
/** Shares of the wall time from which the event loop counts as busy, and as waiting for a core. */
const shareMin = { run: 0.15, wait: 0.1 }
/** Cores stop counting as shared after this many consecutive checks without contention, so that a short pause in the load is ignored. */
const quietSamplesMin = 5
const competitionCheckMs = 200

function isContended(before: CpuTimes, now: CpuTimes): boolean {
  const wallMs = now.wallMs - before.wallMs
  return now.runMs - before.runMs >= shareMin.run * wallMs && now.waitMs - before.waitMs >= shareMin.wait * wallMs
}

/**
 * Decides whether a busy event loop competes for cores with other processes, as when several stores and their clients share a host.
 * Preempting them for each message then costs more in context switches and cold caches than it saves in latency.
 */
export class CoreContention {
  isShared = false
  #before: CpuTimes
  #quietSamples = 0

  constructor(start: CpuTimes) {
    this.#before = start
  }

  sample(now: CpuTimes): void {
    const before = this.#before
    const passed = (name: keyof CpuTimes): number => now[name] - before[name]
    this.#before = now
    // Cores do not count as shared while this process's own scans and compactions compete, because the event loop must keep preempting
    // them.
    const ownThreadsMs = passed('processMs') - passed('runMs')
    const hasOwnRivals = ownThreadsMs > Math.max(passed('runMs'), shareMin.run * passed('wallMs'))
    this.#quietSamples = isContended(before, now) ? 0 : this.#quietSamples + 1
    this.isShared =
      !hasOwnRivals && (this.#quietSamples === 0 || (this.isShared && this.#quietSamples < quietSamplesMin))
  }
}

/**
 * Decides whether a busy event loop competes for cores with any thread, also of its own process. It checks only while it is asked, so the
 * verdict on one burst of load holds when the next begins.
 */
export class Competition {
  readonly #read: () => CpuTimes | undefined
  #before: CpuTimes
  #sampledAtMs: number
  #quietSamples = quietSamplesMin

  constructor(start: CpuTimes, read: () => CpuTimes | undefined) {
    this.#read = read
    this.#before = start
    this.#sampledAtMs = start.wallMs
  }

  isOn(wallMs: number): boolean {
    if (wallMs - this.#sampledAtMs >= competitionCheckMs) {
      this.#sampledAtMs = wallMs
      const now = this.#read()
      this.#quietSamples = now !== undefined && isContended(this.#before, now) ? 0 : this.#quietSamples + 1
      this.#before = now ?? this.#before
    }
    return this.#quietSamples < quietSamplesMin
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

let competes = (): boolean => false

/** `Clock.competesForCores`. Always false without `yieldOnSharedCores`. */
export const competesForCores = (): boolean => competes()

/** Runs the event loop under SCHED_BATCH while its cores are shared: it keeps its CPU share, but waits for the end of a time slice. */
export function yieldOnSharedCores(): void {
  const start = cpuTimes()
  if (start === undefined) return
  const contention = new CoreContention(start)
  setInterval(() => {
    const [wasShared, now] = [contention.isShared, cpuTimes()]
    if (now !== undefined) contention.sample(now)
    if (contention.isShared !== wasShared) (loadAddon() as Addon).setBatchScheduling(contention.isShared ? 1 : 0)
  }, sampleMs).unref()
  const competition = new Competition(start, cpuTimes)
  competes = () => competition.isOn(performance.now())
}
