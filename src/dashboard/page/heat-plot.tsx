/**
 * The heat map as a chart, with time to the right and keys downwards. uPlot provides scales, axes, cursor and selection, and a draw hook
 * fills the cells.
 */
import { interpolateInferno, interpolateYlOrRd } from 'd3-scale-chromatic'
import type uPlot from 'uplot'
import type { HeatMap } from '../api.js'
import { axisOf, inkOf, timeAxisOf } from './plot.js'

export interface Cell {
  readonly column: number
  readonly row: number
}

export interface HeatEvents {
  readonly onPoint: (cell: Cell | undefined) => void
  readonly onSelect: (map: HeatMap, first: Cell, last: Cell) => void
}

/** The rate per second in a cell; undefined if it was not recorded. */
export function rateAt({ columns }: HeatMap, { column, row }: Cell): number | undefined {
  const { coveredMs = 0, counts = [] } = columns[column] ?? {}
  return coveredMs === 0 ? undefined : (1_000 * (counts[row] ?? 0)) / coveredMs
}

export function hottestCell(map: HeatMap): Cell {
  let best = { column: map.columns.length - 1, row: 0 }
  map.columns.forEach(({ counts }, column) => {
    const cell = { column, row: counts.indexOf(Math.max(...counts)) }
    if ((rateAt(map, cell) ?? 0) > (rateAt(map, best) ?? 0)) best = cell
  })
  return best
}

export const timeAt = ({ fromMs, columnMs }: HeatMap, column: number): number => fromMs + column * columnMs

/** The nearest cell of the map. */
export function within({ columns, regionIds }: HeatMap, { column, row }: Cell): Cell {
  const clamp = (at: number, count: number): number => Math.max(0, Math.min(count - 1, Math.floor(at)))
  return { column: clamp(column, columns.length), row: clamp(row, regionIds.length) }
}

/** @param level  0 to 1 */
export const shadeOf = (level: number, isDark: boolean): string =>
  isDark ? interpolateInferno(0.08 + 0.88 * level) : interpolateYlOrRd(level)

function fillCells(plot: uPlot, map: HeatMap, isDark: boolean): void {
  const { ctx } = plot
  const fill = (colour: string, from: Cell, to: Cell): void => {
    const [left = 0, right = 0] = [from, to].map(({ column }) =>
      Math.round(plot.valToPos(timeAt(map, column), 'x', true)),
    )
    const [top = 0, bottom = 0] = [from, to].map(({ row }) => Math.round(plot.valToPos(row, 'y', true)))
    ctx.fillStyle = colour
    ctx.fillRect(left, top, right - left, bottom - top)
  }
  const rateMax = rateAt(map, hottestCell(map)) ?? 0
  ctx.save()
  map.columns.forEach(({ coveredMs, counts }, column) => {
    counts.forEach((count, row) => {
      // Scale colours by the square root, or one hot range would leave all others blank.
      const colour =
        count === 0 ? inkOf(isDark).ground : shadeOf(Math.sqrt(rateAt(map, { column, row })! / rateMax), isDark)
      fill(colour, { column, row }, { column: column + 1, row: row + 1 })
    })
    const gap = 1 - coveredMs / map.columnMs
    const gapAt = column === map.columns.length - 1 ? column + 1 - gap : column
    fill(inkOf(isDark).line, { column: gapAt, row: 0 }, { column: gapAt + gap, row: counts.length })
  })
  ctx.restore()
}

function keyAxis(map: () => HeatMap, isDark: boolean): uPlot.Axis {
  const signsOf = (plot: uPlot): number => (plot.width < 520 ? 11 : 24)
  return {
    ...axisOf(isDark),
    font: '11px ui-monospace, monospace',
    space: 26,
    incrs: [1, 2, 4, 8, 16],
    size: plot => 10 + 6.7 * Math.min(signsOf(plot), Math.max(4, ...map().borders.map(({ text }) => text.length))),
    // Truncate long labels at their start, because adjacent keys differ at their ends.
    values: (plot, rows) =>
      rows
        .map(row => map().borders[row]?.text ?? '')
        .map(text => (text.length > signsOf(plot) ? `…${text.slice(1 - signsOf(plot))}` : text)),
  }
}

export function heatOptions(
  map: () => HeatMap,
  isDark: boolean,
  { onPoint, onSelect }: HeatEvents,
): Omit<uPlot.Options, 'width'> {
  const cellAt = (plot: uPlot, left: number, top: number): Cell =>
    within(map(), { column: (plot.posToVal(left, 'x') - map().fromMs) / map().columnMs, row: plot.posToVal(top, 'y') })
  return {
    height: 340,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    series: [{}, { paths: () => null, points: { show: false } }],
    scales: { y: { dir: -1, range: () => [0, map().regionIds.length] } },
    axes: [timeAxisOf(isDark), keyAxis(map, isDark)],
    cursor: { points: { show: false }, drag: { x: true, y: true, uni: 16, dist: 6, setScale: false } },
    hooks: {
      draw: [
        plot => {
          fillCells(plot, map(), isDark)
        },
      ],
      setCursor: [
        plot => {
          const { left = -1, top = -1 } = plot.cursor
          onPoint(left < 0 ? undefined : cellAt(plot, left, top))
        },
      ],
      setSelect: [
        plot => {
          const { left, top, width, height } = plot.select
          if (width > 0 && height > 0)
            onSelect(map(), cellAt(plot, left, top), cellAt(plot, left + width, top + height))
          plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false)
        },
      ],
    },
  }
}
