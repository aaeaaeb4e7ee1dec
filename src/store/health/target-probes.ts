import type { LogIndex, StoreId, Term } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import type { Turn } from '../loop/turn.js'
import { coalesced } from '../context/guard.js'

type Shared = Pick<StoreShared, 'env' | 'guarded' | 'later' | 'neighbours'>

const checkMs = 10
/** A result is used for this long. */
const validMs = 3_000
/** A probe without a response is given up after this long, so that the next one can try another region. */
const timeoutMs = 5_000

interface Probe {
  readonly peer: Peer
  readonly term: Term
  readonly target: PeerRef
  readonly index: LogIndex
  readonly sentAtMs: number
}

/**
 * Measures how long other stores take to sync their log now. That a store reports no slow disk proves nothing: it may have had no
 * write since all disks slowed down, and an election on slow disks costs more than a slow leader does. A leader therefore proposes
 * an empty entry, and times the follower's acknowledgement.
 */
export class TargetProbes {
  readonly #shared: Shared
  readonly #turn: Turn
  readonly #running = new Map<StoreId, Probe>()
  readonly #results = new Map<StoreId, { readonly syncMs: number; readonly atMs: number }>()
  readonly #lastPeers = new Map<StoreId, Peer>()
  readonly #onResult: () => void
  readonly #checkAfter: (delayMs: number) => void

  constructor(shared: Shared, turn: Turn, onResult: () => void) {
    this.#shared = shared
    this.#turn = turn
    this.#onResult = onResult
    this.#checkAfter = coalesced(shared, this.#check)
  }

  get #nowMs(): number {
    return this.#shared.env.clock.monotonicMs()
  }

  /** The store's sync time in its latest probe; Infinity if it has none that is recent. */
  syncMsOf(store: StoreId): number {
    const result = this.#results.get(store)
    return result === undefined || this.#nowMs - result.atMs > validMs ? Infinity : result.syncMs
  }

  /** Forgets all that was measured, so that no result is older than the next slowdown. */
  clear(): void {
    for (const map of [this.#running, this.#results, this.#lastPeers]) map.clear()
  }

  /** Probes each store that has no probe running, with one entry for all targets in a region. */
  start(leaders: readonly Peer[], targetsOf: (peer: Peer) => readonly PeerRef[]): void {
    // The regions of the last probes come last: they may have failed because that one replica lags.
    const used = new Set(this.#lastPeers.values())
    for (const peer of [...leaders.filter(one => !used.has(one)), ...leaders.filter(one => used.has(one))]) {
      const targets = targetsOf(peer).filter(({ storeId }) => !this.#running.has(storeId))
      const index = targets.length > 0 ? peer.proposeMark() : undefined
      if (index === undefined) continue
      this.#turn.markDirty(peer)
      for (const target of targets) {
        this.#running.set(target.storeId, { peer, term: peer.node.term, target, index, sentAtMs: this.#nowMs })
        this.#lastPeers.set(target.storeId, peer)
      }
    }
    if (this.#running.size > 0) this.#checkAfter(checkMs)
  }

  readonly #check = (): void => {
    const atMs = this.#nowMs
    let hasResult = false
    for (const [store, { peer, term, target, index, sentAtMs }] of this.#running) {
      const isVoid = !peer.isLiveLeader || peer.node.term !== term
      const isAcknowledged = !isVoid && peer.hasEntry(target.peerId, index)
      if (isVoid || isAcknowledged || atMs - sentAtMs >= timeoutMs) this.#running.delete(store)
      if (isAcknowledged)
        this.#results.set(store, { syncMs: atMs - sentAtMs - this.#shared.neighbours.rttMs(store), atMs })
      hasResult ||= isAcknowledged
    }
    if (hasResult) this.#onResult()
    if (this.#running.size > 0) this.#checkAfter(checkMs)
  }
}
