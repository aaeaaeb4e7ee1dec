import { closeSync, mkdirSync, openSync, writeSync } from 'node:fs'
import { dirname } from 'node:path'
import { pino } from 'pino'
import type { LogFields, LogLevel } from '../../common/env.js'
import { isCode } from '../data/files.js'
import { StartupError } from './startup-error.js'

export interface LogOptions {
  readonly level: LogLevel
  readonly format: 'text' | 'json'
  /** Appended to; empty: standard error. */
  readonly file: string
}

/** A log that may go on in another file, or at another level. */
export interface NodeLog extends LogSink {
  isFile(): boolean
  /**
   * Begins the file anew, which may have been renamed, in the way that is wished for now.
   * @throws StartupError; then the old file is gone on with, as before
   */
  reopen(options: LogOptions): void
}

export type LogSink = (node: string, level: LogLevel, event: string, fields?: LogFields) => void

/** One event, one line. Written at once: the line that explains the end of a process must not stay in a buffer. */
export function createLog(options: LogOptions): NodeLog {
  let { lines, sink } = openSink(options)
  const log: LogSink = (node, level, event, fields) => { sink(node, level, event, fields) }
  return Object.assign(log, {
    isFile: () => lines.isFile,
    reopen: (next: LogOptions) => {
      const old = lines;
      ({ lines, sink } = openSink(next))
      old.close()
    },
  })
}

/** @throws StartupError when the file cannot be opened */
function openSink({ level, format, file }: LogOptions): { readonly lines: Lines; readonly sink: LogSink } {
  const lines = new Lines(file)
  const write = (line: string): void => { lines.write(format === 'json' ? line : textOf(line)) }
  const logger = pino({
    level, base: null, messageKey: 'event', timestamp: pino.stdTimeFunctions.isoTime, formatters: { level: label => ({ level: label }) },
  }, { write })
  return { lines, sink: (node, at, event, fields) => { logger[at]({ node, ...plain(fields) }, event) } }
}

/** The same line for people. */
function textOf(json: string): string {
  const { time, level, node, event, ...fields } = JSON.parse(json) as Record<string, string> & { readonly level: LogLevel }
  return `${formatLine(time!, node!, level, event!, fields)}\n`
}

function openLogFile(file: string): number {
  try {
    mkdirSync(dirname(file), { recursive: true })
    return openSync(file, 'a')
  } catch (error) {
    throw new StartupError('config', `log.file.filename ${file} cannot be opened: ${(error as Error).message}`, { cause: error })
  }
}

const standardError = 2
const writeAttemptsMax = 100

class Lines {
  readonly isFile: boolean
  readonly #fd: number

  /** @throws StartupError when the file cannot be opened */
  constructor(file: string) {
    this.isFile = file !== ''
    this.#fd = this.isFile ? openLogFile(file) : standardError
  }

  close(): void { if (this.isFile) closeSync(this.#fd) }

  write(line: string): void {
    const bytes = Buffer.from(line)
    let at = 0
    for (let attempt = 0; at < bytes.length && attempt < writeAttemptsMax;) {
      try {
        at += writeSync(this.#fd, bytes, at)
      } catch (error) {
        // A pipe whose reader is slow may be tried again; one without a reader, or a full disk, must not end a node.
        if (!isCode(error, 'EAGAIN')) return
        attempt++
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)
      }
    }
  }
}

/** `2026-01-02T03:04:05.678Z INFO  store-1 peer.split region=1 new=4` */
export function formatLine(
  time: string, node: string, level: LogLevel, event: string, fields: LogFields | undefined,
): string {
  let line = `${time} ${level.toUpperCase().padEnd(5)} ${node} ${event}`
  for (const [name, value] of Object.entries(fields ?? {})) {
    if (value !== undefined) line += ` ${name}=${formatValue(value)}`
  }
  return line
}

function formatValue(value: string | number | boolean | bigint): string {
  if (typeof value !== 'string') return String(value)
  return /^[^\s"=\p{Cc}]+$/u.test(value) ? value : JSON.stringify(value)
}

function plain(fields: LogFields | undefined): Record<string, string | number | boolean> {
  const result: Record<string, string | number | boolean> = {}
  for (const [name, value] of Object.entries(fields ?? {})) {
    if (value !== undefined) result[name] = typeof value === 'bigint' ? value.toString() : value
  }
  return result
}

/** For programs whose output is their answer: only warnings and errors of the machinery, as text. */
export const quietLog = (): LogSink => createLog({ level: 'error', format: 'text', file: '' })
export const noLog: LogSink = () => {}
