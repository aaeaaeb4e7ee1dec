import { regionContains } from '../common/region.js'
import type { Peer } from './peer.js'
import { RegionLoad } from './region-load.js'
import type { StoreShared } from './shared.js'
import type { Splits } from './splits.js'

/** Cuts regions that are asked too much, so that others can lead a part of them. */
export class LoadSplits {
  readonly #shared: StoreShared
  readonly #splits: Splits

  constructor(shared: StoreShared, splits: Splits) {
    this.#shared = shared
    this.#splits = splits
  }

  // hot path: bench get, bench put
  /** @param key  of a request that this leader serves; borrowed. `writtenBytes` 0: a read */
  count(peer: Peer, key: Uint8Array, writtenBytes = 0): void {
    let { load } = peer
    if (load === undefined) {
      peer.load = load = new RegionLoad()
      this.#shared.asked.add(peer)
    }
    const wasStreaming = load.isStreaming
    load.count(key, this.#shared.env.random, writtenBytes)
    // Reads are metered where their bytes are known (RegionView.countRead).
    if (writtenBytes === 0) return
    this.#shared.traffic.write(peer.regionId, writtenBytes)
    if (load.isStreaming && !wasStreaming) paceCommits(peer)
  }

  /** Once a second. */
  run(): void {
    const { splitRequestsMin, splitDetectSeconds } = this.#shared.config
    const nowMs = this.#shared.env.clock.monotonicMs()
    for (const peer of this.#shared.asked) {
      peer.load?.average(nowMs, peer.region?.epoch.version ?? 0)
      const key = peer.load?.endSecond(splitRequestsMin, splitDetectSeconds)
      paceCommits(peer)
      if (key !== undefined) this.#cut(peer, key)
      if (peer.load?.isIdle !== false || !peer.isLeader || peer.isRemoved) {
        peer.load = undefined
        this.#shared.asked.delete(peer)
      }
    }
  }

  #cut(peer: Peer, sampled: Uint8Array): void {
    const { region } = peer
    // What is asked for need not be a key: a range may begin anywhere.
    const { boundaryOf = asked => asked } = this.#shared.deps
    const key = boundaryOf(sampled)
    if (key === undefined || region === undefined || !peer.isLeader || !regionContains(region, key)) return
    this.#shared.env.log('info', 'region.too-busy', { region: region.regionId, perSecond: peer.load?.perSecond })
    this.#splits.splitSeen(peer, region, [key], () => {})
  }
}

/** In a stream the next append tells of a commit, which halves the messages of an entry. */
function paceCommits(peer: Peer): void { peer.node.deferCommits(peer.isLeader && !peer.isChanging && peer.load?.isStreaming === true) }
