import { readFileSync } from 'node:fs'

/** Cumulative CPU times, in milliseconds. */
export interface CpuTimes {
  readonly wallMs: number
  /** How long the event loop's thread has run on a core (`runMs`), and has waited for one (`waitMs`). */
  readonly runMs: number
  readonly waitMs: number
}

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
    return { wallMs: performance.now(), runMs: runNs / 1e6, waitMs: waitNs / 1e6 }
  } catch {
    return undefined
  }
}

let competes = (): boolean => false

/** `Clock.competesForCores`. Always false without `detectCompetition`. */
export const competesForCores = (): boolean => competes()

/** Enables `competesForCores`, on which group commit depends. Only for a process with one store. */
export function detectCompetition(): void {
  const start = cpuTimes()
  if (start === undefined) return
  const competition = new Competition(start, cpuTimes)
  competes = () => competition.isOn(performance.now())
}
