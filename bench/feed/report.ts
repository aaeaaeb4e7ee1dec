import { ratioOf } from '../harness/paired.js'
import type { Section } from '../harness/section.js'

export interface FeedResult {
  readonly name: string
  readonly unit: 'ms' | 'MiB' | '×'
  /** One value for each round. */
  readonly rounds: readonly number[]
  readonly required: number
  /** The limit applies to the worst round, and not to the median. */
  readonly isWorstCase?: boolean
  readonly note: string
}

export function isMet({ rounds, required, isWorstCase = false }: FeedResult): boolean {
  return rounds.length > 0 && (isWorstCase ? Math.max(...rounds) : ratioOf(rounds).median) <= required
}

export function sectionOf(results: readonly FeedResult[]): Section {
  const rows = results.map(result => {
    const { name, unit, rounds, required } = result
    const shown = (value: number): string => value.toFixed(unit === '×' ? 2 : 0)
    const { median, low, high } = ratioOf(rounds)
    const figures = [shown(median), `${shown(low)}–${shown(high)}`, shown(Math.max(...rounds)), shown(required)]
    return [name, unit, String(rounds.length), ...figures, isMet(result) ? 'met' : 'MISSED']
  })
  return {
    heads: ['measure', 'unit', 'rounds', 'median', '95%', 'worst', 'required', 'verdict'],
    rows,
    left: new Set(['measure', 'unit', 'verdict']),
    notes: results.map(({ name, note }) => `${name}: ${note}`),
    figures: { results },
  }
}
