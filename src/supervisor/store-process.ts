/** Keeps one store's process running: starts it, restarts it with a backoff, and kills it when it hangs. */
import { spawn, type ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { programPath } from '#package'
import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import { backoffMs } from '../common/flow/backoffs.js'
import type { RateDemand } from '../common/flow/shared-rate.js'
import { defaultMemoryOptions, semiSpaceKey } from '../config/tuning-fields.js'
import { openLogOutput } from '../runtime/process/log-output.js'
import { IoProgress } from '../runtime/process/io-progress.js'
import { missingNodeFlags } from '../server/process/nodejs-flags.js'
import {
  aliveMs,
  type Pages,
  type ServingStore,
  type StartMessage,
  type StoreFailure,
  type ToNode,
  type ToStore,
} from './messages.js'

export interface StoreProcessOptions {
  readonly folder: string
  readonly log: Env['log']
  /** Builds the message that configures the store. Called each time that its process starts. */
  readonly startMessage: () => StartMessage
  readonly onServing: (store: ServingStore) => void
  readonly onSnapshotDemand?: (demand: RateDemand | undefined) => void
  /** Adds what the node can find out about a failure. The store is restarted only afterwards. */
  readonly diagnose?: (failure: StoreFailure) => Promise<StoreFailure>
  /** Called when the process has exited by itself. It is restarted, unless this calls `stop`. */
  readonly onFailure: (failure: StoreFailure) => void
  /** The arguments of the Node executable. Default: `karst store`. */
  readonly args?: readonly string[]
}

const restartMs = { min: 250, max: 30_000 }
/** A store that has served for this long starts again with the shortest delay. */
const healthyMs = 60_000
/** How long a store may be silent. Recovery and closing do not yield to the event loop, so their disk I/O counts as a sign of life. */
const silentMsMax = { starting: 300_000, serving: 60_000, stopping: 120_000 }
/** The timeout for a store's page. It is below the scrape timeout of ops/prometheus.yml, so a stuck store hides no other's metrics. */
const pageMsMax = 3_000

/** The lines in which C++, V8, the C library and Node name the cause of a crash. */
const causePattern = /what\(\):|FATAL|[Ff]atal|Assertion|[Cc]heck failed|karst: |^\w*Error\b|terminate called|\(\): /
const logLinePattern = /^(\d{4}-\d\d-\d\dT|\{")/
const causeLengthMax = 300

/** @param failures  in a row, from 1 */
export const restartDelayMs = (failures: number): number => backoffMs(restartMs.min, restartMs.max, failures - 1)

/** The environment of a store's process, without systemd's variables, because only the node reports to systemd. */
function childEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(NOTIFY_SOCKET|WATCHDOG_USEC|WATCHDOG_PID)$/.test(name)),
  )
}

export class StoreProcess {
  readonly #options: StoreProcessOptions
  #child: ChildProcess | undefined
  #exited = Promise.resolve()
  #restart: NodeJS.Timeout | undefined
  #reported: StoreFailure | undefined
  /** The last line of standard error that looks like the cause of a crash. */
  #cause = ''
  #progress: IoProgress | undefined
  /** Ends the wait for a process that was killed. One that waits for a hung disk cannot exit. */
  #abandon: () => void = () => {}
  #isKilled = false
  #silentMs = 0
  #servedMs = 0
  /** At most one request for each page is outstanding, however many clients wait for it. */
  readonly #requests = new Map<
    keyof Pages,
    { readonly body: Promise<unknown>; readonly settle: (body?: unknown) => void }
  >()
  state: 'starting' | 'serving' | 'restarting' | 'stopping' | 'stopped' = 'starting'
  /** What the store reported at its latest successful start. */
  serving: ServingStore | undefined
  /** Why the store's process last exited. Cleared when the store serves again. */
  failure: StoreFailure | undefined
  /** How often the process has exited since the store last served for a minute. */
  failures = 0
  restarts = 0

  constructor(options: StoreProcessOptions) {
    this.#options = options
    this.#launch()
  }

  get pid(): number | undefined {
    return this.#child?.pid
  }

