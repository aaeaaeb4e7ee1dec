import { regionContains, type Region } from '../../common/cluster/region.js'
import type { RequestRange } from '../../common/keys/request-range.js'
import { busyPercentMin } from '../../wire/schedule-messages.js'
import type { Peer } from '../replica/peer.js'
import { LoadDivider } from './load-divider.js'
import { RegionLoad } from '../replica/region-load.js'
import { dataFamilies } from '../context/region-size.js'
import type { StoreShared } from '../context/shared.js'
import type { Splits } from './splits.js'

type Shared = Pick<StoreShared, 'activeLeaders' | 'busy' | 'config' | 'deps' | 'engine' | 'env' | 'guarded' | 'traffic'>

/** The writes per second that count as a stream: to one region, or to all regions of a store. */
const streamWritesMin = { region: 20, store: 200 }
/** The largest `split.qps-threshold`. It turns all splitting by load off. */
const neverRequests = 100_000_000
/** A busy store waits this many times as long before it halves a region, because that would void the split that PD is planning. */
const busyPatience = 3
/** The most regions that are sampled for PD at a time. */
const dividersMax = 64

/** Tracks the load of leaders and splits hot regions, so that other stores can lead a part of them. */
export class LoadSplits {
  readonly #shared: Shared
  readonly #splits: Splits
  readonly #dividers = new Map<Peer, { readonly region: Region; readonly divider: LoadDivider }>()
  /** Writes to the store in the current second. */
  #writes = 0
  #ranAtMs: number | undefined
  #regionWritesMin = streamWritesMin.region

  constructor(shared: Shared, splits: Splits) {
    this.#shared = shared
    this.#splits = splits
  }

