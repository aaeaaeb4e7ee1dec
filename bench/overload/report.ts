/** The table of the overload. */
import { median } from '../harness/figures.js'
import { fixed, tableOf, type Cells, type Section } from '../harness/section.js'
import { flawOf, measuresOf, sum, validRounds, type Round, type RowResult } from './measures.js'
import { afterwardsSeconds } from './rig.js'

const loaderFailuresOf = (rounds: readonly Round[]): number =>
  sum(rounds.flatMap(({ loaded }) => Object.values(loaded?.failures ?? {})))

/** The medians of some rounds. */
function figuresOf(rounds: readonly Round[]): Cells {
  const cell = (figure: (round: Round) => number, digits: number, infinite = '–'): string => {
    const middle = median(rounds.map(figure))
    return middle === Infinity ? infinite : fixed(middle, digits)
  }
  return {
    'capacity/s': cell(round => measuresOf(round).capacity, 0),
    'in time ÷ capacity': cell(round => measuresOf(round).goodput, 2),
    'recovery s': cell(round => measuresOf(round).recoverySeconds, 1, `>${afterwardsSeconds - 1}`),
    'undetermined %': cell(round => 100 * measuresOf(round).undetermined, 2),
    'lag ms': cell(({ flood }) => flood.lagMs, 0),
  }
}

/** The progress line of a row's latest round. */
export function lineOf({ row, system, rounds }: RowResult, round: Round): string {
  const flaw = flawOf(round)
  const figures = Object.entries(figuresOf([round])).map(([head, text]) => `${head} ${text}`)
  return `${row}, ${system}, round ${rounds.length}: ${figures.join(', ')}${flaw === undefined ? '' : `; INVALID: ${flaw}`}`
}

const cellsOf = (result: RowResult): Cells => ({
  row: result.row,
  system: result.system,
  'valid rounds': `${validRounds(result).length} of ${result.rounds.length}`,
  ...figuresOf(validRounds(result)),
  "loader's calls": sum(result.rounds.map(({ loaded }) => sum(loaded?.due ?? []))),
  failed: loaderFailuresOf(result.rounds),
})

function failuresOf(rounds: readonly Round[]): string {
  const byName = Map.groupBy(
    rounds.flatMap(({ flood }) => Object.entries(flood.failures)),
    ([name]) => name,
  )
  const counts = [...byName].map(([name, failures]) => `${sum(failures.map(([, count]) => count))} ${name}`)
  return `failures: ${counts.join(', ') || 'none'}`
}

function notesOf(result: RowResult): string[] {
  const valid = validRounds(result)
  const idle = Math.min(...valid.map(({ machineIdle }) => machineIdle))
  return [
    result.method ?? [],
    valid.length === 0 ? [] : `${failuresOf(valid)}; the machine was at least ${(100 * idle).toFixed(0)} % idle`,
    result.rounds.flatMap((round, at) => {
      const flaw = flawOf(round)
      return flaw === undefined ? [] : `round ${at + 1} is invalid and not counted: ${flaw}`
    }),
    result.error === undefined ? [] : `stopped: ${result.error}`,
  ]
    .flat()
    .map(note => `${result.row}, ${result.system}: ${note}`)
}

/** @param wanted  the valid rounds that a row needs */
export function sectionOf(results: readonly RowResult[], wanted: number): Section {
  const { heads, rows } = tableOf(results.map(cellsOf))
  const notes = [
    'medians of the valid rounds; lag is the longest that a call started late',
    ...results.flatMap(notesOf),
  ]
  const isMet = results.every(
    result =>
      validRounds(result).length >= wanted && (result.system !== 'karst' || loaderFailuresOf(result.rounds) === 0),
  )
  return { heads, rows, notes, isMet, figures: { table: [heads, ...rows], notes, results } }
}
