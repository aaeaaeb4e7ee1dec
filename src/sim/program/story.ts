import { type TraceEvent, Trace } from '../trace.js'

const linesMax = 1_000

/** The events that matter to a program's author: the program's own log lines, and the injected faults. */
export class Story extends Trace {
  readonly lines: string[] = []

  constructor(readonly onLine: ((line: string) => void) | undefined) {
    super(undefined)
  }

  override event(event: TraceEvent, payload = 0): void {
    super.event(event, payload)
    const { node, kind, detail, time } = event
    if (node !== 'nemesis' && node !== 'admin' && kind !== 'log') return
    const text = `${kind === 'log' || kind === 'ask' ? '' : `${kind} `}${typeof detail === 'string' ? detail : detail()}`
    const line = `${time.toFixed(1).padStart(9)} ms  ${node.padEnd(12)} ${text}`
    this.lines.push(line)
    if (this.lines.length > linesMax) this.lines.shift()
    this.onLine?.(line)
  }
}
