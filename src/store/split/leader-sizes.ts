import type { Region } from '../../common/cluster/region.js'
import type { Env } from '../../common/env.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import type { Peer } from '../replica/peer.js'
import { dataRangesOf, estimateSizes, type RegionSize, type SizePorts } from '../context/region-size.js'

const knobs = {
  /** The regions in one request to the engine. */
  batch: knob('store.sizes.batch', { usual: 32, least: 1 }),
}

interface Shared extends SizePorts {
  readonly env: Env
}

/** The state of a region when its estimate was requested. */
interface Basis {
  readonly term: number
  readonly version: number
  readonly visibleIndex: number | undefined
  readonly fileStamp: number
}

/** @param size  undefined if the peer no longer leads */
type SizeDone = (peer: Peer, size: RegionSize | undefined) => void

/**
 * Remembers the sizes of the regions that this store leads, for heartbeats and split checks. A size holds only for the term and the key
 * range in which it was estimated. The engine is asked again only after the region's rows or files have changed.
 */
export class LeaderSizes {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #known = new WeakMap<Peer, { readonly basis: Basis; readonly size: RegionSize }>()
  readonly #waiting = new Map<Peer, Set<SizeDone>>()
  #isBusy = false

  constructor(shared: Shared) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
  }

  /** The last estimate; undefined if there is none for the present term and key range. */
  of(peer: Peer): RegionSize | undefined {
    const known = this.#known.get(peer)
    const isValid = known?.basis.term === peer.node.term && known.basis.version === peer.region?.epoch.version
    return isValid ? known.size : undefined
  }

  /** Whether the size is unknown, or the region has applied entries since its estimate. */
  isWritten(peer: Peer): boolean {
    return this.of(peer) === undefined || this.#known.get(peer)!.basis.visibleIndex !== peer.state?.visibleIndex
  }

  /** Whether a new estimate could differ. It takes a call to the engine, but no disk. */
  isOutdated(peer: Peer): boolean {
    return this.isWritten(peer) || this.#known.get(peer)!.basis.fileStamp !== this.#stampOf(peer.region!)
  }

  /** Calls `done` later, with a size that is no older than this call. A function that already waits for the peer is not added again. */
  measure(peer: Peer, done: SizeDone): void {
    this.#waiting.set(peer, (this.#waiting.get(peer) ?? new Set<SizeDone>()).add(done))
    this.#schedule()
  }

  #stampOf(region: Region): number {
    return dataRangesOf(region).reduce((stamp, range) => 3 * stamp + this.#shared.engine.fileStamp(range), 0)
  }

  #schedule(): void {
    if (this.#isBusy || this.#waiting.size === 0) return
    this.#isBusy = true
    this.#shared.env.defer(() => {
      this.#shared.guarded(() => {
        this.#runBatch()
      })
    })
  }

  #runBatch(): void {
    const taken: [Peer, Set<SizeDone>][] = []
    for (const entry of this.#waiting) if (taken.push(entry) === this.#limits.batch) break
    for (const [peer] of taken) this.#waiting.delete(peer)
    const finish = (): void => {
      this.#isBusy = false
      for (const [peer, callbacks] of taken) for (const done of callbacks) this.#respond(peer, done)
      this.#schedule()
    }
    const peers = taken.map(([peer]) => peer).filter(peer => leads(peer) && this.isOutdated(peer))
    if (peers.length === 0) return finish()
    const bases = peers.map(({ node, region, state }) => ({
      term: node.term,
      version: region!.epoch.version,
      visibleIndex: state?.visibleIndex,
      fileStamp: this.#stampOf(region!),
    }))
    const regions = peers.map(peer => peer.region!)
    estimateSizes(this.#shared, regions, result => {
      // Only a closed engine fails.
      if (!result.ok) return
      for (const [at, peer] of peers.entries()) this.#known.set(peer, { basis: bases[at]!, size: result.value[at]! })
      finish()
    })
  }

  /** A region whose term or key range has changed during its estimate needs another one. */
  #respond(peer: Peer, done: SizeDone): void {
    const size = leads(peer) ? this.of(peer) : undefined
    if (size === undefined && leads(peer)) this.measure(peer, done)
    else done(peer, size)
  }
}

const leads = (peer: Peer): boolean => peer.isLiveLeader && peer.region !== undefined
