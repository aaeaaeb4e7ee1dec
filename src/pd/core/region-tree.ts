import type { PeerId, RegionId, StoreId } from '../../common/ids.js'
import { markOf } from '../../common/led-regions.js'
import type { LedSummary } from '../../common/led-regions.js'
import type { Region } from '../../common/region.js'
import type { RegionBeat } from '../../wire/messages.js'
import { keyBytes, keyText } from './key-text.js'
import { RegionHoles } from './region-holes.js'
import { RegionIndex } from './region-index.js'
import type { RegionRun } from './region-index.js'
import { RegionRecord } from './region-record.js'
import { StoreRegions } from './store-regions.js'

export interface StoreCounts {
  readonly regions: number
  readonly leaders: number
}

/** `digest`: of the regions that it leads; `knownAtMs`: when the store said the same. */
type Counts = { regions: number; leaders: number; digest: number; knownAtMs: number }
const nothing: StoreCounts = { regions: 0, leaders: 0 }

export type PutResult = 'accepted' | 'stale'

/**
 * All regions that PD knows of, by key and by id. No two overlap: a newer region takes the place of whatever it covers.
 * There may be holes, right after PD started or between the two halves' reports of a split.
 */
export class RegionTree {
  #byStart = new RegionIndex<RegionRecord>()
  #holes = new RegionHoles()
  #byId = new Map<RegionId, RegionRecord>()
  #counts = new Map<StoreId, Counts>()
  byStore = new StoreRegions()

  /** Told of each record that is accepted, with the one that its region had before. */
  onPut: ((record: RegionRecord, before: RegionRecord | undefined) => void) | undefined

  /** Grows when a region changes in more than its size. */
  changes = 0

  get size(): number { return this.#byId.size }

  /** A leader's heartbeat. `stale`: we know something newer, by epoch or, in the same epoch, by raft term. */
  putBeat(beat: RegionBeat, nowMs = 0): PutResult { return this.putRecord(RegionRecord.fromBeat(beat, nowMs)) }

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

  /** A region as others tell of it, without a leader's word: a split's halves, or the first region. */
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
      this.#byStart.put(record)
    }
    this.#byId.set(record.regionId, record)
    this.#count(record, 1)
    if (known === undefined || !record.standsAs(known)) this.changes++
    this.onPut?.(record, known)
    return 'accepted'
  }

  /** From now on this is the other one, in no time. Nobody may use that any more. */
  become(other: RegionTree): void {
    this.#byStart = other.#byStart
    this.#holes = other.#holes
    this.#byId = other.#byId
    this.#counts = other.#counts
    this.byStore = other.byStore
    this.changes++
  }

  /** The next digest of its leader's store differs then, and the store tells of it again. */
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
  }

  #count(record: RegionRecord, by: 1 | -1): void {
    for (let i = 0; i < record.peerCount; i++) {
      const store = record.storeAt(i)
      let counts = this.#counts.get(store)
      if (counts === undefined) this.#counts.set(store, counts = { regions: 0, leaders: 0, digest: 0, knownAtMs: -Infinity })
      counts.regions += by
      if (record.peerIdAt(i) !== record.leaderId) continue
      counts.leaders += by
      counts.digest = (counts.digest ^ markOf(record.regionId, record, record.leaderId, record.term)) >>> 0
    }
  }

  /**
   * A store has told of all that it leads, lately or long ago.
   * @returns is it what we know? Then it confirms each of them.
   */
  confirm(store: StoreId, led: LedSummary, nowMs: number): boolean {
    const counts = this.#counts.get(store)
    if ((counts?.leaders ?? 0) !== led.count || (counts?.digest ?? 0) !== led.digest) return false
    if (counts !== undefined) counts.knownAtMs = nowMs
    return true
  }

  /** When its leader, or the leader's store for all of its regions, has last confirmed what we know. */
  heardAtMs(record: RegionRecord): number {
    const store = record.leaderStore
    return Math.max(record.heardAtMs, store === undefined ? -Infinity : this.#counts.get(store)?.knownAtMs ?? -Infinity)
  }

  /** Has a digest of the store ever matched? */
  isConfirmed(store: StoreId): boolean { return (this.#counts.get(store)?.knownAtMs ?? -Infinity) > -Infinity }

  countsOf(store: StoreId): StoreCounts { return this.#counts.get(store) ?? nothing }

  byId(id: RegionId): RegionRecord | undefined { return this.#byId.get(id) }

  byKey(key: Uint8Array): RegionRecord | undefined {
    const text = keyText(key)
    const found = this.#byStart.floor(text)
    return found?.contains(text) === true ? found : undefined
  }

  /**
   * The region that holds the greatest key below `key`: the one just left of it. An empty key stands for the end of
   * all keys, as it does in an end key. undefined at a hole.
   */
  previous(key: Uint8Array): RegionRecord | undefined {
    if (key.length === 0) {
      const last = this.#byStart.last()
      return last?.end === '' ? last : undefined
    }
    const text = keyText(key)
    const found = this.#byStart.lower(text)
    return found !== undefined && (found.end === '' || found.end >= text) ? found : undefined
  }

  /** The left one first. None at a hole, or at an end of the keys. */
  neighboursOf({ start, end }: RegionRecord): readonly RegionRecord[] {
    return [start === '' ? undefined : this.previous(keyBytes(start)), end === '' ? undefined : this.byKey(keyBytes(end))]
      .filter(region => region !== undefined)
  }

  /** Regions that touch [start, end), ascending. Empty end: no bound. */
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

  /** The regions of [start, end) in at most so many runs, for maps. Keys are texts, start < end. */
  sample(start: string, end: string, runsMax: number): RegionRun<RegionRecord>[] { return this.#byStart.sample(start, end, runsMax) }

  /** Does every key belong to a region? Only then is "no region has a peer there" more than ignorance. */
  coversAllKeys(): boolean {
    let next = ''
    let isWhole = this.size > 0
    this.#byStart.walk(record => {
      isWhole = record.start === next
      next = record.end
      return isWhole
    })
    return isWhole && next === ''
  }

  walk(visit: (record: RegionRecord) => boolean): void { this.#byStart.walk(visit) }

  /** Visits what starts after `start`; undefined: from the first on. For walks that are cut into pieces. */
  walkAfter(start: string | undefined, visit: (record: RegionRecord) => boolean): void {
    if (start === undefined) this.#byStart.walk(visit)
    else this.#byStart.walkAfter(start, visit)
  }
}
