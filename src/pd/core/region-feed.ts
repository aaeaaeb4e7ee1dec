import { emptyBytes } from '../../common/bytes.js'
import type { RegionId } from '../../common/ids.js'
import type { SyncPosition } from '../../wire/member-messages.js'
import type { RegionBeat, Responses } from '../../wire/messages.js'
import { keyBytes } from './key-text.js'
import type { RegionRecord } from './region-record.js'
import type { RegionTree } from './region-tree.js'

export interface FeedLimits {
  /** Changes that are remembered; a follower that lacks an older one copies everything again. */
  readonly changesMax: number
  /** Of one answer. */
  readonly pageRegionsMax: number
  readonly pageKeyBytesMax: number
}
const defaultLimits: FeedLimits = { changesMax: 1 << 16, pageRegionsMax: 1_024, pageKeyBytesMax: 1 << 20 }

/**
 * The stream of regions from one leadership to following members. They pull, and keep their own position: a slow one costs the leader
 * nothing. Order and repetition do not matter, since the receiving tree takes only what is newer, and drops what that covers.
 */
export class RegionFeed {
  readonly #term: number
  readonly #limits: FeedLimits
  /** A ring: change n is at n % changesMax. */
  readonly #changed: RegionId[] = []
  #sequence = 0

  constructor(term: number, limits = defaultLimits) {
    this.#term = term
    this.#limits = limits
  }

  note(record: RegionRecord, before: RegionRecord | undefined): void {
    if (before === undefined || isNews(record, before)) this.#changed[this.#sequence++ % this.#limits.changesMax] = record.regionId
  }

  /** Changes first, then more of the copy. A position that makes no sense here begins a new copy. */
  read(tree: RegionTree, asked: SyncPosition): Responses['SyncRegions'] {
    const { changesMax, pageRegionsMax, pageKeyBytesMax } = this.#limits
    const isKnown = asked.term === this.#term && asked.sequence <= this.#sequence && this.#sequence - asked.sequence <= changesMax
    let { sequence, copyFrom } = isKnown ? asked : { sequence: this.#sequence, copyFrom: emptyBytes }
    const page: RegionRecord[] = []
    let bytes = 0
    const hasRoom = (): boolean => page.length < pageRegionsMax && bytes < pageKeyBytesMax
    const add = (record: RegionRecord | undefined): void => {
      if (record === undefined) return
      page.push(record)
      bytes += record.start.length + record.end.length
    }
    while (sequence < this.#sequence && hasRoom()) add(tree.byId(this.#changed[sequence++ % changesMax]!))
    if (copyFrom !== undefined) {
      const rest = tree.scan(copyFrom, emptyBytes, pageRegionsMax + 1)
      let at = 0
      while (at < rest.length && hasRoom()) add(rest[at++])
      copyFrom = at < rest.length ? keyBytes(rest[at]!.start) : undefined
    }
    return { term: this.#term, sequence, behind: this.#sequence - sequence, copyFrom, beats: page.flatMap(beatOf) }
  }
}

/** Sizes count in steps of about a fifth, so that most heartbeats of a busy region are no news. */
const sizeStep = ({ approximateBytes }: RegionRecord): number => Math.floor(4 * Math.log2(1 + approximateBytes))

const isNews = (now: RegionRecord, before: RegionRecord): boolean => !now.standsAs(before) || sizeStep(now) !== sizeStep(before)

/** None of a region whose leader was never known. Load is not passed on: it is old by the time that it would be used. */
function beatOf(record: RegionRecord): readonly RegionBeat[] {
  const { leader, term, approximateBytes, approximateKeys, pendingProgress, down, pending } = record
  if (leader === undefined) return []
  const region = record.region()
  const downPeers = down.flatMap(({ peerId, downSeconds }) =>
    region.peers.filter(peer => peer.peerId === peerId).map(peer => ({ peer, downSeconds })))
  return [{
    region, leader, term, approximateBytes, approximateKeys, pendingProgress, downPeers,
    pendingPeers: region.peers.filter(peer => pending.includes(peer.peerId)), unknownOperator: false, requestsPerSecond: 0,
  }]
}
