/** The table of the open loop beside TiKV. */
import { median } from '../harness/figures.js'
import { fixed, tableOf, type Cells, type Section } from '../harness/section.js'
import { inTimeRateOf, lagOf, measuresOf, sum, validRounds, type Round, type RowResult } from './measures.js'
import { notesOf, savedOf } from './report.js'
import { afterwardsSeconds } from './rig.js'

/** Infinity if no call succeeded. */
const cpuUsOf = (round: Round): number =>
  (1e6 * round.usage!.cpuSeconds) / (inTimeRateOf(round) * (round.overloadSeconds - round.leadInSeconds!))

function cellsOf(result: RowResult): Cells {
  const valid = validRounds(result)
  const cell = (figure: (round: Round) => number, digits = 0, infinite = '–'): string => {
    const middle = median(valid.map(figure))
    return middle === Infinity ? infinite : fixed(middle, digits)
  }
  return {
    row: result.row,
    'valid rounds': `${valid.length} of ${result.rounds.length}`,
    'capacity/s': cell(round => measuresOf(round).capacity),
    'in time ÷ capacity': cell(round => measuresOf(round).goodput, 2),
    'recovery s': cell(round => measuresOf(round).recoverySeconds, 1, `>${afterwardsSeconds - 1}`),
    'p99 ms': cell(({ flood }) => flood.p99Ms ?? Infinity),
    'CPU µs': cell(cpuUsOf),
    'memory MiB': cell(({ usage }) => usage!.memoryMib),
    'disk MiB': cell(({ usage }) => usage!.diskMib),
    'lag ms': cell(lagOf),
    'leader changes': sum(result.rounds.map(({ elections }) => elections)),
  }
}

/** @param wanted  the valid rounds that a row needs */
export function besideSectionOf(results: readonly RowResult[], wanted: number, method: readonly string[]): Section {
  const { heads, rows } = tableOf(results.map(cellsOf))
  const notes = [
    ...method,
    "medians of the valid rounds; p99 is that of the successful calls, and CPU the stores' time for each of them",
    'memory and disk are sums over PD and the stores, and include preallocated files and what earlier rows have left',
    ...results.flatMap(notesOf),
  ]
  return {
    heads,
    rows,
    notes,
    isMet: results.every(result => validRounds(result).length >= wanted),
    figures: { table: [heads, ...rows], notes, results: results.map(savedOf) },
  }
}
