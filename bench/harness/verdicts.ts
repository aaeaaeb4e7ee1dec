/** Measures that have a required value, and their table. */
import { ratioOf } from './paired.js'
import type { Section } from './section.js'

export interface Measure {
  readonly name: string
  readonly unit: 'ms' | 's' | 'KiB' | 'MiB' | '×' | ''
  /** One value for each round. Their median must not exceed `required`, which is Infinity if there is no limit. */
  readonly rounds: readonly number[]
  readonly required: number
  /** The limit applies to the worst round, and not to the median. */
  readonly isWorstCase?: boolean
  /** More is better: `required` is a lower limit. */
  readonly isRate?: boolean
  readonly note: string
}

const worstOf = ({ rounds, isRate = false }: Measure): number => (isRate ? Math.min(...rounds) : Math.max(...rounds))

export function isMet(measure: Measure): boolean {
  const { rounds, required, isWorstCase = false, isRate = false } = measure
  if (rounds.length === 0) return false
  const value = isWorstCase ? worstOf(measure) : ratioOf(rounds).median
  return isRate ? value >= required : value <= required
}

export function sectionOf(results: readonly Measure[]): Section {
  const rows = results.map(result => {
    const { name, unit, rounds, required } = result
    const shown = (value: number): string =>
      Number.isFinite(value) ? value.toFixed(unit === '×' || unit === 's' ? 2 : 0) : '–'
    const { median, low, high } = ratioOf(rounds)
    const figures = [shown(median), `${shown(low)}–${shown(high)}`, shown(worstOf(result)), shown(required)]
    return [name, unit, String(rounds.length), ...figures, isMet(result) ? 'met' : 'MISSED']
  })
  return {
    heads: ['measure', 'unit', 'rounds', 'median', '95%', 'worst', 'required', 'verdict'],
    rows,
    notes: results.map(({ name, note }) => `${name}: ${note}`),
    figures: { results },
    isMet: results.every(isMet),
  }
}
