import { goldenRatio } from '../golden-ratio.js'
import type { RegionId } from '../ids.js'

/** The traffic counters of a region, in the order that all packed forms use. */
export const measures = ['reads', 'readBytes', 'writes', 'writtenBytes'] as const
export type Measure = (typeof measures)[number]
export type Counts = [reads: number, readBytes: number, writes: number, writtenBytes: number]

/** What a store has served since its last report. */
export interface Traffic {
  /** The number of the report within one process. A resent report keeps its number. */
  readonly sequence: number
  /** The length of the period that the report covers, ending now. */
  readonly ms: number
  /** One row per region: its id, then its Counts. */
  readonly rows: readonly number[]
  /** Only so many rows, the first, are those of single regions. The others are a sample of the rest. Absent: all are. */
  readonly exactRows?: number | undefined
}

export const rowLength = 1 + measures.length
/** The most regions in one traffic report. A store with more active regions reports a sample. */
export const trafficRowsMax = 16_384

/** Counts requests by region, between two heartbeats of a store. */
export class TrafficMeter {
  readonly #counts = new Map<RegionId, Counts>()
  #sequence = 0
  #sinceMs: number
  /** The totals of all reports so far. */
  readonly totals = { readBytes: 0, writtenBytes: 0 }

  constructor(nowMs: number) {
    this.#sinceMs = nowMs
  }

  // Hot path: measure changes with bench get.
  read(region: RegionId, bytes: number): void {
    const counts = this.#of(region)
    counts[0]++
    counts[1] += bytes
  }

  // Hot path: measure changes with bench put.
  write(region: RegionId, bytes: number): void {
    const counts = this.#of(region)
    counts[2]++
    counts[3] += bytes
  }

  #of(region: RegionId): Counts {
    let counts = this.#counts.get(region)
    if (counts === undefined) this.#counts.set(region, (counts = [0, 0, 0, 0]))
    return counts
  }

  /** Returns the report and starts a new period. @returns undefined if no request was served */
  take(nowMs: number): Traffic | undefined {
    const ms = Math.round(nowMs - this.#sinceMs)
    this.#sinceMs = nowMs
    if (this.#counts.size === 0) return undefined
    const rows: number[] = []
    for (const [region, counts] of this.#counts) {
      rows.push(region, ...counts)
      this.totals.readBytes += counts[1]
      this.totals.writtenBytes += counts[3]
    }
    this.#counts.clear()
    const traffic = { sequence: ++this.#sequence, ms, rows }
    return { ...traffic, rows: sampleRows(traffic, trafficRowsMax) }
  }
}

export const sampledRowsMin = 8

/** The sum of each measure. */
export function totalsOf({ rows }: Traffic): number[] {
  return measures.map((_measure, at) => {
    let total = 0
    for (let row = 0; row + rowLength <= rows.length; row += rowLength) total += rows[row + 1 + at]!
    return total
  })
}

/** The indexes of the busiest exact rows, the busiest first. A row ranks by the measure in which it has the largest share. */
export function busiestRows(traffic: Traffic, rowsMax: number): number[] {
  const { rows, exactRows = trafficRowsMax } = traffic
  const shares = new Float64Array(Math.min(exactRows, trafficRowsMax, Math.floor(rows.length / rowLength)))
  for (const [at, total] of totalsOf(traffic).entries())
    for (let row = 0; row < shares.length; row++)
      shares[row] = Math.max(shares[row]!, rows[row * rowLength + 1 + at]! / (total || 1))
  const bar = shares.slice().sort().at(-rowsMax) ?? 0
  const chosen: number[] = []
  for (let row = 0; row < shares.length; row++)
    if (shares[row]! > bar || (shares[row] === bar && chosen.length < rowsMax)) chosen.push(row)
  return chosen.sort((left, right) => shares[right]! - shares[left]!).slice(0, rowsMax)
}

/** Reduces a report to its busiest rows and a sample of the others. It keeps its totals. */
export function summarized(
  traffic: Traffic,
  limits: { readonly exactMax: number; readonly sampledMax: number },
): Traffic {
  const sampledMax = Math.max(sampledRowsMin, limits.sampledMax)
  if (traffic.rows.length <= (limits.exactMax + sampledMax) * rowLength) return traffic
  const busiest = busiestRows(traffic, limits.exactMax)
  const rest = [...traffic.rows]
  const exact = busiest.flatMap(row => rest.slice(row * rowLength, (row + 1) * rowLength))
  for (const row of busiest) rest.fill(0, row * rowLength + 1, (row + 1) * rowLength)
  // PD samples the summary again, by `sequence`. With the same offsets in both samples, it would never pick some regions.
  const sample = sampleRows({ ...traffic, sequence: traffic.sequence * Math.SQRT2, rows: rest }, sampledMax)
  return { ...traffic, rows: [...exact, ...sample], exactRows: busiest.length }
}

/**
 * Reduces a report to at most `rowsMax` rows (8 or more) with the same totals, by systematic sampling proportional to size, for each
 * measure separately. Large counts are kept. Small ones are summed and attributed to one of their regions, a different one in each report.
 */
export function sampleRows({ rows, sequence }: Traffic, rowsMax: number): readonly number[] {
  const length = rows.length - (rows.length % rowLength)
  if (length <= rowsMax * rowLength) return rows
  const sample: number[] = []
  for (let field = 1; field < rowLength; field++) {
    const book = (at: number, count: number): void => {
      sample[sample.push(rows[at]!, 0, 0, 0, 0) - rowLength + field] = count
    }
    let total = 0
    for (let at = 0; at < length; at += rowLength) total += rows[at + field]!
    const step = total / (Math.floor(rowsMax / measures.length) - 1)
    let due = step * (1 - ((sequence * goldenRatio) % 1))
    let gathered = 0
    let last = 0
    for (let at = 0; at < length; at += rowLength) {
      const count = rows[at + field]!
      if (count === 0) continue
      if (count >= step) {
        book(at, count)
        continue
      }
      gathered += count
      last = at
      if (gathered < due) continue
      book(at, gathered)
      due += step - gathered
      gathered = 0
    }
    if (gathered > 0) book(last, gathered)
  }
  return sample
}
