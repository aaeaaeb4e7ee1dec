import { Backoffs } from '../../common/flow/backoffs.js'
import type { Region } from '../../common/cluster/region.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { LeaderSizes } from './leader-sizes.js'
import { findBorders, type RegionSize } from '../context/region-size.js'
import type { StoreShared } from '../context/shared.js'
import { noIds, type Splits } from './splits.js'

const knobs = {
  /** The regions that one run measures. */
  checksPerRun: knob('store.split.checks', { usual: 32, least: 1 }),
  /** The most parts of one split. */
  partsMax: knob('store.split.parts', { usual: 4, least: 2 }),
}

type Shared = Pick<StoreShared, 'config' | 'deps' | 'engine' | 'env' | 'guarded' | 'onReadFailed'>

/**
 * Splits regions that have grown too large (TiKV: coprocessor.region-max-size, region-max-keys). The parts are equal, so that
 * no small remainder gets merged again. A leader checks its region when it is elected, and whenever a share of the split size
 * has been written to it.
 */
export class SplitChecker {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #splits: Splits
  readonly #sizes: LeaderSizes
  readonly #due = new Set<Peer>()
  /** The regions that are being measured or split. */
  readonly #busy = new Set<Peer>()
  /** Failed splits back off, because each attempt consumes ids. */
  readonly #backoffs = new Backoffs<Peer>(...storeLimits.splitBackoffMs)
  /** After an upgrade, all regions may be too large only by their uncompressed size. One of those is split per run. */
  #maySplitCompressed = true

  constructor(shared: Shared, splits: Splits, sizes: LeaderSizes) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#splits = splits
    this.#sizes = sizes
  }

  /** Queues a size check for a region that has grown or whose size is unknown. */
  note(peer: Peer): void {
    this.#due.add(peer)
  }

  get queued(): number {
    return this.#due.size
  }

  /** Starts the checks of a limited number of regions. */
  run(): void {
    let checks = 0
    this.#maySplitCompressed = true
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#backoffs.expire(nowMs)
    for (const peer of this.#due) {
      if (this.#busy.has(peer) || this.#backoffs.isPaused(peer, nowMs)) continue
      if (checks++ === this.#limits.checksPerRun) return
      this.#due.delete(peer)
      this.#busy.add(peer)
      this.#sizes.measure(peer, this.#check)
    }
  }

  readonly #check = (peer: Peer, size: RegionSize | undefined): void => {
    const { config, env } = this.#shared
    if (size === undefined || (size.countedBytes <= config.regionMaxBytes && size.keys <= config.regionMaxKeys))
      return void this.#busy.delete(peer)
    if (size.bytes <= config.regionMaxBytes && size.keys <= config.regionMaxKeys) {
      if (!this.#maySplitCompressed) {
        this.#busy.delete(peer)
        return this.note(peer)
      }
      this.#maySplitCompressed = false
    }
    const region = peer.region!
    const parts = Math.ceil(Math.max(size.countedBytes / config.regionSplitBytes, size.keys / config.regionSplitKeys))
    findBorders(this.#shared, region, Math.min(parts, this.#limits.partsMax), keys => {
      if (!keys.ok) this.#shared.onReadFailed(peer.regionId, keys.error)
      // Without a split key it is probably one key with very many versions. The region is checked again when it has grown.
      if (!keys.ok || keys.value.length === 0) return void this.#busy.delete(peer)
      env.log('info', 'region.too-large', { region: region.regionId, ...size, parts: keys.value.length + 1 })
      this.#split(peer, region, keys.value)
    })
  }

  #split(peer: Peer, region: Region, keys: readonly Uint8Array[]): void {
    this.#splits.splitSeen(peer, region, keys, result => {
      this.#busy.delete(peer)
      if (result.ok) this.#backoffs.succeeded(peer)
      else if (result.error !== noIds)
        this.#backoffs.failed(peer, result.error.kind, this.#shared.env.clock.monotonicMs())
      // The new regions' leaders check their own sizes, but this one may still be too large.
      this.note(peer)
    })
  }
}
