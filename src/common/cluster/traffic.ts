import { goldenRatio } from '../golden-ratio.js'
import type { RegionId } from '../ids.js'

export { goldenRatio }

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
