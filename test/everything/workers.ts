/** The loops that run beside the faults. A fault may fail a request, but no request may return a wrong result. */
import { KarstError } from '../../src/index.js'
import { PdUnavailableError } from '../../src/pd/api.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'

/** TiDB's errors for an index that differs from its table, and for a failed assertion of a write. */
const inconsistencyErrnos = [8003, 8133, 8134, 8138, 8139, 8140, 8141, 8223]
const unexpectedCodes: readonly string[] = [
  'InvalidArgument',
  'LimitExceeded',
  'MissedIngest',
  'PermissionDenied',
  'Refused',
  'TooOld',
  'Unsupported',
]

/** A failure that a fault can explain, where no client library reports it with an error of its own. */
export class TransientError extends Error {}

/** Whether a fault or a conflict can explain the error. One that persists still fails the run, because its worker makes no progress. */
export function isTransient(error: unknown): boolean {
  if (error instanceof KarstError) return !unexpectedCodes.includes(error.code)
  if (error instanceof PdUnavailableError || error instanceof TransientError) return true
  const { errno = 0, sqlState, fatal } = error as { errno?: number; sqlState?: string; fatal?: boolean }
  // mysql2 marks a lost connection as fatal.
  return fatal === true || (sqlState !== undefined && !inconsistencyErrnos.includes(errno))
}

interface Worker {
  readonly name: string
  readonly isAwaited: boolean
  /** When its last successful step began. */
  succeededMs: number
  lastError: string
  isRunning: boolean
}

const tickMs = 100
const causesMax = 100

export class Workers {
  /** The transient errors so far, by cause. */
  readonly errors = new Map<string, number>()
  readonly #workers: Worker[] = []
  #onError: ((name: string, text: string) => void) | undefined
  #wantedMs = 0
  #isStopped = false

  /** @param onFailure  gets each error that is not transient. Its worker ends. */
  constructor(readonly onFailure: (name: string, error: unknown) => void) {}

  /** @param isAwaited  `progress` waits for it */
  repeat(name: string, pauseMs: number, step: () => Promise<unknown>, isAwaited = true): void {
    const worker: Worker = { name, isAwaited, succeededMs: -1, lastError: 'no response', isRunning: true }
    this.#workers.push(worker)
    void this.#run(worker, pauseMs, step)
      .catch((error: unknown) => this.onFailure(name, error))
      .finally(() => (worker.isRunning = false))
  }

  /** Resolves when every worker has succeeded with a step that began after this call. */
  progress(): Promise<void> {
    const sinceMs = (this.#wantedMs = performance.now())
    return this.#untilNone('progress of the load', worker => worker.isAwaited && worker.succeededMs < sinceMs)
  }

  /** @returns the transient errors of these workers during `work`, and until each has succeeded after it */
  async errorsDuring(names: readonly string[], work: () => Promise<void>): Promise<string[]> {
    const errors: string[] = []
    this.#onError = (name, text) => {
      if (names.includes(name)) errors.push(`${name}: ${text}`)
    }
    try {
      await work()
      await this.progress()
    } finally {
      this.#onError = undefined
    }
    return errors
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#untilNone('the end of the load', worker => worker.isRunning)
  }

  async #untilNone(what: string, isLate: (worker: Worker) => boolean): Promise<void> {
    const poll = (): true => {
      const late = this.#workers.filter(isLate)
      if (late.length > 0) throw new Error(late.map(({ name, lastError }) => `${name}: ${lastError}`).join('; '))
      return true
    }
    await waitFor(what, patienceMs, poll, tickMs)
  }

  async #run(worker: Worker, pauseMs: number, step: () => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      const startedMs = performance.now()
      try {
        await step()
        worker.succeededMs = startedMs
        worker.lastError = 'no response'
      } catch (error) {
        if (!isTransient(error)) throw error
        worker.lastError = String(error).substring(0, 300)
        this.#onError?.(worker.name, worker.lastError)
        const cause = worker.lastError.replace(/\d+/g, 'N').substring(0, 70)
        const counted = this.errors.size < causesMax || this.errors.has(cause) ? cause : 'other errors'
        this.errors.set(counted, (this.errors.get(counted) ?? 0) + 1)
      }
      const untilMs = performance.now() + pauseMs
      const isWanted = (): boolean => worker.isAwaited && worker.succeededMs < this.#wantedMs
      do await sleep(tickMs)
      while (performance.now() < untilMs && !this.#isStopped && !isWanted())
    }
  }
}
