import type { Section } from '../harness/section.js'
import { bulkParts, type BulkPart } from './parts.js'
import type { Moved } from './timing.js'

export interface PartResult {
  readonly part: BulkPart
  /** The baseline comes first. */
  readonly names: readonly [string, string]
  readonly timings: readonly [Moved, Moved]
  readonly unit: 'MiB' | 'rows'
  readonly note: string
  /** Why the ratio does not count. */
  readonly flaw?: string | undefined
}

export interface Verdict {
  readonly part: BulkPart
  readonly ratio: number
  readonly required: number
  readonly isMet: boolean
}

export function verdictOf({ part, timings: [baseline, own], flaw }: PartResult): Verdict {
  const { required, isCost } = bulkParts.find(({ name }) => name === part)!
  const ratio = isCost
    ? own.commandCpu / baseline.commandCpu
    : own.amount / own.seconds / (baseline.amount / baseline.seconds)
  return { part, ratio, required, isMet: flaw === undefined && (isCost ? ratio <= required : ratio >= required) }
}

export function sectionOf(results: readonly PartResult[]): Section {
  const heads = ['part', 'work', 'seconds', 'rate', 'store CPU s', 'on event loops', 'client CPU s', 'idle', 'ratio']
  const rows = results.flatMap(result =>
    result.timings.map(({ amount, seconds, storesCpu, eventLoopsCpu, clientCpu, idleShare }, at) => [
      at === 0 ? result.part : '',
      result.names[at]!,
      seconds.toFixed(1),
      `${Math.round(amount / seconds).toLocaleString('en')} ${result.unit}/s`,
      storesCpu.toFixed(1),
      eventLoopsCpu.toFixed(1),
      clientCpu.toFixed(1),
      `${Math.round(100 * idleShare)}%`,
      at === 0 ? '' : verdictOf(result).ratio.toPrecision(3),
    ]),
  )
  const notes = results.map(result => {
    const [{ part, ratio, required, isMet }, { flaw, note }] = [verdictOf(result), result]
    const outcome = flaw === undefined ? (isMet ? 'met' : 'MISSED') : `INVALID, because ${flaw}`
    return `${part}: ${ratio.toPrecision(3)} (required: ${required}): ${outcome}. ${note}`
  })
  const verdicts = results.map(verdictOf)
  return { heads, rows, notes, figures: { results, verdicts }, isMet: verdicts.every(verdict => verdict.isMet) }
}
