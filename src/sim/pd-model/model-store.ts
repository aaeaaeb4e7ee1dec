import type { StoreId } from '../../common/ids.js'
import type { Traffic } from '../../common/cluster/traffic.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { LedRegions, StoreStats } from '../../wire/messages.js'
import { busiestMax, type RegionFlow } from '../../wire/schedule-messages.js'
import { bytesPerWrite, type ModelRegion } from './model-region.js'

export const reportMs = 10_000
export const regionBytes = 96 << 20

/** A modelled store: what it holds, and what it reports to PD. */
export class ModelStore {
  readonly led = new Set<ModelRegion>()
  /** Regions with changes that have not been reported to PD. */
  readonly changed = new Set<ModelRegion>()
  regions = 0
  bytes = 0
  syncMs = 1
  isStopping = false
  /** How busy the store is, as ModelLoad computes it. */
  busyPercent: number | undefined
  queueMs: number | undefined
  /** The store runs, but its messages do not reach PD. */
  isMute = false
  diedAtMs: number | undefined
  /** When the next heartbeat, region report and poll are due. */
  heartbeatAtMs = 0
  reportAtMs = 0
  pollAtMs = Infinity
  #reported = { sequence: 0, atMs: 0 }

  constructor(
    readonly storeId: StoreId,
    readonly labels: Readonly<Record<string, string>>,
    readonly capacityBytes: number,
  ) {}

  get isAlive(): boolean {
    return this.diedAtMs === undefined
  }
  get requests(): number {
    return [...this.led].reduce((sum, region) => sum + region.reads + region.writes, 0)
  }

  /** Like that of a real store, it covers each region as it was last reported in the current term. */
  digest(): LedRegions {
    let count = 0
    let digest = 0
    for (const { reported, term } of this.led) {
      if (reported.term !== term) continue
      count++
      digest ^= reported.mark
    }
    return { storeId: this.storeId, count, digest: digest >>> 0 }
  }

  /** The most recently reported come first. */
  leadersByRecency(): ModelRegion[] {
    return [...this.led].sort((left, right) => right.reported.atMs - left.reported.atMs)
  }

  /** Assumes that the store has led the same regions at the same rates since its last report. */
  takeTraffic(nowMs: number): Traffic | undefined {
    const sequence = this.#reported.sequence + 1
    const ms = nowMs - this.#reported.atMs
    this.#reported = { sequence, atMs: nowMs }
    const rows: number[] = []
    for (const region of this.led) {
      const reads = (region.reads * ms) / 1_000
      const writes = (region.writes * ms) / 1_000
      if (reads + writes > 0) rows.push(region.regionId, reads, reads * bytesPerWrite, writes, writes * bytesPerWrite)
    }
    return rows.length === 0 ? undefined : { sequence, ms, rows }
  }

  /** @param noise  returns a random factor for each load figure */
  stats(noise: () => number): StoreStats {
    const { storeId, capacityBytes, bytes, syncMs, isStopping, busyPercent, queueMs } = this
    const flows: RegionFlow[] = []
    for (const region of this.led) {
      if (region.reads + region.writes === 0) continue
      const reads = Math.round(region.reads * noise())
      const writes = Math.round(region.writes * noise())
      flows.push({ regionId: region.regionId, reads, writes, writtenBytes: writes * bytesPerWrite })
    }
    const sum = (of: keyof RegionFlow): number => flows.reduce((total, flow) => total + flow[of], 0)
    const busiest = flows
      .sort((left, right) => right.reads + right.writes - left.reads - left.writes)
      .slice(0, busiestMax)
    return {
      storeId,
      capacityBytes,
      availableBytes: Math.max(0, capacityBytes - bytes),
      usedBytes: bytes,
      regionCount: this.regions,
      leaderCount: this.led.size,
      isBusy: false,
      snapshotsReceiving: 0,
      snapshotsSending: 0,
      isDiskFull: bytes >= capacityBytes,
      reserveBytes: 0,
      wallMs: 0,
      regionHeartbeatMs: reportMs,
      regionSplitBytes: regionBytes,
      regionSplitKeys: 0,
      resolvedTs: tsZero,
      heldBy: undefined,
      load: {
        reads: sum('reads'),
        writes: sum('writes'),
        writtenBytes: sum('writtenBytes'),
        busiest,
        syncMs,
        applyMs: 0,
        isStopping,
        busyPercent,
        queueMs,
      },
    }
  }
}
