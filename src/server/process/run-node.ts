import { HungDiskError, OutdatedError, StorageError } from '../../common/errors.js'
import type { LiveConfig } from '../../config/live.js'
import { formatLine, type NodeLog } from '../../runtime/process/logging.js'
import { redactText } from '../../runtime/process/redaction.js'
import { openServiceManager, type Reported } from '../../runtime/process/service-manager.js'
import { StartupError } from '../../runtime/process/startup-error.js'

export interface Runnable extends Reported {
  readonly name: string
  start(): Promise<void>
  /** @param handOverMs  the time limit for transferring leaders; absent: as configured */
  stop(handOverMs?: number): Promise<void>
  /** Records why the process is about to exit, so that the next one can report it. */
  noteFailure?(reason: string): void
}

/** What the signals do, for a parent process that sends messages instead. */
export interface NodeControls {
  /** Stops the node, unless it is already stopping. */
  stop(reason: string, handOverMs?: number): void
  reload(): void
  reopenLog(): void
}

export interface RunOptions<T extends Runnable> {
  readonly log: NodeLog
  /** The configuration, which is reloaded on SIGHUP. */
  readonly config: LiveConfig
  readonly create: (onFatal: (error: Error) => void) => T
  readonly onReady: (node: T) => void
  /** Called after `config` has been reloaded. */
  readonly onReloaded?: (node: T) => void
  /** Called after SIGURG has reopened the log. */
  readonly onLogReopened?: (node: T) => void
  /** Called with the error that ends the node. @returns the reason to log; undefined: nothing is logged */
  readonly onFailed?: (error: unknown) => string | undefined
  /** Called once, when the node has begun to start. */
  readonly onControls?: (controls: NodeControls) => void
  /** Stop without transferring leaders when standard input ends. For a parent process that runs a whole cluster. */
  readonly stopWithStdin: boolean
  /** The time limit for stopping, in addition to the longest leader transfer. After it the process exits regardless. */
  readonly closeMsMax?: number
}

/** The other exit codes are 0 (stopped on request), 1 (cannot start, or refused by PD) and 2 (configuration). */
export const fatalExitCode = 70
const signals = { SIGINT: 2, SIGTERM: 15 } as const
const closeMsMaxDefault = 60_000
const handOverMsMax = 10 * 60_000

/**
 * Runs one node until it is asked to stop. The first signal stops it gracefully, and the second at once.
 * @returns the exit code
 * @throws StartupError if it does not start
 */
