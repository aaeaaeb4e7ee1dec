/** The responses that depend on a query. Each throws ApiError. */
import { apiErrorOf, invalid, notFound } from '../common/http/api-error.js'
import { parameter } from '../common/http/input.js'
import { regionId, type StoreId } from '../common/ids.js'
import { measures } from '../common/cluster/traffic.js'
import { floorTo, minutesKeptMs, stepMs, stepsKeptMs } from '../pd/core/heat/heat-history.js'
import { heatMatrix } from '../pd/core/heat/heat-matrix.js'
import { afterAllKeys, keyBytes, keyText } from '../pd/core/key-text.js'
import type { Leadership } from '../pd/leadership.js'
import { explain } from '../pd/schedule-requests/schedule-views.js'
import type { Explained, HeatMap, RegionMap } from './api.js'
import { isAvailable } from './availability.js'
import { borderLabel, rangeLabel } from './key-label.js'
import { regionOf } from './region-view.js'

const heatRowsMax = 128
const tilesMax = 240

/** Reads the period from the query: `seconds` long, and ending at `until`. */
export function periodOf(query: URLSearchParams, latestMs: number): { readonly fromMs: number; readonly toMs: number } {
  const toMs = Math.min(latestMs, parameter(query, 'until').or(latestMs).integer(0))
  const seconds = parameter(query, 'seconds')
    .or(stepsKeptMs / 1_000)
    .integer(stepMs / 1_000, minutesKeptMs / 1_000)
  return { fromMs: toMs - 1_000 * seconds, toMs }
}

/** `start` and `end` are engine keys in hex. */
function keysOf(query: URLSearchParams): { readonly start: string; readonly end: string } {
  const key = (name: string): string => keyText(parameter(query, name).or('').hex())
  const start = key('start')
  const end = key('end') || afterAllKeys
  if (start >= end) throw invalid('start must be below end; an empty end means unbounded')
  return { start, end }
}

export function heatMapOf({ heat, routes: { tree } }: Leadership, query: URLSearchParams): HeatMap {
  const measure = parameter(query, 'measure').choice(measures)
  const period = periodOf(query, heat.history.untilMs || floorTo(heat.nowMs, stepMs))
  const { borders, columns, ...time } = heatMatrix(heat.history, tree, {
    measure,
    ...keysOf(query),
    ...period,
    rowsMax: heatRowsMax,
  })
  const regionIds = borders.slice(1).map((end, row) => {
    const region = tree.byKey(keyBytes(borders[row]!))
    return region !== undefined && (region.end || afterAllKeys) >= end ? region.regionId : 0
  })
  return {
    measure,
    borders: borders.map(borderLabel),
    regionIds,
    ...time,
    columns: columns.map(({ coveredMs, counts }) => ({
      coveredMs,
      counts: counts.map(count => Math.round(10 * count) / 10),
    })),
  }
}

export function regionMapOf(leadership: Leadership, silent: ReadonlySet<number>, query: URLSearchParams): RegionMap {
  const { tree, health } = leadership
  const { start, end } = keysOf(query)
  const tiles = tree.sample(start, end, tilesMax).map(({ first, count }) => ({
    regionId: first.regionId,
    count,
    start: borderLabel(first.start),
    leader: health.leaderOf(first)?.storeId ?? 0,
    stores: first.peers().map(peer => peer.storeId),
    isAvailable: isAvailable(leadership, first, silent),
  }))
  return { tiles, end: borderLabel(end) }
}

export function explanationOf(
  leadership: Leadership,
  silent: ReadonlySet<StoreId>,
  query: URLSearchParams,
): Promise<Explained> {
  const subject = parameter(query, 'subject').choice(['region', 'store', 'scheduler'])
  const name = query.get('name') ?? ''
  return new Promise((resolve, reject) => {
    leadership.inSlices(explain(leadership, subject, name, undefined, silent), found => {
      if (!found.ok)
        return reject(
          found.error.kind === 'RegionNotFound' ? notFound(`PD knows no ${subject} ${name}`) : apiErrorOf(found.error),
        )
      const range = subject === 'region' && {
        range: rangeLabel(regionOf(leadership, tree => tree.byId(regionId(Number(name))))!),
      }
      resolve({ ...found.value, ...range })
    })
  })
}
