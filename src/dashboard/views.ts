/** The answers that depend on a query. Each throws QueryError. */
import { regionId } from '../common/ids.js'
import { measures } from '../common/traffic.js'
import { floorTo, stepMs } from '../pd/core/heat/heat-history.js'
import { heatMatrix } from '../pd/core/heat/heat-matrix.js'
import { afterAllKeys, keyBytes } from '../pd/core/key-text.js'
import type { Leadership } from '../pd/leadership.js'
import { explain } from '../pd/schedule-views.js'
import type { Explained, HeatMap, RegionMap } from './api.js'
import { borderLabel, rangeLabel } from './key-label.js'
import { QueryError } from './query.js'
import type { Query } from './query.js'

const heatRowsMax = 128
const tilesMax = 240

export function heatMapOf({ heat, routes: { tree } }: Leadership, query: Query): HeatMap {
  const measure = query.choice('measure', measures)
  const period = query.period(heat.history.untilMs || floorTo(heat.nowMs, stepMs))
  const { borders, columns, ...time } = heatMatrix(heat.history, tree, { measure, ...query.keys(), ...period, rowsMax: heatRowsMax })
  const regionIds = borders.slice(1).map((end, row) => {
    const region = tree.byKey(keyBytes(borders[row]!))
    return region !== undefined && (region.end || afterAllKeys) >= end ? region.regionId : 0
  })
  return {
    measure, borders: borders.map(borderLabel), regionIds, ...time,
    columns: columns.map(({ coveredMs, counts }) => ({ coveredMs, counts: counts.map(count => Math.round(10 * count) / 10) })),
  }
}

export function regionMapOf({ tree, health }: Leadership, query: Query): RegionMap {
  const { start, end } = query.keys()
  const tiles = tree.sample(start, end, tilesMax).map(({ first, count }) => ({
    regionId: first.regionId, count, start: borderLabel(first.start), leader: health.leaderOf(first)?.storeId ?? 0,
    stores: first.peers().map(peer => peer.storeId),
  }))
  return { tiles, end: borderLabel(end) }
}

export function explanationOf(leadership: Leadership, query: Query): Explained {
  const [subject, name] = [query.choice('subject', ['region', 'store', 'scheduler']), query.given.get('name') ?? '']
  const found = explain(leadership, subject, name)
  if (!found.ok) throw 'reason' in found.error ? new QueryError(found.error.reason) : new QueryError(`PD knows no ${subject} ${name}`, 404)
  return subject === 'region' ? { ...found.value, range: rangeLabel(leadership.tree.byId(regionId(Number(name)))!) } : found.value
}
