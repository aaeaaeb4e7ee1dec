/** Where log lines are written. A reader that hangs must never block the node, so lines that it does not take are dropped and counted. */
import { closeSync, constants, fstatSync, openSync, realpathSync, statSync, writeSync } from 'node:fs'
import { dirname } from 'node:path'
import { isatty } from 'node:tty'
import { ignore } from '../../common/assert.js'
import { isCode, isNoSpace } from '../files/files.js'
import { fileMode, makePrivateFolder, tighten } from '../files/private-files.js'
import { StartupError } from './startup-error.js'

/** Lines that wait for a slow reader, in addition to the kernel's buffer. */
export const backlogBytesMax = 64 << 10
const retryMs = 50
/** How long an exiting process waits for the reader: its last line explains the exit. */
const exitWaitMsMax = 250
const { O_APPEND, O_CREAT, O_NOCTTY, O_NONBLOCK, O_RDWR, O_WRONLY } = constants

let droppedTotal = 0
const filePaths = new Set<string>()
const backlogged = new Set<LogOutput>()
let standardError: LogOutput | undefined

export const logLinesDropped = (): number => droppedTotal
/** The real paths of the log files that this process has opened. */
export const ownLogFiles = (): readonly string[] => [...filePaths]

/** @param file  empty: standard error @throws StartupError when the file cannot be opened */
export function openLogOutput(file: string): LogOutput {
  if (file === '') return (standardError ??= new LogOutput(nonBlockingStandardError(), false))
  try {
    makePrivateFolder(dirname(file))
    // Open a named pipe for reading too, because a write-only open fails while the pipe has no reader.
    const mode = statSync(file, { throwIfNoEntry: false })?.isFIFO() === true ? O_RDWR : O_WRONLY
    const fd = openSync(file, mode | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY, fileMode)
    const found = fstatSync(fd)
    if (found.isFile()) filePaths.add(realpathSync(file))
    // A log that only a group can read besides its owner is the operator's choice, as for a log collector.
    if (found.isFile() && (found.mode & constants.S_IROTH) !== 0) tighten(file)
    return new LogOutput(fd, true)
  } catch (error) {
    // A full disk is no mistake in the configuration: the exit code must let a service manager try again.
    throw new StartupError(
      isNoSpace(error) ? 'dataDirFull' : 'config',
      `log.file.filename ${file} cannot be opened: ${(error as Error).message}`,
      {
        cause: error,
      },
    )
  }
}

/** Node leaves a terminal blocking, and another process can make a shared pipe blocking. A private descriptor has its own flags. */
function nonBlockingStandardError(): number {
  // Node makes a pipe or socket non-blocking when process.stderr is first used.
  const { fd = 2 } = process.stderr
  try {
    if (isatty(fd) || fstatSync(fd).isFIFO()) return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
  } catch (error) {
    ignore(error, 'the inherited descriptor still works')
  }
  return fd
}

function drainAtExit(): void {
  for (let waitedMs = 0; backlogged.size > 0 && waitedMs < exitWaitMsMax; waitedMs += 10) {
    for (const output of backlogged) output.flush()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
  }
}

export class LogOutput {
  readonly #fd: number
  readonly #backlog: Uint8Array[] = []
  #backlogBytes = 0
  #unreported = 0
  #timer: NodeJS.Timeout | undefined
  /** Logs the number of dropped lines, once writing works again. */
  onResumed: (dropped: number) => void = () => {}

  constructor(
    fd: number,
    readonly isFile: boolean,
  ) {
    this.#fd = fd
  }

  get inode(): number {
    return fstatSync(this.#fd).ino
  }

  write(line: string): void {
    if (this.#backlogBytes >= backlogBytesMax) this.flush()
    if (this.#backlogBytes >= backlogBytesMax) return this.#drop()
    const bytes = Buffer.from(line)
    this.#backlog.push(bytes)
    this.#backlogBytes += bytes.length
    this.flush()
  }

  /** Writes what the reader takes now. A line that was begun is always finished, so lines never run together. */
  flush(): void {
    let isWorking = true
    for (let bytes = this.#backlog[0]; bytes !== undefined; bytes = this.#backlog[0]) {
      let written = bytes.length
      try {
        written = writeSync(this.#fd, bytes)
      } catch (error) {
        if (isCode(error, 'EAGAIN')) return this.#retryLater()
        // A closed pipe or a full disk must not stop the node.
        isWorking = false
        this.#drop()
      }
      this.#backlogBytes -= written
      if (written < bytes.length) this.#backlog[0] = bytes.subarray(written)
      else this.#backlog.shift()
    }
    backlogged.delete(this)
    if (isWorking && this.#unreported > 0) this.#report()
  }

  #drop(): void {
    droppedTotal++
    this.#unreported++
  }

  #report(): void {
    const dropped = this.#unreported
    this.#unreported = 0
    this.onResumed(dropped)
  }

  #retryLater(): void {
    if (!process.listeners('exit').includes(drainAtExit)) process.on('exit', drainAtExit)
    backlogged.add(this)
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      this.flush()
    }, retryMs).unref()
  }

  /** Closes the log file. Standard error stays open. */
  close(): void {
    if (!this.isFile) return
    clearTimeout(this.#timer)
    backlogged.delete(this)
    droppedTotal += this.#backlog.splice(0).length
    closeSync(this.#fd)
  }
}
