import { HeatColumn } from './heat-column.js'

/** The last five minutes are kept in 10-second steps, and the last hour in minutes. */
export const stepMs = 10_000
export const minuteMs = 60_000
export const stepsKeptMs = 5 * minuteMs
export const minutesKeptMs = 60 * minuteMs
/** The most spans in one column. Up to this many regions, each has its own counts. */
export const spansMax = 12_288

/** The limit on a column's key bytes, so that it fits into one response. */
const columnKeyBytesMax = 2 << 20
/** The memory of a span: a reference to its key, and four counts. */
const spanBytes = 24
/** The memory of a key apart from its text: the string header and its entry in `#keys`. */
const keyOverheadBytes = 128
/** The default memory limit. With the two steps that HeatRecorder has open, the total is less than 32 MiB. */
const bytesMaxDefault = 26 << 20

export const floorTo = (ms: number, unitMs: number): number => Math.floor(ms / unitMs) * unitMs

const halved = (column: HeatColumn): HeatColumn => column.coarsened(Math.min(spansMax, column.starts.length >> 1))

/**
 * The columns of the heat map, in the memory of each PD member. Above its budget it reduces the key resolution of the widest
 * columns, oldest first. It never drops a period or a count.
 */
export class HeatHistory {
  readonly #steps: HeatColumn[] = []
  readonly #minutes: HeatColumn[] = []
  /** Interned keys, shared by all columns, because each region heartbeat brings new copies. */
  readonly #keys = new Map<string, { readonly text: string; uses: number }>()
  #bytes = 0
  #untilMs = 0

  constructor(readonly bytesMax = bytesMaxDefault) {}

  get bytes(): number {
    return this.#bytes
  }
  /** The end of the newest column, or 0. */
  get untilMs(): number {
    return this.#untilMs
  }

  /** @returns false, without adding it, unless the column is a whole step or minute after all others */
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

  /** The columns that make up the step or minute starting at `atMs`; none if nothing was recorded. */
  columnsOf(atMs: number, ms: number): readonly HeatColumn[] {
    const minute = ms === minuteMs ? this.#minutes.find(({ period }) => period.atMs === atMs) : undefined
    return minute === undefined ? this.#steps.filter(({ period }) => floorTo(period.atMs, ms) === atMs) : [minute]
  }

  /** The next column for a member that has everything up to `untilMs`: first the minutes whose steps have expired, then steps. */
  after(untilMs: number): HeatColumn | undefined {
    const isNew = ({ period }: HeatColumn): boolean => period.atMs >= untilMs
    const minute = this.#minutes.find(isNew)
    const step = this.#steps.find(isNew)
    if (minute === undefined || step === undefined) return minute ?? step
    const { atMs, coveredMs } = minute.period
    const steps = this.#steps.filter(({ period }) => floorTo(period.atMs, minuteMs) === atMs)
    return atMs < step.period.atMs && coveredMsOf(steps) < coveredMs ? minute : step
  }

  /** Sums the newest minute if its last step has come. Otherwise `add` does that with the next column, and takes twice as long. */
  closeFullMinute(): void {
    if (this.#untilMs % minuteMs !== 0) return
    this.#closeMinute()
    while (this.#bytes > this.bytesMax && this.#coarsenWidest());
  }

  #closeMinute(): void {
    const atMs = floorTo(this.#untilMs - 1, minuteMs)
    const steps = this.columnsOf(atMs, minuteMs)
    if (steps[0]?.period.ms !== stepMs) return
    this.#minutes.push(this.#keep(HeatColumn.sum({ atMs, ms: minuteMs, coveredMs: coveredMsOf(steps) }, steps)))
  }

  #expire(tier: HeatColumn[], keptMs: number): void {
    while (tier.length > 0 && tier[0]!.period.atMs + tier[0]!.period.ms <= this.#untilMs - keptMs)
      this.#release(tier.shift()!)
  }

  /** @returns false if no column can be made smaller */
  #coarsenWidest(): boolean {
    const widest = [...this.#minutes, ...this.#steps].reduce((best, one) =>
      one.starts.length > best.starts.length ? one : best,
    )
    if (widest.starts.length === 1) return false
    const tier = widest.period.ms === stepMs ? this.#steps : this.#minutes
    tier[tier.indexOf(widest)] = this.#keep(halved(widest))
    this.#release(widest)
    return true
  }

  #keep(column: HeatColumn): HeatColumn {
    const { period, starts, counts } = column
    if (starts.length > spansMax || starts.reduce((sum, key) => sum + key.length, 0) > columnKeyBytesMax)
      return this.#keep(halved(column))
    this.#bytes += spanBytes * starts.length
    return new HeatColumn(
      period,
      starts.map(text => {
        let shared = this.#keys.get(text)
        if (shared === undefined) {
          this.#keys.set(text, (shared = { text, uses: 0 }))
          this.#bytes += text.length + keyOverheadBytes
        }
        shared.uses++
        return shared.text
      }),
      counts,
    )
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

export const coveredMsOf = (columns: readonly HeatColumn[]): number =>
  columns.reduce((sum, { period }) => sum + period.coveredMs, 0)
