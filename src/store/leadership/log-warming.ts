/**
 * A new leader sends lagging followers old entries, and reads those that are not in memory on its event loop while clients wait. So
 * before a planned transfer the target reads them, in slices, while the old leader still serves.
 */
import { logIndex } from '../../common/ids.js'
import type { LogIndex, RegionId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { readInSteps } from '../../raft/stepped-read.js'
import type { Entry } from '../../raft/types.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'deps' | 'env' | 'guarded' | 'later' | 'log' | 'warmedLogs'>

/** With a smaller lag no warming is needed: the entries are recent, and quick to read from the page cache. */
const lagEntriesMin = 64
/** How long a transfer waits for the warming. */
const warmMsMax = 1_000
const sliceBytes = 256 << 10
/** The limit over all regions being warmed: a quarter of the log's cache. What was read of a longer log stays in the page cache. */
const heldBytesMax = 8 << 20
/** The pause for all regions, once their reads have taken `storeLimits.logReadMsMax`. */
const pauseMs = 10
const entryOverheadBytes = 96

export class LogWarming {
  readonly #shared: Shared
  readonly #regions = new Set<RegionId>()
  #heldBytes = 0
  /** The time that reads have taken since the last pause, and the end of that pause. */
  #readMs = 0
  #pausedUntilMs = -Infinity

  constructor(shared: Shared) {
    this.#shared = shared
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /**
   * On the leader: requests the target to warm its cache. `done` also runs if that fails, because a transfer does not depend on it.
   * @param silentMsMax  followers that have sent nothing for longer are ignored
   * @returns false if no warming is needed, in which case `done` never runs
   */
  request(peer: Peer, to: PeerRef, silentMsMax: number, done: () => void): boolean {
    const { node, regionId } = peer
    const nowMs = this.#nowMs
    const needed = [...node.status().progress].filter(
      ([id, { match }]) => id !== to.peerId && match + 1 >= node.firstIndex && peer.isAlive(id, nowMs, silentMsMax),
    )
    const fromIndex = Math.min(...needed.map(([, { match }]) => match + 1))
    const channel = fromIndex + lagEntriesMin > node.committed ? undefined : this.#shared.deps.bulkChannel(to.storeId)
    channel?.send('WarmLog', { regionId, fromIndex }, { timeoutMs: warmMsMax }, () => {
      this.#shared.guarded(done)
    })
    return channel !== undefined
  }

  /** On the target: loads the entries into the cache. An unknown region or an index outside the log is harmless. */
  warm(regionId: RegionId, fromIndex: number, done: () => void): void {
    const { log, warmedLogs } = this.#shared
    if (this.#regions.has(regionId)) return done()
    this.#regions.add(regionId)
    warmedLogs.add(regionId)
    const entries: Entry[] = []
    let bytes = 0
    const step = (from: LogIndex): void => {
      if (this.#nowMs < this.#pausedUntilMs) return this.#shared.later(pauseMs, () => step(from))
      const slice = this.#slice(regionId, from)
      const weight = slice.reduce((sum, { data }) => sum + data.length + entryOverheadBytes, 0)
      for (const entry of slice) entries.push(entry)
      bytes += weight
      this.#heldBytes += weight
      if (slice.length > 0)
        return this.#shared.later(1, () => {
          step(logIndex(from + slice.length))
        })
      log.cache(regionId, entries)
      this.#heldBytes -= bytes
      this.#regions.delete(regionId)
      this.#shared.later(storeLimits.transferTimeoutMs, () => {
        if (!this.#regions.has(regionId)) warmedLogs.delete(regionId)
      })
      done()
    }
    step(logIndex(Math.max(fromIndex, (log.region(regionId)?.truncatedIndex ?? 0) + 1)))
  }

  #slice(regionId: RegionId, from: LogIndex): readonly Entry[] {
    const { log } = this.#shared
    const known = log.region(regionId)
    if (known === undefined || from <= known.truncatedIndex || this.#heldBytes >= heldBytesMax) return []
    const sinceMs = this.#nowMs - this.#readMs
    const hasTime = (): boolean => this.#nowMs - sinceMs < storeLimits.logReadMsMax
    const read = (low: number, high: number, bytesMax: number): Entry[] =>
      log.entries(regionId, logIndex(low), logIndex(high), bytesMax)
    const slice = readInSteps(read, from, log.firstCached(regionId), sliceBytes, hasTime)
    this.#readMs = this.#nowMs - sinceMs
    if (this.#readMs >= storeLimits.logReadMsMax) {
      this.#readMs = 0
      this.#pausedUntilMs = this.#nowMs + pauseMs
    }
    return slice
  }
}
