import { minutesKeptMs } from '../pd/core/heat/heat-history.js'
import { seriesNames, type Reading, type Series, type SeriesName } from './api.js'

/** One hour of readings at the refresh rate of an open page. They take less than 1 MiB. */
const readingsMax = 2_400
const pointsMax = 240
/** Readings further apart than this are shown with a gap between them. */
const apartMsMax = 40_000

const byName = <T>(of: (name: SeriesName) => T): Record<SeriesName, T> =>
  Object.fromEntries(seriesNames.map(name => [name, of(name)])) as Record<SeriesName, T>
const nothing: Reading = byName(() => null)

interface Point {
  readonly atMs: number
  readonly reading: Reading
}

/** Rates and latencies of the last hour, for the periods in which this member led PD. */
export class Readings {
  readonly #points: Point[] = []

  get latest(): Reading {
    return this.#points.at(-1)?.reading ?? nothing
  }

  add(atMs: number, reading: Reading): void {
    const points = this.#points
    const lastMs = points.at(-1)?.atMs ?? atMs
    if (atMs - lastMs > apartMsMax) points.push({ atMs: Math.round((lastMs + atMs) / 2), reading: nothing })
    points.push({ atMs, reading })
    while (points.length > readingsMax || points[0]!.atMs < atMs - minutesKeptMs) points.shift()
  }

  /** A point that covers several readings takes their maximum, so that no peak is lost. */
  series(fromMs: number, toMs: number): Series {
    const slots = new Map<number, Point[]>()
    for (const point of this.#points) {
      if (point.atMs < fromMs || point.atMs > toMs) continue
      const slot = Math.floor((point.atMs * pointsMax) / (toMs - fromMs))
      if (slots.get(slot)?.push(point) === undefined) slots.set(slot, [point])
    }
    const groups = [...slots.values()]
    return { atMs: groups.map(group => group[0]!.atMs), ...byName(name => groups.map(group => highest(group, name))) }
  }
}

function highest(points: readonly Point[], name: SeriesName): number | null {
  let most: number | null = null
  for (const {
    reading: { [name]: value },
  } of points)
    if (value !== null && (most === null || value > most)) most = value
  return most
}
