import type { PeerId, RegionId, StoreId } from '../../../common/ids.js'
import { markOf, type LedSummary } from '../../../meta/led-regions.js'
import type { Region } from '../../../common/cluster/region.js'
import type { RegionBeat } from '../../../wire/messages.js'
import { keyBytes, keyText } from '../key-text.js'
import { RegionHoles } from './region-holes.js'
import { SpanIndex, type RegionRun } from '../../../common/cluster/span-index.js'
import { RegionRecord } from './region-record.js'
import { StoreRegions } from '../stores/store-regions.js'

export interface StoreCounts {
  readonly regions: number
  readonly leaders: number
}

interface Counts {
  regions: number
  leaders: number
  /** Covers the regions that the store leads, except those that are `disowned`. */
  digest: number
  /** The regions that the store no longer claims to lead, each with the time of its last confirmation. */
  readonly disowned: Map<RegionId, number>
  /** When the store last reported the same digest. */
  knownAtMs: number
}
const markOfRecord = (record: RegionRecord): number =>
  markOf(record.regionId, record, record.leaderId, record.term, record.term > 0 && !record.isMeasured)
const nothing: StoreCounts = { regions: 0, leaders: 0 }

export type PutResult = 'accepted' | 'stale'

/**
 * All regions that PD knows, by key and by id. They never overlap: a newer region replaces those that it covers. There may be
 * holes, right after PD starts or between the reports of a split's two halves.
 */
export class RegionTree {
  #byStart = new SpanIndex<RegionRecord>()
  #holes = new RegionHoles()
  #byId = new Map<RegionId, RegionRecord>()
  #counts = new Map<StoreId, Counts>()
  /** The places where a region ends at the start of another, or at an end of the key space. */
  #joints = 0
  byStore = new StoreRegions()

  /** Called for each accepted record, with the region's previous one. */
  onPut: ((record: RegionRecord, before: RegionRecord | undefined) => void) | undefined

  /** Called for each region that is put, removed or disowned. @param isRoutine  the record `standsAs` its previous one */
  onChange: ((id: RegionId, isRoutine: boolean) => void) | undefined

  /** Increases when a region changes in anything but its size. */
  changes = 0

  get size(): number {
    return this.#byId.size
  }

  /** The number of key ranges that belong to no known region. */
  get holes(): number {
    return this.size + 1 - this.#joints
  }

  /** Applies a leader's heartbeat. `stale`: the tree has a newer epoch, or the same epoch with a higher Raft term. */
  putHeartbeat(heartbeat: RegionBeat, nowMs = 0): PutResult {
    return this.putRecord(RegionRecord.fromHeartbeat(heartbeat, nowMs, this.#byId.get(heartbeat.region.regionId)))
  }

  putRecord(record: RegionRecord): PutResult {
    const known = this.#byId.get(record.regionId)
    const { confVer, version } = record
    if (known !== undefined) {
      if (version < known.version || confVer < known.confVer) return 'stale'
      const sameEpoch = version === known.version && confVer === known.confVer
      if (sameEpoch && record.term < known.term) return 'stale'
    }
    return this.#put(record, known)
  }

  /** Adds a region that its leader has not reported: the result of a split, or the first region. */
  putRegion(region: Region, leaderId: PeerId, nowMs = 0): PutResult {
    const known = this.#byId.get(region.regionId)
    const { confVer, version } = region.epoch
    if (known !== undefined && (version <= known.version || confVer < known.confVer)) return 'stale'
    return this.#put(RegionRecord.fromRegion(region, leaderId, nowMs), known)
  }

  #put(record: RegionRecord, known: RegionRecord | undefined): PutResult {
    if (known !== undefined && known.start === record.start && known.end === record.end) {
      this.#count(known, -1)
      this.byStore.replace(known, record)
      this.#byStart.put(record)
    } else {
      const overlaps = this.#byStart.overlapping(record)
      for (const other of overlaps) {
        if (other.regionId !== record.regionId && other.version > record.version) return 'stale'
      }
      if (this.#holes.hasNewerThan(record)) return 'stale'
      const dropped = known === undefined || overlaps.includes(known) ? overlaps : [...overlaps, known]
      for (const other of dropped) this.#drop(other)
      this.#holes.replace(dropped, record)
      this.byStore.add(record)
      this.#joints += this.#jointsOf(record)
      this.#byStart.put(record)
    }
    this.#byId.set(record.regionId, record)
    this.#count(record, 1)
    const isRoutine = known !== undefined && record.standsAs(known)
    if (!isRoutine) this.changes++
    this.onChange?.(record.regionId, isRoutine)
    this.onPut?.(record, known)
    return 'accepted'
  }

  /** Takes over the contents of `other` in constant time. `other` must not be used afterwards. */
  become(other: RegionTree): void {
    this.#byStart = other.#byStart
    this.#holes = other.#holes
    this.#byId = other.#byId
    this.#counts = other.#counts
    this.#joints = other.#joints
    this.byStore = other.byStore
    this.changes++
  }

  /** Removes a region. The next digest of its leader's store then differs, so the store reports it again. */
  forget(id: RegionId): void {
    const record = this.#byId.get(id)
    if (record !== undefined) this.#drop(record)
    this.changes++
  }

  #drop(record: RegionRecord): void {
    this.#byStart.remove(record.start)
    this.#byId.delete(record.regionId)
    this.#count(record, -1)
    this.byStore.remove(record)
    this.#joints -= this.#jointsOf(record)
    this.onChange?.(record.regionId, false)
  }

  #jointsOf({ start, end }: RegionRecord): number {
    const isJoinedLeft = start === '' || this.#byStart.lower(start)?.end === start
    const isJoinedRight = end === '' || this.#byStart.floor(end)?.start === end
    return Number(isJoinedLeft) + Number(isJoinedRight)
  }

