import type { RegisterLine } from '../verify/linearizability/operations.js'
import { checkRegister } from '../verify/linearizability/register.js'
import { OracleFailure } from './failure.js'

const reads = new Set(['read', 'batch_read', 'scan'])

/** The values that a store has returned for some keys. null: the key is absent. */
export type ServedValues = ReadonlyMap<string, string | null>

interface StaleResponse {
  readonly values: ServedValues
  /** The values may be as old as the history was with this many lines. */
  readonly lines: number
}

/** The history of client operations. The order of the lines serves as the clock. */
export class SimHistory {
  readonly lines: RegisterLine[] = []
  readonly counts = { ok: 0, fail: 0, info: 0 }
  /** Operations without an outcome. */
  open = 0
  #process = 0
  /** The invocations of the reads that have no outcome yet, each with the stale responses that it may have received. */
  readonly #openReads = new Map<RegisterLine, StaleResponse[]>()
  /** By process: for each key of a read, the index of the line before which the read of that key counts as invoked. */
  readonly #backdated = new Map<RegisterLine['process'], readonly number[]>()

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
    if (reads.has(f)) this.#openReads.set(line, [])
    let isOpen = true
    this.open++
    return (type, result) => {
      if (!isOpen) return
      isOpen = false
      this.open--
      if (type === 'ok') this.#backdate(line, result)
      this.#openReads.delete(line)
      this.counts[type]++
      this.lines.push({ process, type, f, ...where, ...(result === undefined ? {} : { value: result }) })
    }
  }

  get keysBeingRead(): readonly string[] {
    return [...this.#openReads.keys()].flatMap(({ key, keys }) => keys ?? [key!])
  }

  /**
   * Called when a store begins a read that may return what was current when the history had `lines` lines.
   * @returns what to call with the response. It excuses a read only if that is open throughout, and only for a value of the response.
   */
  beginStaleRead(lines: number): (values: ServedValues) => void {
    const open = [...this.#openReads.values()]
    return values => {
      for (const responses of open) responses.push({ values, lines })
    }
  }

  #backdate(line: RegisterLine, result: unknown): void {
    const responses = this.#openReads.get(line) ?? []
    if (responses.length === 0) return
    const results = line.keys === undefined ? [result] : (result as readonly unknown[])
    const since = (line.keys ?? [line.key!]).map((key, at) =>
      Math.min(...responses.filter(({ values }) => values.get(key) === results[at]).map(({ lines }) => lines)),
    )
    if (since.some(Number.isFinite)) this.#backdated.set(line.process, since)
  }

  /** A line with its position. A backdated read becomes one read for each key, because other stores may have served some of them. */
  #placed(line: RegisterLine, at: number): readonly { readonly line: RegisterLine; readonly at: number }[] {
    const since = this.#backdated.get(line.process)
    if (since === undefined) return [{ line, at }]
    const { process, type, keys, value } = line
    return (keys ?? [line.key!]).map((key, index) => {
      const read = { process: (process as number) + index * this.#process, type, f: 'read', key }
      if (type === 'invoke') return { line: read, at: Math.min(at, since[index]! - 0.5) }
      return { line: { ...read, value: keys === undefined ? value : (value as readonly unknown[])[index] }, at }
    })
  }

  check(regions: readonly number[]): void {
    const ordered = this.lines
      .flatMap((line, at) => this.#placed(line, at))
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
