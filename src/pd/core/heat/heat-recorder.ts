import type { RegionId, StoreId } from '../../../common/ids.js'
import { rowLength, sampledRowsMin, sampleRows, type Counts, type Traffic } from '../../../common/cluster/traffic.js'
import { afterAllKeys } from '../key-text.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { RegionTree } from '../regions/region-tree.js'
import { HeatColumn, type HeatSpan } from './heat-column.js'
import { floorTo, spansMax, stepMs, type HeatHistory } from './heat-history.js'

/** A step stays open this long for the heartbeats that cover its end, which come every 5 s. Later traffic is added to the next step. */
const graceMs = 6_000
/** With more regions than `spansMax`, one round of heartbeats is sampled down to this many rows. */
const roundRowsMax = 8_192

interface OpenSpan extends HeatSpan {
  readonly version: number
  readonly counts: Counts
}

/** A step that still accepts reports. */
class OpenStep {
  readonly #latest = new Map<RegionId, OpenSpan>()
  spans: HeatSpan[] = []

  countsOf({ regionId, version, start, end }: RegionRecord): Counts {
    let span = this.#latest.get(regionId)
    if (span?.version === version) return span.counts
    if (this.spans.length >= 2 * spansMax) {
      this.spans = HeatColumn.of({ atMs: 0, ms: 0, coveredMs: 0 }, this.spans)
        .coarsened(spansMax / 2)
        .spans()
      this.#latest.clear()
    }
    this.#latest.set(regionId, (span = { start, end: end || afterAllKeys, version, counts: [0, 0, 0, 0] }))
    this.spans.push(span)
    return span.counts
  }
}

export interface HeatSource {
  readonly tree: () => RegionTree
  readonly storeCount: () => number
  /** Reads the TSO clock. */
  readonly nowMs: () => number
}

/**
 * Builds heat map columns from the stores' traffic reports, during one PD leadership. Each request is counted by the store that
 * served it and attributed to keys, so a leader change or a split neither loses nor doubles it. Idle regions cost nothing.
 */
export class HeatRecorder {
  readonly #source: HeatSource
  readonly #sinceMs: number
  /** The time steps that still accept reports, by start time. */
  readonly #open = new Map<number, OpenStep>()
  #openFromMs: number
  readonly #lastReports = new Map<StoreId, { readonly id: string; readonly atMs: number }>()

  constructor(
    readonly history: HeatHistory,
    source: HeatSource,
  ) {
    this.#source = source
    this.#sinceMs = Math.max(source.nowMs(), history.untilMs)
    this.#openFromMs = floorTo(this.#sinceMs, stepMs)
  }

  get nowMs(): number {
    return this.#source.nowMs()
  }

  /** The rows that it takes from each report; undefined while it counts every region. */
  get sampledRowsMax(): number | undefined {
    const { tree, storeCount } = this.#source
    return tree().size <= spansMax ? undefined : Math.max(sampledRowsMin, Math.floor(roundRowsMax / storeCount()))
  }

  /** When the store last reported any traffic. */
  busyAtMs(store: StoreId): number {
    return this.#lastReports.get(store)?.atMs ?? -Infinity
  }

  /** Records a report, spread evenly over its period. The part before this leadership is dropped. */
  onHeartbeat(store: StoreId, incarnation: number, traffic: Traffic): void {
    const id = `${incarnation}/${traffic.sequence}`
    if (this.#lastReports.get(store)?.id === id) return
    const { nowMs } = this
    this.#lastReports.set(store, { id, atMs: nowMs })
    this.#seal(nowMs)
    const tree = this.#source.tree()
    const rows = sampleRows(traffic, this.sampledRowsMax ?? spansMax)
    const ms = Math.max(1, traffic.ms)
    for (let fromMs = Math.max(nowMs - ms, this.#sinceMs); fromMs < nowMs;) {
      const atMs = Math.max(this.#openFromMs, floorTo(fromMs, stepMs))
      const toMs = Math.min(nowMs, atMs + stepMs)
      this.#book(atMs, tree, rows, (toMs - fromMs) / ms)
      fromMs = toMs
    }
  }

  #book(atMs: number, tree: RegionTree, rows: readonly number[], share: number): void {
    const step = this.#open.get(atMs) ?? new OpenStep()
    this.#open.set(atMs, step)
    for (let at = 0; at + rowLength <= rows.length; at += rowLength) {
      const region = tree.byId(rows[at] as RegionId)
      if (region === undefined) continue
      const counts = step.countsOf(region)
      for (let field = 1; field < rowLength; field++) counts[field - 1]! += share * rows[at + field]!
    }
  }

  onTick(): void {
    this.history.closeFullMinute()
    this.#seal(this.nowMs)
  }

  #seal(nowMs: number): void {
    while (this.#openFromMs + stepMs + graceMs <= nowMs) {
      const atMs = this.#openFromMs
      const coveredMs = Math.min(stepMs, atMs + stepMs - this.#sinceMs)
      this.history.add(HeatColumn.of({ atMs, ms: stepMs, coveredMs }, this.#open.get(atMs)?.spans ?? []))
      this.#open.delete(atMs)
      // Time during which the process was suspended becomes a gap.
      this.#openFromMs = Math.min(...this.#open.keys(), floorTo(nowMs - graceMs, stepMs))
    }
  }

  forget(store: StoreId): void {
    this.#lastReports.delete(store)
  }
}