  #count(record: RegionRecord, by: 1 | -1): void {
    for (let i = 0; i < record.peerCount; i++) {
      const store = record.storeAt(i)
      let counts = this.#counts.get(store)
      if (counts === undefined) {
        counts = { regions: 0, leaders: 0, digest: 0, disowned: new Map(), knownAtMs: -Infinity }
        this.#counts.set(store, counts)
      }
      counts.regions += by
      if (record.peerIdAt(i) !== record.leaderId) continue
      counts.leaders += by
      if (!counts.disowned.delete(record.regionId)) counts.digest = (counts.digest ^ markOfRecord(record)) >>> 0
    }
  }

  /**
   * Compares a store's digest of the regions that it leads with the tree.
   * @returns whether they match, which confirms each of those regions
   */
  confirm(store: StoreId, led: LedSummary, nowMs: number): boolean {
    const counts = this.#counts.get(store)
    if (this.claimedBy(store) !== led.count || (counts?.digest ?? 0) !== led.digest) return false
    if (counts !== undefined) counts.knownAtMs = nowMs
    return true
  }

  /** The number of regions that the store's digest is expected to cover. */
  claimedBy(store: StoreId): number {
    const counts = this.#counts.get(store)
    return counts === undefined ? 0 : counts.leaders - counts.disowned.size
  }

  /**
   * Leaves regions out of the store's digest until their next heartbeat. A region that has lost its quorum gets no new leader to report it,
   * so the digest of its last leader's store would never match again.
   */
  disown(store: StoreId, isLeaderless: (record: RegionRecord) => boolean): void {
    const counts = this.#counts.get(store)
    if (counts === undefined) return
    for (const id of this.byStore.ledBy(store)) {
      const record = this.#byId.get(id)!
      if (counts.disowned.has(id) || !isLeaderless(record)) continue
      counts.disowned.set(id, this.contactAtMs(record))
      counts.digest = (counts.digest ^ markOfRecord(record)) >>> 0
      this.onChange?.(id, false)
    }
  }

  /** When the record was last confirmed, by its leader's heartbeat or by its store's digest. */
  contactAtMs(record: RegionRecord): number {
    const store = record.leaderStore
    const counts = store === undefined ? undefined : this.#counts.get(store)
    return counts?.disowned.get(record.regionId) ?? Math.max(record.contactAtMs, counts?.knownAtMs ?? -Infinity)
  }

  /** When a digest of the store last matched; -Infinity if none has. */
  confirmedAtMs(store: StoreId): number {
    return this.#counts.get(store)?.knownAtMs ?? -Infinity
  }

  /** Whether a digest of the store has ever matched. */
  isConfirmed(store: StoreId): boolean {
    return this.confirmedAtMs(store) > -Infinity
  }

  /** Changes when the store gains or loses a leader, or the mark of one of those regions changes (`markOf`). */
  digestOf(store: StoreId): number {
    return this.#counts.get(store)?.digest ?? 0
  }

  countsOf(store: StoreId): StoreCounts {
    return this.#counts.get(store) ?? nothing
  }

  byId(id: RegionId): RegionRecord | undefined {
    return this.#byId.get(id)
  }

  byKey(key: Uint8Array): RegionRecord | undefined {
    const text = keyText(key)
    const found = this.#byStart.floor(text)
    return found?.contains(text) === true ? found : undefined
  }

  /** The region that holds the greatest key below `key`; undefined at a hole. An empty key means the end of the key space. */
  previous(key: Uint8Array): RegionRecord | undefined {
    if (key.length === 0) {
      const last = this.#byStart.last()
      return last?.end === '' ? last : undefined
    }
    const text = keyText(key)
    const found = this.#byStart.lower(text)
    return found !== undefined && (found.end === '' || found.end >= text) ? found : undefined
  }

  /** The adjacent regions, the left one first. There is none at a hole or at an end of the key space. */
  neighboursOf({ start, end }: RegionRecord): readonly RegionRecord[] {
    return [
      start === '' ? undefined : this.previous(keyBytes(start)),
      end === '' ? undefined : this.byKey(keyBytes(end)),
    ].filter(region => region !== undefined)
  }

  /** The regions that overlap [start, end), in ascending order. An empty end is unbounded. */
  scan(start: Uint8Array, end: Uint8Array, limit: number): RegionRecord[] {
    const from = keyText(start)
    const to = keyText(end)
    const found: RegionRecord[] = []
    if (to !== '' && to <= from) return found
    const first = this.#byStart.floor(from)
    if (first?.contains(from) === true && limit > 0) found.push(first)
    this.#byStart.walkAfter(from, record => {
      if (found.length >= limit || (to !== '' && record.start >= to)) return false
      found.push(record)
      return true
    })
    return found
  }

  /** Divides the regions of [start, end) into at most `runsMax` runs, for maps. The keys are texts, and start < end. */
  sample(start: string, end: string, runsMax: number): RegionRun<RegionRecord>[] {
    return this.#byStart.sample(start, end, runsMax)
  }

  /** Whether every key belongs to a known region. Only then can PD conclude that a store has no replicas. */
  coversAllKeys(): boolean {
    return this.holes === 0
  }

  walk(visit: (record: RegionRecord) => boolean): void {
    this.#byStart.walk(visit)
  }

  /** Visits the regions that start after `start`, or all if it is undefined. For walks that proceed in steps. */
  walkAfter(start: string | undefined, visit: (record: RegionRecord) => boolean): void {
    if (start === undefined) this.#byStart.walk(visit)
    else this.#byStart.walkAfter(start, visit)
  }
}
