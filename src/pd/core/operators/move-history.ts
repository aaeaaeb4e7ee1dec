import type { StoreId } from '../../../common/ids.js'
import type { RegionRecord } from '../regions/region-record.js'

const movesMax = 4_096

interface Move {
  readonly kind: 'leader' | 'region'
  readonly from: StoreId
  readonly to: StoreId
}

/** The recent moves of leaders and replicas between stores, as this PD leader saw them in heartbeats. */
export class MoveHistory {
  readonly #ring: { readonly move: Move; readonly atMs: number }[] = []
  #count = 0

  observe(before: RegionRecord, after: RegionRecord, atMs: number): void {
    const note = (kind: Move['kind'], from: StoreId | undefined, to: StoreId | undefined): void => {
      if (from !== undefined && to !== undefined && from !== to)
        this.#ring[this.#count++ % movesMax] = { move: { kind, from, to }, atMs }
    }
    // With term 0 the previous leader was only a guess.
    if (before.term > 0) note('leader', before.leaderStore, after.leaderStore)
    if (before.confVer === after.confVer) return
    // A replica is removed after its replacement was added, and ids only grow, so the newest peers are the replacements.
    const newest = after.peers().sort((left, right) => right.peerId - left.peerId)
    const gone = before.peers().filter(peer => after.peerOn(peer.storeId) === undefined)
    for (const [at, peer] of gone.entries())
      if ((newest[at]?.peerId ?? 0) > peer.peerId) note('region', peer.storeId, newest[at]?.storeId)
  }

  since(fromMs: number): readonly (Move & { readonly count: number })[] {
    const counted = new Map<string, Move & { readonly count: number }>()
    for (const { move, atMs } of this.#ring) {
      const name = `${move.kind} ${move.from} ${move.to}`
      if (atMs >= fromMs) counted.set(name, { ...move, count: (counted.get(name)?.count ?? 0) + 1 })
    }
    return [...counted.values()]
  }
}
