/** Reads a node's log back, in either format. */
import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { LogLevel } from '../../common/env.js'
import { isCode } from '../../runtime/files/files.js'
import { openFile } from '../../runtime/files/open-file.js'
import { textOf } from '../../runtime/process/logging.js'

export interface LogEntry {
  readonly timeMs: number
  readonly level: LogLevel
  /** The text of the log line: the node, the event and its fields. */
  readonly message: string
}

const compressed = /\.(gz|bz2|xz|zst|lz4|zip)$/

/** @returns undefined for a line that karst's logger did not write */
export function parseLine(line: string): LogEntry | undefined {
  try {
    const [, time = '', level = '', message] =
      /^(\S+) (DEBUG|INFO|WARN|ERROR) +(.*)/.exec(line.startsWith('{') ? textOf(line) : line) ?? []
    const timeMs = Date.parse(time)
    return message === undefined || Number.isNaN(timeMs)
      ? undefined
      : { timeMs, level: level.toLowerCase() as LogLevel, message }
  } catch {
    // Half a JSON line, as a crash leaves it.
    return undefined
  }
}

/** The log file and its uncompressed rotated copies, oldest first. Empty: the node does not log to a regular file. */
export async function logFiles(
  path: string,
): Promise<readonly { readonly path: string; readonly modifiedMs: number }[]> {
  if (path === '') return []
  const name = basename(path)
  const isOwn = (one: string): boolean =>
    one === name || (one.startsWith(name) && /^[.-]\d/.test(one.substring(name.length)))
  const names = (await readdir(dirname(path)).catch(() => [])).filter(one => isOwn(one) && !compressed.test(one))
  const files = await Promise.all(
    names.map(async one => {
      const stats = await stat(join(dirname(path), one)).catch(() => undefined)
      return stats?.isFile() === true ? [{ path: join(dirname(path), one), modifiedMs: stats.mtimeMs }] : []
    }),
  )
  return files.flat().sort((left, right) => left.modifiedMs - right.modifiedMs)
}

/** A file that rotation has deleted meanwhile has no lines. */
export async function* linesOf(paths: readonly string[]): AsyncGenerator<string> {
  for (const path of paths) {
    const file = await openFile(path).catch((error: unknown) => {
      if (isCode(error, 'ENOENT')) return undefined
      throw error
    })
    if (file === undefined) continue
    try {
      yield* file.readLines()
    } finally {
      await file.close()
    }
  }
}
