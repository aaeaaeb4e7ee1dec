/**
 * A new leader has to send lagging followers old entries, and writes may wait for that. So before a planned transfer the target loads
 * those entries into its cache, while the old leader still serves.
 */
import { logIndex, type LogIndex, type RegionId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { Entry } from '../../raft/types.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'

type Shared = Pick<StoreShared, 'deps' | 'env' | 'guarded' | 'later' | 'log' | 'warmedLogs'>

/** With a smaller lag no warming is needed: the entries are recent, and quick to read from the page cache. */
const lagEntriesMin = 64
/** How long a transfer waits for the warming. */
const warmMsMax = 1_000
const readBytesMax = 256 << 10
/**
 * The limit over all regions being warmed: a quarter of the log's cache. What was read of a longer log stays in the page cache. A read
 * in progress counts in full, because the reads of catch-up queue behind it.
 */
const heldBytesMax = 8 << 20
const entryOverheadBytes = 96

export class LogWarming {
  readonly #shared: Shared
  readonly #regions = new Set<RegionId>()
  #heldBytes = 0

  constructor(shared: Shared) {
    this.#shared = shared
  }

  /**
   * On the leader: requests the target to warm its cache. `done` also runs if that fails, because a transfer does not depend on it.
   * @param silentMsMax  followers that have sent nothing for longer are ignored
   * @returns false if no warming is needed, in which case `done` never runs
   */
  request(peer: Peer, to: PeerRef, silentMsMax: number, done: () => void): boolean {
    const { node, regionId } = peer
    const nowMs = this.#shared.env.clock.monotonicMs()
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
    const end = (): void => {
      log.cache(regionId, entries)
      this.#heldBytes -= bytes
      this.#regions.delete(regionId)
      this.#shared.later(storeLimits.transferTimeoutMs, () => {
        if (!this.#regions.has(regionId)) warmedLogs.delete(regionId)
      })
      done()
    }
    const read = (from: LogIndex): void => {
      const isInLog = from > (log.region(regionId)?.truncatedIndex ?? Infinity)
      if (!isInLog || from >= log.firstCached(regionId) || this.#heldBytes >= heldBytesMax) return end()
      this.#heldBytes += readBytesMax
      log.entriesLater(regionId, from, log.firstCached(regionId), readBytesMax, result => {
        this.#heldBytes -= readBytesMax
        this.#shared.guarded(() => {
          if (!result.ok) return end()
          const weight = result.value.reduce((sum, { data }) => sum + data.length + entryOverheadBytes, 0)
          for (const entry of result.value) entries.push(entry)
          bytes += weight
          this.#heldBytes += weight
          read(logIndex(from + result.value.length))
        })
      })
    }
    read(logIndex(Math.max(fromIndex, (log.region(regionId)?.truncatedIndex ?? 0) + 1)))
  }
}
