import type { Owner } from './cli-service.js'

/** In a pipe, a line appears at least every two of these intervals. */
const intervalMs = 5_000
const last = { step: 'starting', saidAtMs: performance.now() }

export type ReportStep = (text: string) => void

/** A line of progress on standard error, with the seconds since the command began. */
export function say(text: string): void {
  Object.assign(last, { step: text, saidAtMs: performance.now() })
  process.stderr.write(`${(last.saidAtMs / 1_000).toFixed(0).padStart(4)} s  ${text}\n`)
}

export function step<T>(what: string, work: () => Promise<T>): Promise<T> {
  say(what)
  return work()
}

/** For short steps: says the text only if the last line is an interval old. */
export function sayIfSilent(text = last.step): void {
  last.step = text
  if (performance.now() - last.saidAtMs >= intervalMs) say(text)
}

/** Repeats the present step in a pipe, so that a long one does not look like a hang. */
export function keepTalking(owner: Owner): void {
  if (process.stderr.isTTY) return
  const timer = setInterval(sayIfSilent, intervalMs).unref()
  owner.teardown(() => clearInterval(timer))
}
