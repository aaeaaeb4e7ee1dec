import type { KeyRange } from '../../common/key-range.js'
import { regionContains } from '../../common/region.js'
import type { Peer } from '../peer/peer.js'
import { RegionLoad } from './region-load.js'
import { dataFamilies } from './region-size.js'
import type { StoreShared } from '../shared.js'
import type { Splits } from './splits.js'

/** The writes per second that count as a stream: to one region, or to all regions of a store. */
const streamWritesMin = { region: 20, store: 200 }

/** Tracks the load of leaders and splits hot regions, so that other stores can lead a part of them. */
export class LoadSplits {
  readonly #shared: StoreShared
  readonly #splits: Splits
  /** Writes to the store in the current second. */
  #writes = 0
  #regionWritesMin = streamWritesMin.region

  constructor(shared: StoreShared, splits: Splits) {
    this.#shared = shared
    this.#splits = splits
  }

  // hot path: bench get, bench put
  /** Counts a request that this leader serves. @param key  borrowed @param writtenBytes  0 for a read */
  count(peer: Peer, key: Uint8Array, writtenBytes = 0): void {
    let { load } = peer
    if (load === undefined) {
      peer.load = load = new RegionLoad()
      this.#shared.asked.add(peer)
    }
    const wasStreaming = load.isStreaming(this.#regionWritesMin)
    load.count(key, this.#shared.env.random, writtenBytes)
    // Reads are metered where their bytes are known (RegionView.countRead).
    if (writtenBytes === 0) return
    this.#shared.traffic.write(peer.regionId, writtenBytes)
    if (++this.#writes === streamWritesMin.store && this.#regionWritesMin > 1) {
      this.#regionWritesMin = 1
      for (const one of this.#shared.asked) this.#paceCommits(one)
    } else if (!wasStreaming && load.isStreaming(this.#regionWritesMin)) this.#paceCommits(peer)
  }

  /** A read of a whole region is the store's own work, or a follower's request for a read index: the follower counts those reads. */
  countRead(peer: Peer, range: KeyRange): void { if (range.isWhole !== true) this.count(peer, range.start) }

  /** Updates the load statistics and splits hot regions. Call it once a second. */
  run(): void {
    const { splitRequestsMin, splitDetectSeconds } = this.#shared.config
    const nowMs = this.#shared.env.clock.monotonicMs()
    this.#regionWritesMin = this.#writes >= streamWritesMin.store ? 1 : streamWritesMin.region
    this.#writes = 0
    for (const peer of this.#shared.asked) {
      peer.load?.average(nowMs, peer.region?.epoch.version ?? 0)
      const key = peer.load?.endSecond(splitRequestsMin, splitDetectSeconds)
      this.#paceCommits(peer)
      if (key !== undefined) this.#cut(peer, key)
      if (peer.load?.isIdle !== false || !peer.isLeader || peer.isRemoved) {
        peer.load = undefined
        this.#shared.asked.delete(peer)
      }
    }
  }

  /** In a stream the next append carries the commit index, which halves the messages of an entry. */
  #paceCommits(peer: Peer): void {
    peer.node.deferCommits(peer.isLeader && !peer.isChanging && peer.load?.isStreaming(this.#regionWritesMin) === true)
  }

  #cut(peer: Peer, sampled: Uint8Array): void {
    const { region } = peer
    // A sampled key may not be a valid boundary, because a scan can start anywhere.
    const { boundaryOf = asked => asked } = this.#shared.deps
    const key = boundaryOf(sampled)
    if (key === undefined || region === undefined || !peer.isLeader || !regionContains(region, key)) return
    const perSecond = peer.load?.perSecond
    // Reads of absent keys would otherwise create empty regions without end.
    this.#ifAnyRow(region.startKey, key, () => {
      this.#ifAnyRow(key, region.endKey, () => {
        if (peer.isRemoved || !peer.isLeader || peer.region !== region) return
        this.#shared.env.log('info', 'region.too-busy', { region: region.regionId, perSecond })
        this.#splits.splitSeen(peer, region, [key], () => {})
      })
    })
  }

  /** A read that fails or finds the read pool full counts as no row: the split is considered again if the load lasts. */
  #ifAnyRow(start: Uint8Array, end: Uint8Array, then: () => void, family = 0, from = start): void {
    const cf = dataFamilies[family]
    if (cf === undefined) return
    this.#shared.engine.scanLater({ cf, start: from, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0, isOnce: true }, page => {
      this.#shared.guarded(() => {
        if (page.ok && page.value.rows.length > 0) then()
        else if (page.ok && page.value.resume !== undefined) this.#ifAnyRow(start, end, then, family, page.value.resume)
        else this.#ifAnyRow(start, end, then, family + 1)
      })
    })
  }
}
