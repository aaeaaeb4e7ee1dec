import { HungDiskError, OutdatedError, StorageError } from '../../common/errors.js'
import type { LiveConfig } from '../config/live.js'
import { formatLine } from './logging.js'
import type { NodeLog } from './logging.js'
import { openServiceManager } from './service-manager.js'
import type { Reported } from './service-manager.js'
import { StartupError } from './startup-error.js'

export interface Runnable extends Reported {
  readonly name: string
  start(): Promise<void>
  /** @param handOverMs how long leaderships may take to go elsewhere; absent: as configured */
  stop(handOverMs?: number): Promise<void>
}

export interface RunOptions<T extends Runnable> {
  readonly log: NodeLog
  /** What HUP reads again. */
  readonly config: LiveConfig
  readonly create: (onFatal: (error: Error) => void) => T
  readonly onReady: (node: T) => void
  /** `config` was read again. */
  readonly onReloaded?: (node: T) => void
  /** The end of standard input is the end of the whole cluster: stop, hand nothing over. For who starts many nodes. */
  readonly stopWithStdin: boolean
  /** How long a stop may take in all, beyond what the hand-over is given; then the process ends as it is. */
  readonly closeMsMax?: number
}

/** Beside 0 (stopped as asked), 1 (does not start, or PD does not want it) and 2 (configuration). */
export const fatalExitCode = 70
const signals = { SIGINT: 2, SIGTERM: 15 } as const
const closeMsMaxDefault = 60_000
const handOverMsMax = 10 * 60_000

/**
 * Runs one node until it is asked to stop. The first signal stops it in order, the second one at once.
 * @returns the exit code @throws StartupError when it does not start
 */
export async function runNode<T extends Runnable>(options: RunOptions<T>): Promise<number> {
  const { log } = options
  const manager = await openServiceManager(log)
  const die = (error: unknown): never => {
    const isWanted = error instanceof StartupError
    sayFatal(log, node.name, error)
    manager?.failed(reasonOf(error))
    // An exit would wait for the thread that hangs.
    if (error instanceof HungDiskError) process.kill(process.pid, 'SIGKILL')
    process.exit(isWanted ? 1 : fatalExitCode)
  }
  const node = options.create(die)
  process.on('uncaughtException', die)
  process.on('unhandledRejection', die)
  const stopping: { reason?: string } = {}
  const ended = new Promise<number>((resolve, reject) => {
    const stop = (reason: string, handOverMs?: number): void => {
      stopping.reason = reason
      log(node.name, 'info', 'node.stops', { reason })
      const limit = setTimeout(() => die(new Error('shutdown timed out')), handOverMsMax + (options.closeMsMax ?? closeMsMaxDefault))
      limit.unref()
      node.stop(handOverMs).then(() => { resolve(0) }, reject)
      manager?.stopping()
    }
    for (const [signal, number] of Object.entries(signals) as [keyof typeof signals, number][]) {
      process.on(signal, () => {
        if (stopping.reason === undefined) return stop(signal)
        if (stopping.reason === 'end of input') return
        log(node.name, 'warn', 'node.ends-at-once', { reason: `a second signal, ${signal}` })
        process.exit(128 + number)
      })
    }
    let reloading = Promise.resolve()
    process.on('SIGHUP', () => {
      const run = (): Promise<void> => reload(options, node.name).then(() => options.onReloaded?.(node))
      reloading = reloading.then(() => manager === undefined ? run() : manager.reloading(run))
    })
    if (options.stopWithStdin) onStdinEnd(() => { if (stopping.reason === undefined) stop('end of input', 0) })
  })
  // What rejects before somebody waits for it is not lost: it is looked at below.
  ended.catch(() => {})
  try {
    manager?.watch(node)
    await node.start()
    if (stopping.reason === undefined) options.onReady(node)
    void manager?.started()
  } catch (error) {
    if (stopping.reason === undefined) {
      manager?.failed(reasonOf(error))
      // Whoever called us tells it to people; the log file has it too.
      if (log.isFile()) log(node.name, 'error', 'node.fatal', { reason: reasonOf(error) })
      throw error
    }
  }
  const code = await ended
  // It would keep the process alive for as long as whoever started us lives.
  if (options.stopWithStdin) process.stdin.destroy()
  return code
}

/** Into the log, and to standard error as well where that is another place: who looks at one of them sees it. */
function sayFatal(log: NodeLog, name: string, error: unknown): void {
  const fields = { reason: reasonOf(error) }
  log(name, 'error', 'node.fatal', fields)
  if (log.isFile()) process.stderr.write(`${formatLine(new Date().toISOString(), name, 'error', 'node.fatal', fields)}\n`)
}

/** What rotates log files says so with HUP: the node goes on in a new one, whatever its configuration looks like by now. */
async function reload({ log, config }: Pick<RunOptions<Runnable>, 'log' | 'config'>, name: string): Promise<void> {
  try {
    log.reopen(config.log)
    log(name, 'info', 'node.log-reopened', {})
  } catch (error) {
    log(name, 'error', 'node.log-not-reopened', { reason: reasonOf(error) })
  }
  try {
    const { changed, waiting } = await config.reload(next => { log.reopen(next) })
    const [first, second] = [changed, waiting].map(keys => keys.length === 0 ? 'none' : keys.join(','))
    log(name, waiting.length === 0 ? 'info' : 'warn', 'node.reloaded', { changed: first, waitsForRestart: second })
  } catch (error) {
    log(name, 'error', 'node.not-reloaded', { reason: (error as Error).message, hint: 'the previous configuration stays in effect' })
  }
}

function reasonOf(error: unknown): string {
  if (error instanceof StartupError || error instanceof OutdatedError) return error.message
  if (error instanceof StorageError) {
    return `the disk failed (${error.code}): ${error.message}. Acknowledged writes are in the Raft log; repair the disk, then restart.`
  }
  return `a bug: ${error instanceof Error ? error.stack ?? error.message : String(error)}`
}

function onStdinEnd(run: () => void): void {
  process.stdin.on('end', run)
  process.stdin.on('error', run)
  process.stdin.resume()
}