export async function runNode<T extends Runnable>(options: RunOptions<T>): Promise<number> {
  const { log, onFailed = reasonOf } = options
  const manager = await openServiceManager(log)
  const shown = (text: string): string => (options.config.log.isRedacted === true ? redactText(text) : text)
  const die = (error: unknown): never => {
    const isWanted = error instanceof StartupError
    const reason = onFailed(error)
    if (reason !== undefined) reportFatal(log, node.name, shown(reason))
    manager?.failed(shown(reasonOf(error)))
    // Use SIGKILL, because a normal exit would wait for the hung thread.
    if (error instanceof HungDiskError) process.kill(process.pid, 'SIGKILL')
    node.noteFailure?.(reasonOf(error))
    process.exit(isWanted ? 1 : fatalExitCode)
  }
  options.config.onLogChange = next => {
    log.reopen(next)
  }
  let hasStarted = false
  const node = options.create(error => {
    // A start that fails closes the storage under the parts that already run. The start's own error is the one to report.
    if (hasStarted || !(error instanceof StorageError && error.code === 'closed')) die(error)
  })
  process.on('uncaughtException', die)
  process.on('unhandledRejection', die)
  const stopping: { reason?: string } = {}
  let controls: NodeControls | undefined
  const ended = new Promise<number>((resolve, reject) => {
    const stop = (reason: string, handOverMs?: number): void => {
      if (stopping.reason !== undefined) return
      stopping.reason = reason
      log(node.name, 'info', 'node.stops', { reason })
      const limit = setTimeout(
        () => die(new Error('shutdown timed out')),
        handOverMsMax + (options.closeMsMax ?? closeMsMaxDefault),
      )
      limit.unref()
      node.stop(handOverMs).then(() => {
        resolve(0)
      }, reject)
      manager?.stopping()
    }
    for (const [signal, number] of Object.entries(signals) as [keyof typeof signals, number][]) {
      process.on(signal, () => {
        if (stopping.reason === undefined) return stop(signal)
        if (!(stopping.reason in signals)) return
        log(node.name, 'warn', 'node.ends-at-once', { reason: `a second signal, ${signal}` })
        process.exit(128 + number)
      })
    }
    let reloading = Promise.resolve()
    const onHangUp = (): void => {
      const run = (): Promise<void> => reload(options, node.name).then(() => options.onReloaded?.(node))
      reloading = reloading.then(() => (manager === undefined ? run() : manager.reloading(run)))
    }
    process.on('SIGHUP', onHangUp)
    const onRotate = (): void => {
      reopenLog(options, node.name)
      options.onLogReopened?.(node)
    }
    // For log rotation. Node reserves SIGUSR1. SIGURG is ignored by default, so it cannot kill a process that is still starting.
    process.on('SIGURG', onRotate)
    controls = { stop, reload: onHangUp, reopenLog: onRotate }
    if (options.stopWithStdin)
      onStdinEnd(() => {
        stop('end of input', 0)
      })
  })
  // Avoids an unhandled rejection before `ended` is awaited below.
  ended.catch(() => {})
  // An open stdin would keep the process alive for as long as its parent lives.
  const releaseStdin = (): void => {
    if (options.stopWithStdin) process.stdin.destroy()
  }
  try {
    manager?.watch(node)
    manager?.coverRecovery()
    const starting = node.start()
    options.onControls?.(controls!)
    await starting
    hasStarted = true
    if (stopping.reason === undefined) options.onReady(node)
    void manager?.started()
  } catch (error) {
    if (stopping.reason === undefined) {
      // A StartupError about settings quotes no data, but one about a damaged folder may.
      const mayQuoteData = !(error instanceof StartupError) || error.code === 'dataDirDamaged'
      if (error instanceof Error && mayQuoteData && shown(error.message) !== error.message) {
        if (error.stack !== undefined) error.stack = error.stack.replace(error.message, () => shown(error.message))
        Reflect.set(error, 'message', shown(error.message))
      }
      manager?.failed(reasonOf(error))
      // The caller prints the error, so it is logged only if the log is a file.
      const reason = onFailed(error)
      if (log.isFile() && reason !== undefined) log(node.name, 'error', 'node.fatal', { reason })
      releaseStdin()
      throw error
    }
  }
  const code = await ended
  releaseStdin()
  return code
}

/** Logs the error, and also writes it to standard error if the log is a file. */
function reportFatal(log: NodeLog, name: string, reason: string): void {
  const fields = { reason }
  log(name, 'error', 'node.fatal', fields)
  if (log.isFile())
    process.stderr.write(`${formatLine(new Date().toISOString(), name, 'error', 'node.fatal', fields)}\n`)
}

type Reloaded = Pick<RunOptions<Runnable>, 'log' | 'config'>

function reopenLog({ log, config }: Reloaded, name: string): void {
  try {
    log.reopen(config.log)
    log(name, 'info', 'node.log-reopened', {})
  } catch (error) {
    log(name, 'error', 'node.log-not-reopened', { reason: reasonOf(error) })
  }
}

/** Log rotation may signal with SIGHUP, so the file is reopened first, even if the new configuration turns out to be invalid. */
async function reload({ log, config }: Reloaded, name: string): Promise<void> {
  reopenLog({ log, config }, name)
  try {
    const { changed, waiting } = await config.reload()
    const [first, second] = [changed, waiting].map(keys => (keys.length === 0 ? 'none' : keys.join(',')))
    log(name, waiting.length === 0 ? 'info' : 'warn', 'node.reloaded', { changed: first, waitsForRestart: second })
  } catch (error) {
    log(name, 'error', 'node.not-reloaded', {
      reason: (error as Error).message,
      hint: 'the previous configuration stays in effect',
    })
  }
}

/** The message for operators. */
export function reasonOf(error: unknown): string {
  if (error instanceof StartupError || error instanceof OutdatedError) return error.message
  if (error instanceof StorageError) {
    return `the disk failed (${error.code}): ${error.message}. Acknowledged writes are in the Raft log; repair the disk, then restart.`
  }
  return `a bug: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`
}

function onStdinEnd(run: () => void): void {
  process.stdin.on('end', run)
  process.stdin.on('error', run)
  process.stdin.resume()
}
