import { HeatColumn } from './heat-column.js'

/** The last minutes are kept in steps, the last hour in minutes. */
export const stepMs = 10_000
export const minuteMs = 60_000
export const stepsKeptMs = 5 * minuteMs
export const minutesKeptMs = 60 * minuteMs
/** Of one column. Up to so many regions each has counts of its own. */
export const spansMax = 12_288

/** So that a column fits into one answer. */
const columnKeyBytesMax = 2 << 20
/** A reference to its key, and four counts. */
const spanBytes = 24
/** The header of a string and its entry in `#keys`. */
const keyOverheadBytes = 128
/** With the two steps that HeatRecorder has open, that is less than 32 MiB. */
const bytesMaxDefault = 26 << 20

export const floorTo = (ms: number, unitMs: number): number => Math.floor(ms / unitMs) * unitMs

const halved = (column: HeatColumn): HeatColumn => column.coarsened(Math.min(spansMax, column.starts.length >> 1))

/**
 * The columns of the heat map, in the memory of each member of PD. Over its budget it gives up resolution of keys, the oldest of the widest
 * columns first; never time, and no count.
 */
export class HeatHistory {
  readonly #steps: HeatColumn[] = []
  readonly #minutes: HeatColumn[] = []
  /** Each heartbeat of a region brings new copies of its keys: all columns share one. */
  readonly #keys = new Map<string, { readonly text: string; uses: number }>()
  #bytes = 0
  #untilMs = 0

  constructor(readonly bytesMax = bytesMaxDefault) {}

  get bytes(): number { return this.#bytes }
  /** The end of the newest column; 0: there is none. */
  get untilMs(): number { return this.#untilMs }

  /** @returns false: it is no whole step or minute that comes after all others, and is not taken */
  add(column: HeatColumn): boolean {
    const { atMs, ms } = column.period
    if (atMs < this.#untilMs || (ms !== stepMs && ms !== minuteMs) || atMs % ms !== 0) return false
    if (floorTo(atMs, minuteMs) >= this.#untilMs) this.#closeMinute()
    this.#untilMs = atMs + ms
    const tier = ms === stepMs ? this.#steps : this.#minutes
    tier.push(this.#keep(column))
    this.#expire(this.#steps, stepsKeptMs)
    this.#expire(this.#minutes, minutesKeptMs)
    while (this.#bytes > this.bytesMax && this.#coarsenWidest());
    return true
  }

  /** What makes up the step or the minute that begins at `atMs`. None: nothing was recorded. */
  columnsOf(atMs: number, ms: number): readonly HeatColumn[] {
    const minute = ms === minuteMs ? this.#minutes.find(({ period }) => period.atMs === atMs) : undefined
    return minute === undefined ? this.#steps.filter(({ period }) => floorTo(period.atMs, ms) === atMs) : [minute]
  }

  /** For a member that has all up to `untilMs`: minutes whose steps are gone, then steps. */
  after(untilMs: number): HeatColumn | undefined {
    const isNew = ({ period }: HeatColumn): boolean => period.atMs >= untilMs
    const [minute, step] = [this.#minutes.find(isNew), this.#steps.find(isNew)]
    if (minute === undefined || step === undefined) return minute ?? step
    const { atMs, coveredMs } = minute.period
    const steps = this.#steps.filter(({ period }) => floorTo(period.atMs, minuteMs) === atMs)
    return atMs < step.period.atMs && coveredMsOf(steps) < coveredMs ? minute : step
  }

  #closeMinute(): void {
    const atMs = floorTo(this.#untilMs - 1, minuteMs)
    const steps = this.columnsOf(atMs, minuteMs)
    if (steps[0]?.period.ms !== stepMs) return
    this.#minutes.push(this.#keep(HeatColumn.of({ atMs, ms: minuteMs, coveredMs: coveredMsOf(steps) }, steps.flatMap(one => one.spans()))))
  }

  #expire(tier: HeatColumn[], keptMs: number): void {
    while (tier.length > 0 && tier[0]!.period.atMs + tier[0]!.period.ms <= this.#untilMs - keptMs) this.#release(tier.shift()!)
  }

  /** @returns false: nothing can be made smaller */
  #coarsenWidest(): boolean {
    const widest = [...this.#minutes, ...this.#steps].reduce((best, one) => one.starts.length > best.starts.length ? one : best)
    if (widest.starts.length === 1) return false
    const tier = widest.period.ms === stepMs ? this.#steps : this.#minutes
    tier[tier.indexOf(widest)] = this.#keep(halved(widest))
    this.#release(widest)
    return true
  }

  #keep(column: HeatColumn): HeatColumn {
    const { period, starts, counts } = column
    if (starts.length > spansMax || starts.reduce((sum, key) => sum + key.length, 0) > columnKeyBytesMax) return this.#keep(halved(column))
    this.#bytes += spanBytes * starts.length
    return new HeatColumn(period, starts.map(text => {
      let shared = this.#keys.get(text)
      if (shared === undefined) {
        this.#keys.set(text, shared = { text, uses: 0 })
        this.#bytes += text.length + keyOverheadBytes
      }
      shared.uses++
      return shared.text
    }), counts)
  }

  #release({ starts }: HeatColumn): void {
    this.#bytes -= spanBytes * starts.length
    for (const text of starts) {
      if (--this.#keys.get(text)!.uses > 0) continue
      this.#keys.delete(text)
      this.#bytes -= text.length + keyOverheadBytes
    }
  }
}

export const coveredMsOf = (columns: readonly HeatColumn[]): number => columns.reduce((sum, { period }) => sum + period.coveredMs, 0)
