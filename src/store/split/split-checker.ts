import { Backoffs } from '../../common/backoffs.js'
import type { Region } from '../../common/region.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../peer/peer.js'
import { bordersOf, sizeOf } from './region-size.js'
import { readOf } from '../shared.js'
import type { StoreShared } from '../shared.js'
import { noIds } from './splits.js'
import type { Splits } from './splits.js'

/**
 * Cuts regions that have grown too large, into equal parts, so that none is a small rest that would be merged again (TiKV:
 * coprocessor.region-max-size, region-max-keys). Who leads a region looks at it when a share of a region's size was written to it since
 * the last look, and once when it begins to lead.
 */
export class SplitChecker {
  readonly #shared: StoreShared
  readonly #splits: Splits
  readonly #due = new Set<Peer>()
  readonly #splitting = new Set<Peer>()
  /** Each attempt uses up ids. */
  readonly #backoffs = new Backoffs<Peer>(...storeLimits.splitBackoffMs)

  constructor(shared: StoreShared, splits: Splits) {
    this.#shared = shared
    this.#splits = splits
  }

  /** It has grown, or nobody here knows how large it is. */
  note(peer: Peer): void { this.#due.add(peer) }

  /** Some at a time: each asks the engine, and others have work, too. */
  run(): void {
    let looks = 0
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#backoffs.expire(nowMs)
    for (const peer of this.#due) {
      if (this.#splitting.has(peer) || this.#backoffs.isPaused(peer, nowMs)) continue
      if (looks++ === storeLimits.splitLooksPerRun) return
      this.#due.delete(peer)
      const { region } = peer
      if (peer.isLeader && !peer.isRemoved && region !== undefined) readOf(this.#shared, peer.regionId, () => { this.#look(peer, region) })
    }
  }

  #look(peer: Peer, region: Region): void {
    const { config, engine, env, deps } = this.#shared
    const size = sizeOf(engine, region)
    if (size.bytes <= config.regionMaxBytes && size.keys <= config.regionMaxKeys) return
    const parts = Math.ceil(Math.max(size.bytes / config.regionSplitBytes, size.keys / config.regionSplitKeys))
    const keys = bordersOf(deps, region, Math.min(parts, storeLimits.splitPartsMax))
    // One key with very many versions: it is looked at again when it has grown.
    if (keys.length === 0) return
    env.log('info', 'region.too-large', { region: region.regionId, ...size, parts: keys.length + 1 })
    this.#splitting.add(peer)
    this.#splits.splitSeen(peer, region, keys, result => {
      this.#splitting.delete(peer)
      if (result.ok) this.#backoffs.succeeded(peer)
      else if (result.error !== noIds) this.#backoffs.failed(peer, result.error.kind, env.clock.monotonicMs())
      // Who leads the new ones looks at them by itself; this one may still be too large.
      this.note(peer)
    })
  }
}
