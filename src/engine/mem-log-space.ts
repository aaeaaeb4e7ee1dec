import type { RegionId } from '../common/ids.js'
import type { LogSpace } from './api.js'
import { type LogOp, encodedEntryBytes, recordBytes } from './log-records.js'

/** The size and segment of a live record. */
interface LiveRecord {
  readonly bytes: number
  segment: number
}

interface KeptEntry extends LiveRecord {
  /** The position in the whole log, for comparing age. */
  place: number
}

interface RegionSpace {
  /** The index of entries[0]. */
  first: number
  entries: KeptEntry[]
  /** The entries were rewritten, and not truncated since. */
  isRewritten: boolean
  /** The record that holds the region's truncation point. */
  base: LiveRecord | undefined
  hardState: LiveRecord | undefined
  readonly states: Map<number, LiveRecord>
}

interface SegmentUse {
  used: number
  live: number
}

/** Live records are moved out of old segments only if the log has more segments than this, as in native/raft_log/raft_log_gc.cc. */
const youngSegments = 2
const aliveShare = 4
const movableBytesMax = 256 << 10

/**
 * Models the disk usage of a Raft log as native/raft_log/raft_log_index.cc and raft_log_gc.cc manage it: segments, their live
 * records, and the rewriting of stragglers. Dead segments are freed at once, and group headers and marks are not counted.
 */
export class MemLogSpace {
  readonly #segmentBytes: number
  #regions = new Map<RegionId, RegionSpace>()
  #segments = new Map<number, SegmentUse>([[1, { used: 0, live: 0 }]])
  #oldest = 1
  #active = 1
  #place = 0
  #liveBytes = 0
  #appendedBytes = 0
  /** See `RaftLog.rewriteOnlyOnce`. */
  rewritesOnce = false

  constructor(segmentBytes: number) {
    this.#segmentBytes = segmentBytes
  }