  // Hot path: measure changes with bench get, bench put.
  /** Counts a request that this leader serves. @param range  borrowed @param writtenBytes  0 for a read */
  count(peer: Peer, range: RequestRange, writtenBytes = 0): void {
    let { load } = peer
    if (load === undefined) {
      load = new RegionLoad(this.#shared.config.splitRequestsMin)
      peer.load = load
      this.#shared.activeLeaders.add(peer)
    }
    const wasStreaming = load.isStreaming(this.#regionWritesMin)
    const isFirstWrite = writtenBytes > 0 && peer.promises !== undefined && !load.isStreaming(1)
    load.count(range.start, this.#shared.env.random, writtenBytes)
    if (this.#dividers.size > 0) this.#dividers.get(peer)?.divider.count(range)
    // Reads are metered where their bytes are known (RegionView.countRead).
    if (writtenBytes === 0) return
    this.#shared.traffic.write(peer.regionId, writtenBytes)
    if (++this.#writes === streamWritesMin.store && this.#regionWritesMin > 1) {
      this.#regionWritesMin = 1
      for (const one of this.#shared.activeLeaders) this.#paceCommits(one)
    } else if (isFirstWrite || (!wasStreaming && load.isStreaming(this.#regionWritesMin))) this.#paceCommits(peer)
  }

  /**
   * Counts a read towards the region's load. Whole-region reads are skipped: they are internal, or read index requests from a follower,
   * which counts those reads itself.
   */
  countRead(peer: Peer, range: RequestRange): void {
    if (range.isWhole !== true) this.count(peer, range)
  }

  /** Starts to sample the region's requests, and then splits it in these proportions if its load allows that. */
  divide(peer: Peer, region: Region, shares: readonly number[]): void {
    const { config, env } = this.#shared
    if (config.splitRequestsMin >= neverRequests || this.#dividers.has(peer) || this.#dividers.size >= dividersMax)
      return
    const boundaryOf = (sampled: Uint8Array): Uint8Array | undefined => this.#boundaryIn(region, sampled)
    this.#dividers.set(peer, { region, divider: new LoadDivider(shares, env.random, boundaryOf) })
  }

  /** Updates the load statistics and splits hot regions. Call it once a second. */
  run(): void {
    const { splitRequestsMin, splitDetectSeconds } = this.#shared.config
    const nowMs = this.#shared.env.clock.monotonicMs()
    // Round down to tenths, so that the usual delay of a timer changes no rate.
    const seconds = Math.max(1, Math.floor((nowMs - (this.#ranAtMs ?? nowMs)) / 100) / 10)
    this.#ranAtMs = nowMs
    this.#regionWritesMin = this.#writes >= streamWritesMin.store ? 1 : streamWritesMin.region
    this.#writes = 0
    this.#runDividers()
    const detectSeconds = splitDetectSeconds * ((this.#shared.busy.percent ?? 0) >= busyPercentMin ? busyPatience : 1)
    for (const peer of this.#shared.activeLeaders) {
      peer.load?.average(nowMs, peer.region?.epoch.version ?? 0)
      const wasWritten = peer.load?.isWritten === true
      const key = peer.load?.endSecond(splitRequestsMin, detectSeconds, seconds)
      if (wasWritten) this.#paceCommits(peer)
      if (key !== undefined && !this.#dividers.has(peer)) this.#cut(peer, key)
      if (peer.load?.isIdle !== false || !peer.isLiveLeader) {
        peer.load = undefined
        this.#shared.activeLeaders.delete(peer)
      }
    }
  }

  #runDividers(): void {
    for (const [peer, { region, divider }] of this.#dividers) {
      const isCurrent = peer.isLiveLeader && peer.region === region
      const keys = isCurrent ? divider.endSecond() : []
      if (keys === undefined) continue
      this.#dividers.delete(peer)
      if (isCurrent)
        this.#shared.env.log('info', 'region.load-sampled', { region: region.regionId, parts: keys.length + 1 })
      // PD places these parts itself, so the split is not reported as automatic.
      const context = { regionId: region.regionId, epoch: region.epoch, peerId: peer.peerId, timeoutMs: 0 }
      if (keys.length > 0) this.#splits.split(context, keys, () => {})
    }
  }

  /** A sampled key may not be a valid boundary, because a scan can start anywhere. */
  #boundaryIn(region: Region, sampled: Uint8Array): Uint8Array | undefined {
    const { boundaryOf = row => row } = this.#shared.deps
    const key = boundaryOf(sampled)
    return key !== undefined && regionContains(region, key) ? key : undefined
  }

  /**
   * Under a stream of writes, followers learn the commit index from the next append, which halves the messages per entry.
   * With leases between stores a single write is enough, because a notice carries the last commit index.
   */
  #paceCommits(peer: Peer): void {
    const { load, promises } = peer
    if (load !== undefined) load.hasLoneWrites = !load.isStreaming(this.#regionWritesMin)
    const writesMin = promises === undefined ? this.#regionWritesMin : 1
    peer.node.deferCommits(peer.isLeader && !peer.isChanging && load?.isStreaming(writesMin) === true)
  }

  #cut(peer: Peer, sampled: Uint8Array): void {
    const { region } = peer
    const key = region && this.#boundaryIn(region, sampled)
    if (key === undefined || region === undefined || !peer.isLeader) return
    const perSecond = peer.load?.perSecond
    // Split only if both sides have rows. Reads of absent keys would otherwise create an unlimited number of empty regions.
    this.#ifAnyRow(region.startKey, key, () => {
      this.#ifAnyRow(key, region.endKey, () => {
        if (!peer.isLiveLeader || peer.region !== region) return
        this.#shared.env.log('info', 'region.too-busy', { region: region.regionId, perSecond })
        this.#splits.splitSeen(peer, region, [key], () => {})
      })
    })
  }

  /** Calls `then` if the range has a row. A failed read or a full read pool counts as none: the split is retried if the load lasts. */
  #ifAnyRow(start: Uint8Array, end: Uint8Array, then: () => void, family = 0, from = start): void {
    const cf = dataFamilies[family]
    if (cf === undefined) return
    this.#shared.engine.scanLater(
      { cf, start: from, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0, isOnce: true },
      page => {
        this.#shared.guarded(() => {
          if (page.ok && page.value.rows.length > 0) then()
          else if (page.ok && page.value.resume !== undefined)
            this.#ifAnyRow(start, end, then, family, page.value.resume)
          else this.#ifAnyRow(start, end, then, family + 1)
        })
      },
    )
  }
}
