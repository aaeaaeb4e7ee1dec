import { createRequire } from 'node:module'
import type * as pinoLibrary from 'pino'
import type { LogFields, LogLevel } from '../../common/env.js'
import { keepRotating, type RotationLimits } from './log-rotation.js'
import { openLogOutput, type LogOutput } from './log-output.js'
import { redactFields } from './redaction.js'

export interface LogOptions {
  readonly level: LogLevel
  readonly format: 'text' | 'json'
  /** Absent: karst neither rotates the file nor deletes its copies. */
  readonly rotation?: RotationLimits
  /** The file to append to; empty for standard error. */
  readonly file: string
  /** Omit the keys and values of clients. */
  readonly isRedacted?: boolean
}

/** A log whose file and level can be changed at run time. */
export interface NodeLog extends LogSink {
  isFile(): boolean
  /**
   * Reopens the file, which may have been renamed, with the new options.
   * @throws StartupError, in which case the old file stays in use
   */
  reopen(options: LogOptions): void
}

export type LogSink = (node: string, level: LogLevel, event: string, fields?: LogFields) => void

/**
 * Writes one line per event, without buffering, so that the line that explains an exit is not lost.
 * @param isOwner  false if another process rotates the file
 */
export function createLog(first: LogOptions, isOwner = true): NodeLog {
  let options = first
  let { lines, sink } = openSink(options)
  let lastNode = ''
  const log: LogSink = (node, level, event, fields) => {
    sink((lastNode = node), level, event, fields)
  }
  const reopen = (next = options): void => {
    const old = lines
    ;({ lines, sink } = openSink(next))
    old.close()
    options = next
    rotate()
  }
  let isRotating = false
  const rotate = (): void => {
    if (isRotating || limitsOf(options) === undefined) return
    isRotating = true
    keepRotating(
      () => {
        const limits = limitsOf(options)
        return limits && { file: options.file, limits, inode: lines.inode, isOwner, reopen }
      },
      reason => {
        log(lastNode, 'error', 'log.not-rotated', { reason })
      },
    )
  }
  rotate()
  return Object.assign(log, { isFile: () => lines.isFile, reopen })
}

const limitsOf = ({ file, rotation }: LogOptions): RotationLimits | undefined => (file === '' ? undefined : rotation)

/** @throws StartupError when the file cannot be opened */
function openSink({ level, format, file, isRedacted }: LogOptions): {
  readonly lines: LogOutput
  readonly sink: LogSink
} {
  const { pino } = createRequire(import.meta.url)('pino') as typeof pinoLibrary
  const lines = openLogOutput(file)
  const write = (line: string): void => {
    lines.write(format === 'json' ? line : textOf(line))
  }
  const logger = pino(
    {
      level,
      base: null,
      messageKey: 'event',
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: label => ({ level: label }) },
    },
    { write },
  )
  let lastNode = ''
  lines.onResumed = count => {
    logger.error({ node: lastNode, count }, 'log.lines-dropped')
  }
  return {
    lines,
    sink: (node, at, event, fields) => {
      logger[at](
        { node: (lastNode = node), ...plain(isRedacted === true ? redactFields(event, fields) : fields) },
        event,
      )
    },
  }
}

/** Converts a JSON log line to the text format. */
export function textOf(json: string): string {
  const { time, level, node, event, ...fields } = JSON.parse(json) as Record<string, string> & {
    readonly level: LogLevel
  }
  return `${formatLine(time!, node!, level, event!, fields)}\n`
}

/** `2026-01-02T03:04:05.678Z INFO  store-1 peer.split region=1 new=4` */
export function formatLine(
  time: string,
  node: string,
  level: LogLevel,
  event: string,
  fields: LogFields | undefined,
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

/** For commands whose output is their result: only internal errors, as text. The log library is loaded with the first one. */
export function quietLog(): LogSink {
  let log: LogSink | undefined
  return (node, level, event, fields) => {
    if (level === 'error') (log ??= createLog({ level, format: 'text', file: '' }))(node, level, event, fields)
  }
}

/** Redacts the events for a logger that another program owns. */
export const redacting =
  (log: LogSink, isRedacted: () => boolean): LogSink =>
  (node, level, event, fields) => {
    log(node, level, event, isRedacted() ? redactFields(event, fields) : fields)
  }

export const noLog: LogSink = () => {}
