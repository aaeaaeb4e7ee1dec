/** Round-trip times and traffic between zones, from what the stores report about each other in their heartbeats. */
import type { StoreId } from '../common/ids.js'
import type { PeerLink } from '../wire/messages.js'
import type { ZoneLinkRow } from './api.js'
import { rounded } from './format.js'

/** A store with a zone label. */
export interface ZonedStore {
  readonly storeId: StoreId
  readonly zone: string
  /** The store's links, from its last heartbeat. Undefined if the store is silent, or reports none. */
  readonly links: readonly PeerLink[] | undefined
  readonly reportedAtMs: number
}

/** Bytes per second on the connections that a store dialled into one zone. */
interface Rates {
  sent: number
  received: number
  saved: number
}

interface Report {
  readonly links: readonly PeerLink[]
  readonly atMs: number
  /** The rates by the other zone. Undefined until the store has reported twice. */
  readonly rates: ReadonlyMap<string, Rates> | undefined
  /** For each other zone that the store is connected to: the lowest round-trip time, or Infinity if none is measured yet. */
  readonly rttsMs: ReadonlyMap<string, number>
}

/** The link limit is enough for all pairs of eight zones. Beyond that the busiest are kept. */
export const zoneLinksMax = 56

const compare = (left: string, right: string): number => Number(left > right) - Number(left < right)

export class ZoneTraffic {
  #reports = new Map<StoreId, Report>()
  /** Both directions of each pair of zones between which stores have talked. */
  rows: readonly ZoneLinkRow[] = []

  update(stores: readonly ZonedStore[]): void {
    const zones = new Map(stores.map(({ storeId, zone }) => [storeId, zone]))
    const before = this.#reports
    this.#reports = new Map()
    for (const store of stores) {
      const last = before.get(store.storeId)
      if (store.links !== undefined)
        this.#reports.set(store.storeId, last?.links === store.links ? last : reportOf(store, last, zones))
    }
    const byZone = new Map<string, Report[]>()
    const pairs = new Map<string, readonly [string, string]>()
    for (const [storeId, report] of this.#reports) {
      const zone = zones.get(storeId)!
      if (byZone.get(zone)?.push(report) === undefined) byZone.set(zone, [report])
      for (const other of new Set(report.links.map(link => zones.get(link.storeId)))) {
        if (other === undefined || other === zone) continue
        for (const pair of [
          [zone, other],
          [other, zone],
        ] as const)
          pairs.set(JSON.stringify(pair), pair)
      }
    }
    this.rows = [...pairs.values()]
      .map(([from, to]) => rowOf(from, to, byZone.get(from) ?? [], byZone.get(to) ?? []))
      .sort((left, right) => (right.bytesPerSecond ?? 0) - (left.bytesPerSecond ?? 0))
      .slice(0, zoneLinksMax)
      .sort((left, right) => compare(left.from, right.from) || compare(left.to, right.to))
  }
}

function reportOf(
  { links = [], reportedAtMs }: ZonedStore,
  last: Report | undefined,
  zones: ReadonlyMap<StoreId, string>,
): Report {
  const rates = new Map<string, Rates>()
  const rttsMs = new Map<string, number>()
  const earlier = new Map(last?.links.map(link => [link.storeId, link]))
  const seconds = (reportedAtMs - (last?.atMs ?? NaN)) / 1_000
  let isComparable = seconds > 0
  for (const { storeId, isConnected, rttMs, sentBytes, receivedBytes, savedBytes } of links) {
    const zone = zones.get(storeId)
    if (zone === undefined) continue
    if (isConnected) rttsMs.set(zone, Math.min(rttsMs.get(zone) ?? Infinity, rttMs || Infinity))
    const old = earlier.get(storeId) ?? { sentBytes: 0, receivedBytes: 0, savedBytes: 0 }
    // The counters start again when the store restarts.
    if (sentBytes < old.sentBytes || receivedBytes < old.receivedBytes) isComparable = false
    const sum = rates.get(zone) ?? { sent: 0, received: 0, saved: 0 }
    sum.sent += (sentBytes - old.sentBytes) / seconds
    sum.received += (receivedBytes - old.receivedBytes) / seconds
    sum.saved += (savedBytes - old.savedBytes) / seconds
    rates.set(zone, sum)
  }
  return { links, atMs: reportedAtMs, rates: isComparable ? rates : undefined, rttsMs }
}

function rowOf(from: string, to: string, senders: readonly Report[], receivers: readonly Report[]): ZoneLinkRow {
  const rttsMs = [...senders.map(one => one.rttsMs.get(to)), ...receivers.map(one => one.rttsMs.get(from))].filter(
    ms => ms !== undefined,
  )
  const isReported = senders.length > 0 && receivers.length > 0
  const isConnected = isReported && rttsMs.length > 0
  const rttMs = rttsMs.reduce((least, ms) => Math.min(least, ms), Infinity)
  const hasRates = isReported && [...senders, ...receivers].every(one => one.rates !== undefined)
  const total = (reports: readonly Report[], zone: string, of: keyof Rates): number =>
    reports.reduce((sum, one) => sum + (one.rates?.get(zone)?.[of] ?? 0), 0)
  return {
    from,
    to,
    isConnected,
    rttMs: isConnected && rttMs < Infinity ? rounded(rttMs) : null,
    bytesPerSecond: hasRates ? Math.round(total(senders, to, 'sent') + total(receivers, from, 'received')) : null,
    savedBytesPerSecond: hasRates ? Math.round(total(senders, to, 'saved')) : null,
  }
}
