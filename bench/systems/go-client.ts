import { BenchError, type LoadFigures } from '../harness/figures.js'
import type { Cell, Driver, RunSettings } from '../harness/subject.js'
import { isTxn, keyDigits } from '../workloads/workloads.js'
import { drawOperations, runGo, startGo, type GoPlan } from './go-load.js'

type Mode = 'raw' | 'txn'

const batchKeys = 100
const loadLanes = 8
/** One run of the loader gets the keys of this many records. */
const loadRecordsMax = 500_000
const loadSecondsMax = 3_600
/** The region's number takes two base-36 digits of a key, or three if there are more regions than this. */
export const fewRegionsMax = 36 ** 2
const regionsMax = 36 ** 3
/** The loader splits off 128 regions with each request, so each request then divides one block. */
const blockRegions = 129
const leadInSeconds = 1
/** As in the transactional workloads on the benchmark's own cluster. */
const txnRegionsMin = 3

const modeOf = ({ work }: Cell): Mode => (isTxn(work) ? 'txn' : 'raw')

/** Eight bytes, which is one group of the key encoding: an encoded boundary then also separates API V1's raw keys. */
export function prefixOf(mode: Mode, region: number, regions: number): string {
  const start = `${regions > fewRegionsMax ? 'bnch' : 'bench'}${mode.charAt(0)}`
  return start + region.toString(36).padStart(8 - start.length, '0')
}

/** The prefix, and the record's number. */
export const keyBytes = 20

/** Loads and measures a cluster through client-go alone, with API V1, so it may be TiKV. */
export class GoClient implements Driver {
  readonly client = 'client-go'
  /** The client that waits for the next run. */
  #started: (() => Promise<LoadFigures>) | undefined

  constructor(
    readonly target: Pick<GoPlan, 'address' | 'tls'>,
    readonly regions: number,
  ) {
    if (regions > regionsMax)
      throw new BenchError(`client-go supports at most ${regionsMax} regions, not ${regions}; lower --regions`)
  }

  async prepare(cell: Cell, settings: RunSettings): Promise<void> {
    if (this.regions > fewRegionsMax) this.#started = await this.#startWithRoutes(cell, settings)
  }

  run(cell: Cell, settings: RunSettings): Promise<LoadFigures> {
    const started = this.#started
    this.#started = undefined
    return started?.() ?? runGo(this.#loadPlan(cell, settings), settings.signal)
  }

  /**
   * Splits the regions, and writes the cell's kind of records: raw or transactional.
   * @param placeBlocks  places the leaders when many regions are split only into blocks. Their regions inherit them, which saves thousands
   *   of transfers.
   */
  async load(cell: Cell, settings: RunSettings, placeBlocks: () => Promise<void>): Promise<void> {
    const mode = modeOf(cell)
    const starts = Array.from({ length: this.#regionsOf(mode) }, (_, region) => this.#prefix(mode, region))
    const hasBlocks = this.regions > fewRegionsMax
    const isBlockStart = (region: number): boolean => hasBlocks && region % blockRegions === 0
    if (hasBlocks) {
      const blockStarts = starts.filter((_, region) => isBlockStart(region))
      await this.#writeRecords(mode, { ...settings, records: 1 }, blockStarts)
      await placeBlocks()
    }
    const otherStarts = starts.filter((_, region) => !isBlockStart(region))
    await this.#writeRecords(mode, settings, otherStarts)
  }

  #regionsOf(mode: Mode): number {
    return mode === 'txn' ? Math.max(txnRegionsMin, this.regions) : this.regions
  }

  #prefix(mode: Mode, region: number): string {
    return prefixOf(mode, region, this.regions)
  }

  #loadPlan(cell: Cell, settings: RunSettings): GoPlan {
    const mode = modeOf(cell)
    const operations = drawOperations(cell, settings).map(one => ({
      ...one,
      keys: one.keys.map(key => this.#key(mode, Number(key.slice(-keyDigits)), settings.records)),
    }))
    return { ...this.#plan(mode, settings), inFlight: cell.inFlight, operations }
  }

  /** Each run has a new client. With many regions, it would spend the run on looking them up in PD, so it first reads a key of each. */
  #startWithRoutes(cell: Cell, settings: RunSettings): Promise<() => Promise<LoadFigures>> {
    const { records, signal } = settings
    const count = Math.min(records, this.regions)
    const operations = Array.from({ length: count }, (_, at) => ({
      does: 'read',
      keys: [this.#key(modeOf(cell), Math.ceil((at * records) / count), records)],
    }))
    return startGo(this.#loadPlan(cell, settings), { operations, seconds: leadInSeconds }, signal)
  }

  #key(mode: Mode, number: number, records: number): string {
    return `${this.#prefix(mode, Math.floor((number * this.#regionsOf(mode)) / records))}${String(number).padStart(12, '0')}`
  }

  #plan(mode: Mode, { seconds, valueBytes }: RunSettings): Omit<GoPlan, 'inFlight' | 'operations'> {
    return { ...this.target, isRaw: mode === 'raw', seconds, valueBytes }
  }

  async #writeRecords(mode: Mode, settings: RunSettings, splitKeys: readonly string[]): Promise<void> {
    const { records, signal } = settings
    for (let start = 0; start < records; start += loadRecordsMax) {
      const end = Math.min(start + loadRecordsMax, records)
      const operations = Array.from({ length: Math.ceil((end - start) / batchKeys) }, (_, batch) => {
        const first = start + batch * batchKeys
        return {
          does: 'write',
          keys: Array.from({ length: Math.min(batchKeys, end - first) }, (_, at) =>
            this.#key(mode, first + at, records),
          ),
        }
      })
      const plan = {
        ...this.#plan(mode, settings),
        seconds: loadSecondsMax,
        isOnce: true,
        inFlight: loadLanes,
        operations,
        splitKeys: start === 0 ? splitKeys : [],
      }
      const { failed, firstError } = await runGo(plan, signal)
      if (failed > 0)
        throw new BenchError(`cannot write the records at ${this.target.address}: ${firstError ?? 'no reason given'}`)
    }
  }
}
