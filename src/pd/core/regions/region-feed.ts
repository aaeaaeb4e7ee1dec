import { emptyBytes } from '../../../common/encoding/bytes.js'
import type { RegionId } from '../../../common/ids.js'
import type { SyncPosition } from '../../../wire/member-messages.js'
import type { RegionBeat, Responses } from '../../../wire/messages.js'
import { keyBytes } from '../key-text.js'
import type { RegionRecord } from './region-record.js'
import type { RegionTree } from './region-tree.js'

export interface FeedLimits {
  /** The number of changes that are kept. A follower that lacks an older one copies all regions again. */
  readonly changesMax: number
  /** The limits of one response. */
  readonly pageRegionsMax: number
  readonly pageKeyBytesMax: number
}
/** A lost host changes a large share of all regions within seconds. That must fit, or followers would copy the other regions too. */
const defaultLimits: FeedLimits = { changesMax: 1 << 20, pageRegionsMax: 1_024, pageKeyBytesMax: 1 << 20 }

/**
 * Streams regions from the PD leader to its followers. They pull and keep their own position, so a slow one costs the leader nothing. Order
 * and repetition do not matter, because the receiving tree accepts only newer regions and drops those that they cover.
 */
export class RegionFeed {
  readonly #term: number
  readonly #limits: FeedLimits
  /** A ring buffer: change n is at n % changesMax. */
  readonly #changed: RegionId[] = []
  #sequence = 0

  constructor(term: number, limits = defaultLimits) {
    this.#term = term
    this.#limits = limits
  }

  note(record: RegionRecord, before: RegionRecord | undefined): void {
    if (before === undefined || hasChanged(record, before))
      this.#changed[this.#sequence++ % this.#limits.changesMax] = record.regionId
  }

  /** Returns recent changes first, then the next part of the full copy. An unknown position starts a new copy. */
  read(tree: RegionTree, requested: SyncPosition): Responses['SyncRegions'] {
    const { changesMax, pageRegionsMax, pageKeyBytesMax } = this.#limits
    const isKnown =
      requested.term === this.#term &&
      requested.sequence <= this.#sequence &&
      this.#sequence - requested.sequence <= changesMax
    let { sequence, copyFrom } = isKnown ? requested : { sequence: this.#sequence, copyFrom: emptyBytes }
    const page: RegionRecord[] = []
    let bytes = 0
    const hasCapacity = (): boolean => page.length < pageRegionsMax && bytes < pageKeyBytesMax
    const add = (record: RegionRecord | undefined): void => {
      if (record === undefined) return
      page.push(record)
      bytes += record.start.length + record.end.length
    }
    while (sequence < this.#sequence && hasCapacity()) add(tree.byId(this.#changed[sequence++ % changesMax]!))
    if (copyFrom !== undefined) {
      const rest = tree.scan(copyFrom, emptyBytes, pageRegionsMax + 1)
      let at = 0
      while (at < rest.length && hasCapacity()) add(rest[at++])
      copyFrom = at < rest.length ? keyBytes(rest[at]!.start) : undefined
    }
    return { term: this.#term, sequence, behind: this.#sequence - sequence, copyFrom, beats: page.flatMap(heartbeatOf) }
  }
}

/** Sizes are compared in steps of about a fifth, so that most heartbeats of a busy region do not count as changes. */
const sizeStep = ({ approximateBytes }: RegionRecord): number => Math.floor(4 * Math.log2(1 + approximateBytes))

const hasChanged = (now: RegionRecord, before: RegionRecord): boolean =>
  !now.standsAs(before) || now.isMeasured !== before.isMeasured || sizeStep(now) !== sizeStep(before)

/** Skips a region whose leader was never known. Load is omitted, because it would be stale by the time it was used. */
function heartbeatOf(record: RegionRecord): readonly RegionBeat[] {
  const { leader, term, approximateBytes, approximateKeys, pendingProgress, down, pending } = record
  if (leader === undefined) return []
  const region = record.region()
  const downPeers = down.flatMap(({ peerId, downSeconds }) =>
    region.peers.filter(peer => peer.peerId === peerId).map(peer => ({ peer, downSeconds })),
  )
  return [
    {
      region,
      leader,
      term,
      approximateBytes,
      approximateKeys,
      ...(record.isMeasured ? {} : { isSizeUnknown: true }),
      pendingProgress,
      downPeers,
      pendingPeers: region.peers.filter(peer => pending.includes(peer.peerId)),
      unknownOperator: false,
      requestsPerSecond: 0,
    },
  ]
}
