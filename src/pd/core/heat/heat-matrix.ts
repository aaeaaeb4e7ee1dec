import { measures, type Measure } from '../../../common/cluster/traffic.js'
import type { RegionTree } from '../regions/region-tree.js'
import type { HeatColumn } from './heat-column.js'
import { coveredMsOf, floorTo, minuteMs, stepMs, stepsKeptMs, type HeatHistory } from './heat-history.js'

export interface HeatWindow {
  readonly measure: Measure
  /** The key range, as text (key-text.ts), with start < end. */
  readonly start: string
  readonly end: string
  /** The start of the time range, at most an hour before its end. */
  readonly fromMs: number
  readonly toMs: number
  readonly rowsMax: number
}

export interface HeatMatrix {
  /** The row boundaries, one more than there are rows. */
  readonly borders: readonly string[]
  readonly fromMs: number
  readonly columnMs: number
  /** A `coveredMs` of 0 marks a gap in the recording. */
  readonly columns: readonly { readonly coveredMs: number; readonly counts: readonly number[] }[]
}

/** Builds the keys-by-time matrix, in steps for a recent window and otherwise in minutes. Its cost is independent of the region count. */
export function heatMatrix(history: HeatHistory, tree: RegionTree, window: HeatWindow): HeatMatrix {
  const columnMs = window.fromMs >= history.untilMs - stepsKeptMs ? stepMs : minuteMs
  const fromMs = floorTo(window.fromMs, columnMs)
  const length = Math.ceil((window.toMs - fromMs) / columnMs)
  const periods = Array.from({ length }, (_, at) => history.columnsOf(fromMs + at * columnMs, columnMs))
  const borders = bordersOf(tree, periods.flat(), window)
  const columns = periods.map(parts => {
    const counts = new Array<number>(borders.length - 1).fill(0)
    for (const part of parts)
      part.project(borders, measures.indexOf(window.measure)).forEach((count, row) => {
        counts[row]! += count
      })
    return { coveredMs: coveredMsOf(parts), counts }
  })
  return { borders, fromMs, columnMs, columns }
}

/** Each row has the same number of current regions. Any spare rows show borders that merges have removed. */
function bordersOf(
  tree: RegionTree,
  columns: readonly HeatColumn[],
  { start, end, rowsMax }: HeatWindow,
): readonly string[] {
  const present = new Set([
    start,
    ...tree
      .sample(start, end, rowsMax)
      .slice(1)
      .map(({ first }) => first.start),
  ])
  const rowsLeft = rowsMax - present.size
  const past = new Set<string>()
  for (const column of rowsLeft > 0 ? columns : []) {
    const inside = column.starts.slice(column.spanAt(start) + 1, column.spanAt(end) + 1)
    for (const key of thinned(inside, rowsMax)) if (key !== end && !present.has(key)) past.add(key)
  }
  return [...present, ...thinned([...past].sort(), rowsLeft), end].sort()
}

const thinned = (keys: readonly string[], length: number): readonly string[] =>
  keys.length <= length ? keys : Array.from({ length }, (_, at) => keys[Math.floor((at * keys.length) / length)]!)
