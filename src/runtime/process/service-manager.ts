import { Worker } from 'node:worker_threads'
import type { LogSink } from './logging.js'
import type { RecoveryReporterData } from './recovery-reporter.js'

/** What `systemctl status` shows of a node, and when it counts as started. */
export interface Reported {
  readonly name: string
  /** True once the node serves requests. */
  readonly isServing: boolean
  /** A one-line status for operators. It may be read at any time. */
  readonly statusLine: string
}

/** The addon's functions. Node itself cannot send datagrams to unix sockets. */
interface NativeCalls {
  /** @returns 0, or an errno */
  notify(address: string, message: string): number
  /** How long the Raft log has been waiting for its disk. */
  logWaitsMs(): number
}

const reportMsMax = 5_000
/** The number of watchdog pings per watchdog timeout. */
const reportsPerWatchdog = 4
const servingPollMs = 50
/** Each ping during startup or shutdown extends systemd's timeout by this much, because recovery reads the log without yielding. */
const patienceMs = 120_000

/**
 * Reports a node's readiness, status and liveness to systemd (the sd_notify protocol). The event loop pings the watchdog only
 * while the Raft log makes progress: a node with a hung disk is useless, and its leaders are better off elsewhere.
 */
export class ServiceManager {
  readonly #address: string
  readonly #native: NativeCalls
  readonly #log: LogSink
  readonly #isWatching: boolean
  readonly #reportMs: number
  #phase: 'starting' | 'serving' | 'stopping' = 'starting'
  #node: Reported | undefined
  #status = ''
  /** The last notification that could not be sent. It is retried with the next ping. */
  #owed: readonly string[] = []
  #isUnreachable = false
  #recoveryReporter: Worker | undefined

  /** @param watchMs  the watchdog timeout; 0 if there is no watchdog */
  constructor(address: string, watchMs: number, native: NativeCalls, log: LogSink) {
    this.#address = address
    this.#native = native
    this.#log = log
    this.#isWatching = watchMs > 0
    this.#reportMs = watchMs > 0 ? Math.min(reportMsMax, watchMs / reportsPerWatchdog) : reportMsMax
  }

  /** Reports on the node until the process ends. */
  watch(node: Reported): void {
    this.#node = node
    this.#report()
    setInterval(() => {
      this.#report()
    }, this.#reportMs).unref()
  }

  /** Keeps a start alive that blocks the event loop, for as long as it reads or writes. Call it before `start`. */
  coverRecovery(): void {
    const workerData: RecoveryReporterData = {
      address: this.#address,
      message: `EXTEND_TIMEOUT_USEC=${patienceMs * 1_000}${this.#isWatching ? '\nWATCHDOG=1' : ''}`,
      intervalMs: this.#reportMs,
    }
    this.#recoveryReporter = new Worker(new URL('./recovery-reporter.js', import.meta.url), { workerData })
    this.#recoveryReporter.on('error', (error: Error) => {
      this.#log(this.#node?.name ?? 'node', 'warn', 'node.recovery-not-reported', { reason: error.message })
    })
    this.#recoveryReporter.unref()
  }

  /** Call it after `start`. It sends READY once the node serves, which releases the units that wait for this one. */
  async started(): Promise<void> {
    while (this.#phase === 'starting' && this.#node?.isServing !== true) {
      await new Promise(resolve => {
        setTimeout(resolve, servingPollMs)
      })
    }
    void this.#recoveryReporter?.terminate()
    if (this.#phase !== 'starting') return
    this.#phase = 'serving'
    this.#report('READY=1')
  }

  async reloading(run: () => Promise<void>): Promise<void> {
    // A reload ends with READY, so it is reported only while the node is serving.
    const shouldNotify = this.#phase === 'serving'
    if (shouldNotify) this.#report('RELOADING=1', `MONOTONIC_USEC=${process.hrtime.bigint() / 1_000n}`)
    await run()
    if (shouldNotify && this.#isServing()) this.#report('READY=1')
  }

  stopping(): void {
    this.#phase = 'stopping'
    this.#report('STOPPING=1')
  }

  /** Sets the final status before the process exits. */
  failed(reason: string): void {
    this.#notify([`STATUS=${oneLine(reason)}`])
  }

  #isServing(): boolean {
    return this.#phase === 'serving'
  }

  #report(...notifications: readonly string[]): void {
    const waitsMs = this.#native.logWaitsMs()
    const isStuck = waitsMs >= this.#reportMs
    if (notifications.length > 0) this.#owed = notifications
    const lines: string[] = []
    const stuck = isStuck ? `the disk of the raft log has not responded for ${Math.round(waitsMs / 1_000)} s; ` : ''
    const status = oneLine(`${stuck}${this.#node?.statusLine ?? ''}`)
    // A notification always includes the status, even if it has not changed.
    if (status !== this.#status || this.#owed.length > 0) lines.push(`STATUS=${status}`)
    if (!isStuck && this.#phase !== 'serving') lines.push(`EXTEND_TIMEOUT_USEC=${patienceMs * 1_000}`)
    if (!isStuck && this.#isWatching) lines.push('WATCHDOG=1')
    if (!this.#notify([...this.#owed, ...lines])) return
    this.#owed = []
    this.#status = status
  }

  #notify(lines: readonly string[]): boolean {
    if (lines.length === 0) return true
    const error = this.#native.notify(this.#address, lines.join('\n'))
    if (error !== 0 && !this.#isUnreachable) {
      this.#log(this.#node?.name ?? 'node', 'warn', 'node.manager-unheard', { socket: this.#address, errno: error })
    }
    this.#isUnreachable = error !== 0
    return error === 0
  }
}

/** systemd drops a message of over 4,096 bytes, with its READY and WATCHDOG. A UTF-16 unit has up to three bytes. */
const statusLengthMax = 1_200

function oneLine(text: string): string {
  // systemd also drops a message that contains a NUL.
  const line = text.replace(/[\s\p{Cc}]+/gu, ' ')
  return line.length <= statusLengthMax ? line : `${line.slice(0, statusLengthMax).replace(/[\ud800-\udbff]$/, '')}…`
}

/** Returns undefined unless NOTIFY_SOCKET is set. */
export async function openServiceManager(log: LogSink, environment = process.env): Promise<ServiceManager | undefined> {
  const { NOTIFY_SOCKET: address = '', WATCHDOG_USEC: watch = '0', WATCHDOG_PID: watched = '' } = environment
  if (address === '') return undefined
  const isWatched = watched === '' || Number(watched) === process.pid
  const watchMs = isWatched && /^\d{1,15}$/.test(watch) ? Number(watch) / 1_000 : 0
  // Imported lazily, because the addon is needed here only with a service manager.
  return new ServiceManager(address, watchMs, await import('../../engine/native.js'), log)
}
