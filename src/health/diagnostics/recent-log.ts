import type { LogLevel } from '../../common/env.js'
import { formatLine, type LogSink } from '../../runtime/process/logging.js'

const linesMax = 2_000
const lineLengthMax = 2_048
const ranks: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3 }

/** A node's latest log lines, which can be searched although it logs to standard error or to a program's logger. */
export class RecentLog {
  readonly #lines: string[] = []
  /** A log sink that keeps the recent lines, and also passes each event to the wrapped sink. */
  readonly sink: LogSink

  constructor(inner: LogSink, lowest: () => LogLevel) {
    this.sink = (node, level, event, fields) => {
      inner(node, level, event, fields)
      if (ranks[level] < ranks[lowest()]) return
      const line = formatLine(new Date().toISOString(), node, level, event, fields)
      // Copy the text, because a substring would keep the whole line alive.
      const kept = line.length > lineLengthMax ? Buffer.from(line).toString('utf8', 0, lineLengthMax) : line
      if (this.#lines.push(kept) > linesMax) this.#lines.shift()
    }
  }

  /** The recent log lines, oldest first. */
  lines(): readonly string[] {
    return [...this.#lines]
  }
}
