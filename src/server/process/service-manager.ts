import type { LogSink } from './logging.js'

/** What `systemctl status` shows of a node, and when it counts as started. */
export interface Reported {
  readonly name: string
  /** It answers requests. */
  readonly isServing: boolean
  /** One line for an operator. Asked for at any time. */
  readonly statusLine: string
}

/** How it is heard: the addon's, since Node sends no datagrams to unix sockets. */
interface Voice {
  /** @returns 0, or an errno */
  notify(address: string, message: string): number
  /** For how long the raft log has waited for its disk. */
  logWaitsMs(): number
}

const beatMsMax = 5_000
/** A watchdog is fed this often within its time. */
const beatsPerWatch = 4
const servingPollMs = 50
/** While a node starts or stops it may take so much longer, from each beat on: recovery reads the log in one go. */
const patienceMs = 120_000

/**
 * systemd's side of a node (sd_notify's protocol): when it serves, what it does, and that it lives. The watchdog is fed by the event
 * loop, and only while the raft log moves: a node whose disk hangs does nothing for anybody, and its leaderships are better elsewhere.
 */
export class ServiceManager {
  readonly #address: string
  readonly #voice: Voice
  readonly #log: LogSink
  readonly #isWatching: boolean
  readonly #beatMs: number
  #phase: 'starting' | 'serving' | 'stopping' = 'starting'
  #node: Reported | undefined
  #status = ''
  /** The last news that was not taken: it goes with the next beat. */
  #owed: readonly string[] = []
  #isUnheard = false

  /** @param watchMs  after so long without a sign of life the process is ended; 0: nobody watches */
  constructor(address: string, watchMs: number, voice: Voice, log: LogSink) {
    this.#address = address
    this.#voice = voice
    this.#log = log
    this.#isWatching = watchMs > 0
    this.#beatMs = watchMs > 0 ? Math.min(beatMsMax, watchMs / beatsPerWatch) : beatMsMax
  }

  /** From now on until the process ends. */
  watch(node: Reported): void {
    this.#node = node
    this.#beat()
    setInterval(() => { this.#beat() }, this.#beatMs).unref()
  }

  /** `start` is over: whoever waits for this unit goes on when it serves. */
  async started(): Promise<void> {
    while (this.#phase === 'starting' && this.#node?.isServing !== true) {
      await new Promise(resolve => { setTimeout(resolve, servingPollMs) })
    }
    if (this.#phase !== 'starting') return
    this.#phase = 'serving'
    this.#beat('READY=1')
  }

  async reloading(run: () => Promise<void>): Promise<void> {
    // Ready is a node that serves: one that starts, or ends, has nothing to say about a reload.
    const isTold = this.#phase === 'serving'
    if (isTold) this.#beat('RELOADING=1', `MONOTONIC_USEC=${process.hrtime.bigint() / 1_000n}`)
    await run()
    if (isTold && this.#isServing()) this.#beat('READY=1')
  }

  stopping(): void {
    this.#phase = 'stopping'
    this.#beat('STOPPING=1')
  }

  /** The process ends; its last status stays to be read. */
  failed(reason: string): void { this.#tell([`STATUS=${oneLine(reason)}`]) }

  #isServing(): boolean { return this.#phase === 'serving' }

  #beat(...news: readonly string[]): void {
    const waitsMs = this.#voice.logWaitsMs()
    const isStuck = waitsMs >= this.#beatMs
    if (news.length > 0) this.#owed = news
    const lines: string[] = []
    const stuck = isStuck ? `the disk of the raft log has not responded for ${Math.round(waitsMs / 1_000)} s; ` : ''
    const status = oneLine(`${stuck}${this.#node?.statusLine ?? ''}`)
    // News say what they are about, also when an earlier beat told the status.
    if (status !== this.#status || this.#owed.length > 0) lines.push(`STATUS=${status}`)
    if (!isStuck && this.#phase !== 'serving') lines.push(`EXTEND_TIMEOUT_USEC=${patienceMs * 1_000}`)
    if (!isStuck && this.#isWatching) lines.push('WATCHDOG=1')
    if (!this.#tell([...this.#owed, ...lines])) return
    this.#owed = []
    this.#status = status
  }

  #tell(lines: readonly string[]): boolean {
    if (lines.length === 0) return true
    const error = this.#voice.notify(this.#address, lines.join('\n'))
    if (error !== 0 && !this.#isUnheard) {
      this.#log(this.#node?.name ?? 'node', 'warn', 'node.manager-unheard', { socket: this.#address, errno: error })
    }
    this.#isUnheard = error !== 0
    return error === 0
  }
}

const oneLine = (text: string): string => text.replace(/\s+/g, ' ')

/** undefined: nobody asked to be told (NOTIFY_SOCKET). */
export async function openServiceManager(log: LogSink, environment = process.env): Promise<ServiceManager | undefined> {
  const { NOTIFY_SOCKET: address = '', WATCHDOG_USEC: watch = '0', WATCHDOG_PID: watched = '' } = environment
  if (address === '') return undefined
  const isWatched = watched === '' || Number(watched) === process.pid
  const watchMs = isWatched && /^\d{1,15}$/.test(watch) ? Number(watch) / 1_000 : 0
  // Loaded late: without a service manager nothing here is needed.
  return new ServiceManager(address, watchMs, await import('../../engine/native.js'), log)
}
