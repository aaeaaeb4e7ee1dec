/** Reads the `--json` files that the chart draws, and writes the chart. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { verdictOf, type Results } from '../scale-out/report.js'
import { verdictOf as simulatedVerdictOf, type SimulatedResults } from '../scale-out/simulated/report.js'
import { drawChart, type ChartData, type Curve } from './chart.js'
import { figureNames } from './table.js'

/** @param read  throws if the JSON is not of the expected form */
function readResult<Json, Result>(path: string, command: string, read: (json: Json) => Result): Result {
  try {
    return read(JSON.parse(readFileSync(path, 'utf8')) as Json)
  } catch (error) {
    throw new BenchError(
      `cannot draw ${path} (${(error as Error).message}); pass the file that ${command} --json wrote`,
    )
  }
}

function requireFigures(figures: readonly unknown[]): void {
  if (figures.length === 0) throw new Error('it has no rows')
  if (!figures.every(figure => Number.isFinite(figure))) throw new Error('a figure is missing')
}

const realCurves = ({ rows, cap }: Results): Curve[] =>
  rows.map(result => ({
    title: `${result.row.about}${verdictOf(result).isValid ? '' : ' (invalid run)'}`,
    cpuShare: cap?.share,
    points: result.sizes.map(size => ({
      stores: size.stores,
      ratio: verdictOf({ ...result, sizes: [result.sizes[0], size] }).ratio,
    })),
  }))

const simulatedCurves = ({ rows }: SimulatedResults): Curve[] =>
  rows.map(result => {
    const { row, sizes } = result
    const { shares, isValid } = simulatedVerdictOf(result)
    return {
      title: `${row.about}${isValid ? '' : ' (invalid run)'}`,
      isSimulated: true,
      points: sizes.map(({ stores }, at) => ({ stores, ratio: (shares[at]! * stores) / sizes[0]!.stores })),
    }
  })

export const readCurves = (path: string): Curve[] =>
  readResult(path, 'karst bench scale-out', (results: Results | SimulatedResults) => {
    const curves = 'method' in results ? simulatedCurves(results) : realCurves(results)
    requireFigures(curves.flatMap(({ points }) => points.flatMap(({ stores, ratio }) => [stores, ratio])))
    return curves
  })

export function writeChart(path: string, data: ChartData): void {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, drawChart(data))
}

const readComparison = (path: string): Omit<ChartData, 'curves'> =>
  readResult(path, 'karst bench --vs tikv', ({ subject, outcomes }: ChartData) => {
    requireFigures(
      outcomes.flatMap(outcome => figureNames.flatMap(name => [outcome[name].ratio.median, outcome[name].ratio.high])),
    )
    return { subject, outcomes }
  })

export function redraw(comparisonPath: string | undefined, scaleOutPath: string | undefined, svgPath: string): void {
  const comparison = comparisonPath === undefined ? { subject: '', outcomes: [] } : readComparison(comparisonPath)
  writeChart(svgPath, { ...comparison, curves: scaleOutPath === undefined ? [] : readCurves(scaleOutPath) })
}

export function runChart({ options }: Bench, [file]: readonly string[]): Promise<void> {
  redraw(file, options.scaleOut, options.svg!)
  return Promise.resolve()
}