  clone(): MemLogSpace {
    const twin = new MemLogSpace(this.#segmentBytes)
    twin.#segments = new Map([...this.#segments].map(([number, use]) => [number, { ...use }]))
    twin.#regions = new Map(
      [...this.#regions].map(([id, region]) => [
        id,
        {
          first: region.first,
          isRewritten: region.isRewritten,
          entries: region.entries.map(entry => ({ ...entry })),
          base: copy(region.base),
          hardState: copy(region.hardState),
          states: new Map([...region.states].map(([kind, state]) => [kind, { ...state }])),
        },
      ]),
    )
    twin.#oldest = this.#oldest
    twin.#active = this.#active
    twin.#place = this.#place
    twin.rewritesOnce = this.rewritesOnce
    twin.#liveBytes = this.#liveBytes
    return twin
  }

  get usage(): LogSpace {
    let diskBytes = 0
    for (const { used } of this.#segments.values()) diskBytes += used
    return {
      diskBytes,
      liveBytes: this.#liveBytes,
      pinnedBytes: diskBytes - this.#segments.get(this.#active)!.used,
      appendedBytes: this.#appendedBytes,
    }
  }

  /** Regions with entries, oldest entry first. */
  oldestRegions(limit: number): RegionId[] {
    return [...this.#regions]
      .filter(([, region]) => region.entries.length > 0)
      .sort(([, left], [, right]) => left.entries[0]!.place - right.entries[0]!.place)
      .slice(0, limit)
      .map(([id]) => id)
  }

  entryBytes(regionId: RegionId): number {
    return bytesOf(this.#regions.get(regionId)?.entries ?? [])
  }

  rewrite(regionId: RegionId): void {
    const region = this.#regions.get(regionId)
    if (region !== undefined) this.#moveWhole(region)
    this.#collect()
  }

  append(ops: readonly LogOp[], bytes: number): void {
    this.#appendedBytes += bytes
    this.#take(bytes)
    for (const op of ops) this.#apply(op)
    this.#collect()
  }

  #take(bytes: number): void {
    const { used } = this.#segments.get(this.#active)!
    if (used > 0 && used + bytes > this.#segmentBytes) this.#segments.set(++this.#active, { used: 0, live: 0 })
    this.#segments.get(this.#active)!.used += bytes
  }

  #apply(op: LogOp): void {
    const region = this.#own(op.regionId)
    switch (op.kind) {
      case 'entries':
        this.#dropFrom(region, op.entries[0]!.index)
        if (region.entries.length === 0) region.first = op.entries[0]!.index
        for (const entry of op.entries) {
          region.entries.push({ ...this.#born(encodedEntryBytes(entry)), place: ++this.#place })
        }
        break
      case 'hardState':
        region.hardState = this.#replace(region.hardState, recordBytes(8))
        break
      case 'state':
        this.#dead(region.states.get(op.stateKind))
        if (op.bytes.length === 0) region.states.delete(op.stateKind)
        else region.states.set(op.stateKind, this.#born(recordBytes(op.bytes.length)))
        break
      case 'compact':
        this.#dropThrough(region, op.index)
        this.#setBase(region, true)
        break
      case 'reset':
        this.#dropFrom(region, 0)
        this.#setBase(region, true)
        break
      case 'remove':
        this.#dropFrom(region, 0)
        this.#setBase(region, false)
        this.#dead(region.hardState)
        region.hardState = undefined
        break
    }
  }

  #own(regionId: RegionId): RegionSpace {
    let region = this.#regions.get(regionId)
    if (region === undefined) {
      region = { first: 1, entries: [], isRewritten: false, base: undefined, hardState: undefined, states: new Map() }
      this.#regions.set(regionId, region)
    }
    return region
  }

  #born(bytes: number): LiveRecord {
    this.#segments.get(this.#active)!.live += bytes
    this.#liveBytes += bytes
    return { bytes, segment: this.#active }
  }

  #dead(record: LiveRecord | undefined): void {
    if (record === undefined) return
    this.#segments.get(record.segment)!.live -= record.bytes
    this.#liveBytes -= record.bytes
  }

  #replace(record: LiveRecord | undefined, bytes: number): LiveRecord {
    this.#dead(record)
    return this.#born(bytes)
  }

  /** The truncation record pins its segment, but does not count toward `liveBytes`. */
  #setBase(region: RegionSpace, isKnown: boolean): void {
    const weight = recordBytes(0)
    region.isRewritten = false
    if (region.base !== undefined) this.#liveBytes += weight
    this.#dead(region.base)
    region.base = isKnown ? this.#born(weight) : undefined
    if (isKnown) this.#liveBytes -= weight
  }

  #dropFrom(region: RegionSpace, index: number): void {
    while (region.entries.length > 0 && region.first + region.entries.length > index) this.#dead(region.entries.pop())
  }

  #dropThrough(region: RegionSpace, index: number): void {
    const count = Math.min(region.entries.length, Math.max(0, index + 1 - region.first))
    for (const entry of region.entries.splice(0, count)) this.#dead(entry)
    region.first += count
  }

  #collect(): void {
    for (let moved = true; moved;) {
      while (this.#oldest < this.#active && this.#segments.get(this.#oldest)!.live === 0)
        this.#segments.delete(this.#oldest++)
      moved = this.#segments.size > youngSegments && this.#moveStragglers()
    }
  }

  /** Rewrites the few live records of the oldest segment, so that it can be freed. A region's entries move together. */
  #moveStragglers(): boolean {
    const oldest = this.#oldest
    const { live } = this.#segments.get(oldest)!
    const isNearlyDead = live * aliveShare <= this.#segmentBytes
    let deadBytes = 0
    for (const use of this.#segments.values()) deadBytes += use.used - use.live
    if (!isNearlyDead && live * aliveShare > deadBytes) return false
    const isHere = (record: LiveRecord | undefined): boolean => record !== undefined && record.segment === oldest
    const regions = [...this.#regions.values()]
    const pins = ({ entries, isRewritten }: RegionSpace): boolean =>
      isHere(entries[0]) && (bytesOf(entries) > movableBytesMax || (this.rewritesOnce && isRewritten))
    if (regions.some(isNearlyDead ? pins : ({ entries }) => isHere(entries[0]))) return false
    for (const region of regions) {
      if (isHere(region.entries[0])) this.#moveWhole(region)
      else this.#move(smallRecordsOf(region).filter(isHere))
    }
    return true
  }

  #moveWhole(region: RegionSpace): void {
    this.#move([...smallRecordsOf(region), ...region.entries])
    for (const entry of region.entries) entry.place = ++this.#place
    region.isRewritten = true
  }

  #move(records: readonly LiveRecord[]): void {
    for (const record of records) {
      this.#take(record.bytes)
      this.#segments.get(record.segment)!.live -= record.bytes
      this.#segments.get(this.#active)!.live += record.bytes
      record.segment = this.#active
    }
  }
}

const bytesOf = (records: readonly LiveRecord[]): number => records.reduce((sum, { bytes }) => sum + bytes, 0)

const smallRecordsOf = ({ base, hardState, states }: RegionSpace): LiveRecord[] =>
  [base, hardState, ...states.values()].filter(one => one !== undefined)

function copy(record: LiveRecord | undefined): LiveRecord | undefined {
  return record === undefined ? undefined : { ...record }
}
