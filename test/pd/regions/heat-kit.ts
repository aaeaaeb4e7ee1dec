import type { Measure } from '../../../src/common/cluster/traffic.js'
import { heatMatrix, type HeatMatrix, type HeatWindow } from '../../../src/pd/core/heat/heat-matrix.js'
import { afterAllKeys } from '../../../src/pd/core/key-text.js'
import type { Leadership } from '../../../src/pd/leadership.js'

/** Of the last `ms` that are recorded. */
export const heatOf = (
  { heat: { history }, routes }: Leadership,
  measure: Measure,
  ms: number,
  more: Partial<HeatWindow> = {},
): HeatMatrix =>
  heatMatrix(history, routes.tree, {
    measure,
    start: '',
    end: afterAllKeys,
    fromMs: history.untilMs - ms,
    toMs: history.untilMs,
    rowsMax: 128,
    ...more,
  })

export const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0)
export const totalOf = ({ columns }: HeatMatrix): number => Math.round(sum(columns.flatMap(({ counts }) => counts)))
