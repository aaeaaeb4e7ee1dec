import type { RegisterLine } from '../verify/linearizability/operations.js'
import { checkRegister } from '../verify/linearizability/register.js'
import { OracleFailure } from './failure.js'

const reads = new Set(['read', 'batch_read', 'scan'])

/** The history of client operations. The order of the lines serves as the clock. */
export class SimHistory {
  readonly lines: RegisterLine[] = []
  readonly counts = { ok: 0, fail: 0, info: 0 }
  /** Operations without an outcome. */
  open = 0
  #process = 0
  /** The invocations of the reads that have no outcome yet. */
  readonly #openReads = new Set<RegisterLine>()
  /** Invocations that count as if they had come before the line with this index. */
  readonly #backdated = new Map<RegisterLine, number>()

  /** Gives each operation its own process id, because an id must not be reused after an unknown outcome. */
  invoke(
    f: string,
    on: string | readonly string[],
    value?: unknown,
  ): (type: 'ok' | 'fail' | 'info', value?: unknown) => void {
    const process = this.#process++
    const where = typeof on === 'string' ? { key: on } : { keys: on }
    const line: RegisterLine = { process, type: 'invoke', f, ...where, ...(value === undefined ? {} : { value }) }
    this.lines.push(line)
    if (reads.has(f)) this.#openReads.add(line)
    let isOpen = true
    this.open++
    return (type, result) => {
      if (!isOpen) return
      isOpen = false
      this.open--
      this.#openReads.delete(line)
      this.counts[type]++
      this.lines.push({ process, type, f, ...where, ...(result === undefined ? {} : { value: result }) })
    }
  }

  /** Lets the open reads of some keys return any value since the history had `lines` lines. */
  backdateReads(lines: number, isMeant: (key: string) => boolean): void {
    for (const line of this.#openReads)
      if ((line.keys ?? [line.key!]).some(isMeant))
        this.#backdated.set(line, Math.min(lines, this.#backdated.get(line) ?? lines))
  }

  check(regions: readonly number[]): void {
    const ordered = this.lines
      .map((line, at) => ({ line, at: Math.min(at, (this.#backdated.get(line) ?? Infinity) - 0.5) }))
      .sort((left, right) => left.at - right.at)
      .map(({ line }) => line)
    const verdict = checkRegister(ordered, { order: 'byIndex' })
    const found = verdict.findings.find(one => one.kind === 'violation')
    if (found === undefined) return
    throw new OracleFailure(
      'clients see one register per key (linearizability)',
      'verify/linearizability/register.ts',
      found.text,
      regions,
    )
  }
}