  send(message: ToStore): void {
    this.#child?.send(message, error => {
      ignore(error, 'the process has exited, which is handled there')
    })
  }

  /** @returns undefined if the store does not serve, or does not respond in time */
  page<Name extends keyof Pages>(page: Name): Promise<Pages[Name] | undefined> {
    if (this.state !== 'serving') return Promise.resolve(undefined)
    if (!this.#requests.has(page)) {
      let settle: (body?: unknown) => void = () => {}
      const body = new Promise(resolve => {
        settle = resolve
      })
      const timer = setTimeout(settle, pageMsMax).unref()
      this.#requests.set(page, {
        settle,
        body: body.finally(() => {
          clearTimeout(timer)
        }),
      })
      this.send({ kind: 'get', page })
    }
    return this.#requests.get(page)!.body as Promise<Pages[Name] | undefined>
  }

  /** Kills the store if it hangs. Call it every `aliveMs`: it counts calls, not time, so that a paused machine does not look hung. */
  watch(): void {
    const { state } = this
    if (state === 'restarting' || state === 'stopped') return
    if (state === 'serving' && (this.#servedMs += aliveMs) >= healthyMs) this.failures = 0
    if (this.#isKilled) return this.#abandon()
    if (state !== 'serving' && this.#progress?.hasAdvanced() === true) this.#silentMs = 0
    if ((this.#silentMs += aliveMs) <= silentMsMax[state]) return
    this.#isKilled = true
    this.#reported = {
      code: 'crashed',
      message: `its event loop or the disk of ${this.#options.folder} was stuck for ${silentMsMax[state] / 1_000} s`,
    }
    this.#child?.kill('SIGKILL')
  }

  /** Stops the store's process. Idempotent. @returns the failure, if the store was serving and did not stop cleanly */
  async stop(handOverMs?: number): Promise<StoreFailure | undefined> {
    const wasServing = this.state === 'serving'
    clearTimeout(this.#restart)
    if (this.state !== 'stopping') this.send({ kind: 'stop', handOverMs })
    this.state = this.#child === undefined ? 'stopped' : 'stopping'
    await this.#exited
    return wasServing ? this.failure : undefined
  }

  #launch(): void {
    const { folder, startMessage, args } = this.#options
    const start = startMessage()
    const nodeFlags = [
      ...missingNodeFlags(Number(start.values[semiSpaceKey] ?? defaultMemoryOptions.semiSpaceBytes)),
      ...process.execArgv.filter(flag => !flag.startsWith('--inspect')),
    ]
    // In a session of its own, so that Ctrl-C reaches only the node. Standard error is a pipe of its own, because a process that
    // starts or exits makes a shared one blocking for the others.
    const child = (this.#child = spawn(
      process.execPath,
      args ?? [...nodeFlags, programPath, 'store', '--in-node', folder],
      { stdio: ['ignore', 'ignore', 'pipe', 'ipc'], detached: true, env: childEnvironment() },
    ))
    this.state = 'starting'
    this.#reported = undefined
    this.#cause = ''
    this.#isKilled = false
    this.#progress = child.pid === undefined ? undefined : new IoProgress(child.pid)
    this.#silentMs = this.#servedMs = 0
    this.#exited = new Promise<string | undefined>(resolve => {
      this.#abandon = () => {
        resolve('it does not exit')
      }
      child.on('error', error => {
        if (child.pid === undefined) resolve(`it cannot be started: ${error.message}`)
      })
      child.once('close', (code, signal) => {
        resolve(code === 0 ? undefined : signal ? `killed by ${signal}` : `exit code ${code}`)
      })
    }).then(end => this.#onExit(end && [end, this.#cause].filter(Boolean).join(': ')))
    if (child.pid === undefined) {
      this.#child = undefined
      return
    }
    createInterface({ input: child.stderr! }).on('line', line => {
      openLogOutput('').write(`${line}\n`)
      if (!logLinePattern.test(line) && causePattern.test(line)) this.#cause = line.trim().slice(0, causeLengthMax)
    })
    child.on('message', (message: ToNode) => {
      if (child === this.#child) this.#receive(message)
    })
    this.send(start)
  }

  #receive(message: ToNode): void {
    switch (message.kind) {
      case 'alive':
        this.#silentMs = 0
        return
      case 'snapshotDemand':
        return this.#options.onSnapshotDemand?.(message.demand)
      case 'failed':
        this.#reported ??= message.failure
        return
      case 'page':
        this.#requests.get(message.page)?.settle(message.body)
        this.#requests.delete(message.page)
        return
      case 'serving':
        if (this.state === 'starting') this.state = 'serving'
        this.serving = message.store
        this.failure = undefined
        this.#silentMs = 0
        this.#options.onServing(message.store)
    }
  }

  /** @param end  undefined: exit code 0 */
  async #onExit(end: string | undefined): Promise<void> {
    this.#child = undefined
    for (const { settle } of this.#requests.values()) settle()
    this.#requests.clear()
    if (this.state === 'stopping' || this.state === 'stopped') {
      this.failure = end === undefined ? undefined : (this.#reported ?? { code: 'crashed', message: end })
      this.state = 'stopped'
      return
    }
    const seen = this.#reported ?? { code: 'crashed', message: end ?? 'it was stopped by a signal' }
    const isRestarting = (): boolean => this.state === 'restarting'
    this.state = 'restarting'
    const failure = (this.failure = (await this.#options.diagnose?.(seen).catch(() => seen)) ?? seen)
    if (!isRestarting()) return
    const delayMs = restartDelayMs(++this.failures)
    this.#restart = setTimeout(() => {
      this.restarts++
      this.#launch()
    }, delayMs)
    this.#options.onFailure(failure)
    if (!isRestarting()) return
    const { log, folder } = this.#options
    log('error', 'node.store-exited', {
      store: this.serving?.storeId,
      folder,
      reason: failure.message,
      restartInMs: delayMs,
    })
  }
}
