import { SingleBar } from 'cli-progress'
import type { Owner } from './cli-service.js'

/** In a pipe, a line appears at least every two of these intervals, and the bar's steps at most once in one. */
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

function sayIfSilent(text = last.step): void {
  last.step = text
  if (!process.stderr.isTTY && performance.now() - last.saidAtMs >= intervalMs) say(text)
}

/** Repeats the present step in a pipe, so that a long one does not look like a hang. */
export function keepTalking(owner: Owner): void {
  const timer = setInterval(sayIfSilent, intervalMs).unref()
  owner.teardown(() => clearInterval(timer))
}

/** A bar on a terminal, and lines in a pipe. */
export class Progress {
  readonly #bar: SingleBar | undefined
  #done = 0
  #timer: NodeJS.Timeout | undefined

  constructor(readonly total: number) {
    if (!process.stderr.isTTY) return
    this.#bar = new SingleBar({
      format: '{bar} {percentage} %  {text}',
      barsize: 24,
      hideCursor: true,
      clearOnComplete: true,
      stream: process.stderr,
      fps: 5,
      linewrap: false,
    })
    this.#bar.start(total, 0, { text: '' })
  }

  /** Something that takes about this long begins. */
  begin(text: string, seconds: number): void {
    clearInterval(this.#timer)
    sayIfSilent(`${text} (${Math.round((100 * this.#done) / this.total)}%)`)
    const started = performance.now()
    this.#bar?.update(this.#done, { text })
    const tick = (): void => {
      this.#bar?.update(this.#done + Math.min(seconds, (performance.now() - started) / 1_000), { text })
    }
    if (this.#bar) this.#timer = setInterval(tick, 250)
  }

  end(seconds: number): void {
    clearInterval(this.#timer)
    this.#done += seconds
    this.#bar?.update(this.#done)
  }

  close(): void {
    clearInterval(this.#timer)
    this.#bar?.stop()
  }
}
