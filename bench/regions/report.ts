import { median } from '../harness/figures.js'
import { ratioOf } from '../harness/paired.js'
import type { Section } from '../harness/section.js'
import { fewRegions, type SpreadPart } from './parts.js'
import type { LoadCost, Reach, Work } from './spread-cluster.js'

export type Round = Readonly<Record<Reach, LoadCost>>

export interface LoadResult {
  readonly part: SpreadPart
  readonly work: Work
  readonly rounds: readonly Round[]
}

export interface SpreadResults {
  readonly regions: number
  /** The stores' settings that differ from the defaults. */
  readonly settings: readonly string[]
  readonly loads: LoadResult[]
}

const heads = ['part', 'work', 'regions', 'ops/s', `÷ on ${fewRegions}`, '95%', 'Raft messages/op', 'server CPU µs/op']

function rowsOf({ part, work, rounds }: LoadResult, regions: number): string[][] {
  const ratio = ratioOf(rounds.map(({ few, all }) => all.perSecond / few.perSecond))
  const row = (reach: Reach, count: number, comparison: readonly string[]): string[] => [
    part,
    work,
    String(count),
    median(rounds.map(round => round[reach].perSecond)).toFixed(0),
    ...comparison,
    median(rounds.map(round => round[reach].messagesPerOperation)).toFixed(2),
    median(rounds.map(round => round[reach].serverCpuUs)).toFixed(0),
  ]
  return [
    row('few', fewRegions, ['', '']),
    row('all', regions, [ratio.median.toFixed(2), `${ratio.low.toFixed(2)}–${ratio.high.toFixed(2)}`]),
  ]
}

/** One line for each workload in which operations failed. */
export const failuresOf = ({ loads }: SpreadResults): string[] =>
  loads.flatMap(({ part, work, rounds }) => {
    const costs = rounds.flatMap(({ few, all }) => [few, all]).filter(({ failed }) => failed > 0)
    const count = costs.reduce((sum, { failed }) => sum + failed, 0)
    return count === 0 ? [] : `${part}, ${work}: ${count} operations failed, the first with ${costs[0]!.firstError}`
  })

export const spreadSection = (results: SpreadResults): Section => ({
  heads,
  rows: results.loads.flatMap(load => rowsOf(load, results.regions)),
  notes: [...failuresOf(results), `changed settings: ${results.settings.join(', ')}`],
  figures: results,
  isMet: failuresOf(results).length === 0,
})
