import type { StoreId } from '../../common/ids.js'
import { labelOf } from '../../meta/labels.js'
import type { PeerLink, StoreMeta } from '../../wire/messages.js'
import { Counters } from '../counters.js'
import { PeerPath } from './peer-path.js'

/** A store heartbeat describes the paths to at most this many stores. */
export const reportedMax = 256
/** Stores without a zone label are assumed to be spread evenly over this many sites. */
const assumedSites = 3

interface Known {
  readonly path: PeerPath
  /** The other node's zone; '' if it has none. */
  zone: string
  /** The path's bytes that are already counted by zone. */
  sentBytes: number
  receivedBytes: number
}

const quoted = (zone: string): string => `"${zone.replace(/["\\\n]/g, '_')}"`
const zoneBytes = (from: string, to: string): string =>
  `transport_zone_bytes_total{from=${quoted(from)},to=${quoted(to)}}`

/** The paths from this node to the other nodes of its role, and the zones that they lead to. */
export class PeerPaths {
  readonly #known = new Map<StoreId, Known>()
  readonly #zoneBytes = new Counters()
  #zones = new Map<StoreId, string>()
  /** The number of stores in each zone. */
  #zoneSizes = new Map<string, number>()
  #ownZone = ''

  to(id: StoreId): PeerPath {
    let known = this.#known.get(id)
    if (known !== undefined) return known.path
    this.#known.set(
      id,
      (known = { path: new PeerPath(() => this.#siblingsOf(id)), zone: '', sentBytes: 0, receivedBytes: 0 }),
    )
    this.#place(id, known)
    return known.path
  }

  /** Takes the zones from PD's list of all stores. Labels may change while a connection is open. */
  learn(ownId: StoreId, stores: readonly StoreMeta[]): void {
    this.#countByZone()
    this.#zones = new Map(stores.map(({ storeId, labels }) => [storeId, labelOf(labels, 'zone')]))
    this.#zoneSizes = new Map()
    for (const { storeId, state } of stores) {
      const zone = this.#zones.get(storeId)!
      if (state !== 'tombstone') this.#zoneSizes.set(zone, (this.#zoneSizes.get(zone) ?? 0) + 1)
    }
    this.#ownZone = this.#zones.get(ownId) ?? ''
    for (const [id, known] of this.#known) this.#place(id, known)
  }

  /** For a store heartbeat: the paths that carried the most bytes. */
  report(): PeerLink[] {
    return Array.from(
      this.#known,
      ([
        storeId,
        {
          path: { rttMs, sentBytes, receivedBytes, savedBytes, connections },
        },
      ]) => ({ storeId, rttMs, sentBytes, receivedBytes, savedBytes, isConnected: connections > 0 }),
    )
      .sort((left, right) => right.sentBytes - left.sentBytes)
      .slice(0, reportedMax)
  }

  metrics(): Record<string, number> {
    this.#countByZone()
    const paths = Array.from(this.#known.values(), ({ path }) => path)
    const sum = (of: (path: PeerPath) => number): number => paths.reduce((total, path) => total + of(path), 0)
    const metrics: Record<string, number> = {
      ...this.#zoneBytes.read(),
      transport_segments_sent_total: sum(path => path.segments),
      transport_compression_saved_bytes_total: sum(path => path.savedBytes),
      transport_compression_skipped_bytes_total: sum(path => path.incompressibleBytes),
      transport_extended_attempts_total: sum(path => path.extensions),
    }
    for (const [id, { path }] of this.#known) {
      if (path.connections === 0) continue
      metrics[`transport_peer_rtt_seconds{peer="${id}"}`] = path.rttMs / 1_000
      metrics[`transport_peer_window_bytes{peer="${id}"}`] = path.windowBytes
    }
    return metrics
  }

  #place(id: StoreId, known: Known): void {
    known.zone = this.#zones.get(id) ?? ''
    known.path.isInOtherZone = known.zone !== '' && this.#ownZone !== '' && known.zone !== this.#ownZone
    known.path.shareAmong(this.#siteSize(this.#ownZone, known) * this.#siteSize(known.zone, known))
  }

  /** The paths to the other stores in the zone of a store. */
  #siblingsOf(id: StoreId): PeerPath[] {
    const own = this.#known.get(id)!
    return [...this.#known.values()].filter(known => known !== own && known.zone === own.zone).map(({ path }) => path)
  }

  /** The number of stores at one end of a path. Labels do not show where a slow link is unless they differ. */
  #siteSize(zone: string, { path }: Known): number {
    const stores = this.#zoneSizes.get(zone) ?? 1
    return path.isInOtherZone ? stores : Math.ceil(stores / assumedSites)
  }

  #countByZone(): void {
    for (const known of this.#known.values()) {
      const {
        zone,
        path: { sentBytes, receivedBytes },
      } = known
      if (zone === '' || this.#ownZone === '') continue
      this.#zoneBytes.add(zoneBytes(this.#ownZone, zone), sentBytes - known.sentBytes)
      this.#zoneBytes.add(zoneBytes(zone, this.#ownZone), receivedBytes - known.receivedBytes)
      Object.assign(known, { sentBytes, receivedBytes })
    }
  }
}
