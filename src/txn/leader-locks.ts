import { compareBytes, copyBytes, textKey } from '../common/encoding/bytes.js'
import type { Clock } from '../common/env.js'
import type { RegionId, Term } from '../common/ids.js'
import { regionContains, type Region } from '../common/cluster/region.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import type { RequestRange } from '../common/keys/request-range.js'
import { userKey } from '../mvcc/keys.js'
import { lockFilter, type FoundLock, type LockScan } from '../mvcc/lock-scan.js'
import { decodeLock, LockType } from '../mvcc/lock.js'
import type { KeyMemory, KeyRead } from '../mvcc/prefetch.js'
import type { RegionObserver, RegionView } from '../store/api.js'
import { Changes, type Batch } from './actions/changes.js'
import type { Decision } from './actions/decide.js'

export interface LeaderLockLimits {
  /** 0 disables in-memory locks: all locks go through Raft. */
  readonly regionBytesMax: number
  readonly storeBytesMax: number
  /** The age at which a lock is replicated, so that it survives a failover. Absent: `earlySaveMs`. */
  readonly savedAfterMs?: number
}
/** The memory limits of in-memory pessimistic locks, as in TiKV. */
export const defaultLeaderLockLimits: LeaderLockLimits = { regionBytesMax: 512 << 10, storeBytesMax: 100 << 20 }

interface Held {
  readonly engineKey: Uint8Array
  readonly record: Uint8Array
  /** When the lock is due to be replicated. */
  dueMs: number
}
/** The in-memory locks of one region in one term. */
interface Leadership {
  region: Region
  readonly term: Term
  readonly locks: Map<string, Held>
  bytes: number
  closedUntilMs: number
}
/** In-memory locks that should be replicated through Raft. */
export interface Unsaved {
  readonly region: Region
  readonly term: Term
  readonly engineKeys: readonly Uint8Array[]
}

/** The estimated memory of a held lock: its map entry, two typed arrays and the key as a string. */
const heldBytes = (engineKey: Uint8Array, record: Uint8Array): number => 200 + 3 * engineKey.length + record.length
/** Stores set a higher age. With this one, the simulator's short transactions meet the replication of their locks. */
const earlySaveMs = 20
const checkMsMax = 100
const saveAgainMs = 1_000
/** After a transfer, split or merge is announced, a region takes no in-memory locks until it happens, or for at most this long. */
const closedMs = 5_000

/**
 * Pessimistic locks that exist only in the leader's memory, as in TiKV, which saves short transactions a Raft round. Losing one
 * is safe, because prewrite checks for conflicts again.
 *
 * A lock is either here or in the engine. It moves to the engine with the first write to its key, after it has been held for a while, or
 * before a leader transfer. Those that remain when the leadership ends are lost. Changing a key's lock requires its latch.
 */
export class LeaderLocks implements RegionObserver {
  readonly #clock: Clock
  readonly #limits: LeaderLockLimits
  readonly #led = new Map<RegionId, Leadership>()
  /** The leaderships that hold any locks. */
  readonly #holding = new Set<Leadership>()
  #bytes = 0

  constructor(clock: Clock, limits: LeaderLockLimits) {
    this.#clock = clock
    this.#limits = limits
  }

  get bytes(): number {
    return this.#bytes
  }

  get #savedAfterMs(): number {
    return this.#limits.savedAfterMs ?? earlySaveMs
  }

  /** The interval at which to call `due` while any lock is held. */
  get checkMs(): number {
    return Math.min(this.#savedAfterMs, checkMsMax)
  }

  onLeading(region: Region, term: Term): void {
    this.#led.set(region.regionId, {
      region,
      term,
      locks: new Map(),
      bytes: 0,
      closedUntilMs: Number.NEGATIVE_INFINITY,
    })
  }

  onFollowing(regionId: RegionId): void {
    const led = this.#led.get(regionId)
    if (led === undefined) return
    this.#bytes -= led.bytes
    this.#holding.delete(led)
    this.#led.delete(regionId)
  }

  onSplit(regions: readonly Region[]): void {
    const rest = regions.at(-1)!
    const led = this.#led.get(rest.regionId)
    if (led === undefined) return
    led.region = rest
    led.closedUntilMs = Number.NEGATIVE_INFINITY
    for (const [name, { engineKey }] of led.locks) if (!regionContains(rest, engineKey)) this.#drop(led, name)
  }

  /** Makes the region's new locks go through Raft. @returns the locks that are only in memory, if any */
  close(regionId: RegionId, term: Term): Unsaved | undefined {
    const led = this.#led.get(regionId)
    if (led?.term !== term) return undefined
    led.closedUntilMs = this.#clock.monotonicMs() + closedMs
    return unsaved(led, [...led.locks.values()])
  }

  /** The locks that are old enough to be replicated. Each is returned once, and again after a second if it is still in memory. */
  due(): readonly Unsaved[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#holding].flatMap(led => {
      const due = [...led.locks.values()].filter(({ dueMs }) => dueMs <= nowMs)
      for (const held of due) held.dueMs = nowMs + saveAgainMs
      return unsaved(led, due) ?? []
    })
  }

  /** The batch that replicates those of the locks that are still in memory. */
  batchOf({ region, term, engineKeys }: Unsaved): Batch {
    const locks = this.#locksOf(region.regionId, term)
    const changes = new Changes()
    for (const engineKey of engineKeys) {
      const held = locks?.get(textKey(engineKey))
      if (held !== undefined) changes.changeLock(engineKey, held.record)
    }
    return changes.finish()
  }

  #locksOf(regionId: RegionId, term: Term): Map<string, Held> | undefined {
    const led = this.#led.get(regionId)
    return led?.term === term && led.locks.size > 0 ? led.locks : undefined
  }

  /** Overlays the in-memory locks on records that were prefetched from the engine. */
  overlay(
    { region, term }: RegionView,
    reads: readonly KeyRead[],
    fetched: readonly KeyMemory[],
  ): readonly KeyMemory[] {
    const locks = this.#locksOf(region.regionId, term)
    if (locks === undefined) return fetched
    return fetched.map((memory, at) => {
      const held = locks.get(textKey(reads[at]!.engineKey))
      return held === undefined ? memory : { ...memory, lock: held.record }
    })
  }

  /** The in-memory locks that match a scan. Call it before reading the engine, because locks move only from memory to the engine. */
  within({ region, term }: RegionView, scan: LockScan): readonly FoundLock[] {
    const isWanted = lockFilter(scan)
    return [...(this.#locksOf(region.regionId, term)?.values() ?? [])]
      .filter(({ engineKey }) => isWithin(engineKey, scan.start, scan.end))
      .map(({ engineKey, record }) => ({ key: userKey(engineKey), lock: decodeLock(record) }))
      .filter(({ lock }) => isWanted(lock))
  }

  /**
   * Applies a decision in memory if it changes only in-memory pessimistic locks.
   * @returns false if nothing was done, and the decision must go through Raft
   */
  carryOut({ region, term }: RegionView, { batch, acquired, memoryLocks }: Decision<unknown>): boolean {
    const led = this.#led.get(region.regionId)
    if (led?.term !== term || memoryLocks.length > 0 || batch.changesVersions) return false
    let fresh = 0
    let bytes = 0
    for (const { engineKey: key, record: value } of batch.lockChanges) {
      if (value !== undefined && value[0] !== LockType.Pessimistic) return false
      const isHeld = led.locks.size > 0 && led.locks.has(textKey(key))
      if (value === undefined && !isHeld) return false
      if (value !== undefined) bytes += heldBytes(key, value)
      if (!isHeld) fresh++
    }
    // A lock that is neither in memory nor newly acquired is in the engine, and must be changed there.
    if (fresh !== acquired.length || (bytes > 0 && !this.#hasCapacity(led, bytes))) return false
    for (const { engineKey: key, record: value } of batch.lockChanges) {
      const name = textKey(key)
      const replaced = led.locks.get(name)
      this.#drop(led, name)
      if (value !== undefined) this.#put(led, name, key, value, this.#dueMsOf(replaced))
    }
    return true
  }

  /** A changed lock keeps its age, or heartbeats could keep it in memory for good. The change delays it by at most `earlySaveMs`. */
  #dueMsOf(replaced: Held | undefined): number {
    const nowMs = this.#clock.monotonicMs()
    return Math.min(nowMs + this.#savedAfterMs, Math.max(replaced?.dueMs ?? Infinity, nowMs + earlySaveMs))
  }

  #hasCapacity(led: Leadership, bytes: number): boolean {
    const { regionBytesMax, storeBytesMax } = this.#limits
    return (
      led.bytes + bytes <= regionBytesMax &&
      this.#bytes + bytes <= storeBytesMax &&
      this.#clock.monotonicMs() >= led.closedUntilMs
    )
  }

  /** Drops the locks on keys that a Raft write changed, or may have changed. If the write was not applied, those locks are lost. */
  forget(regionId: RegionId, { lockChanges }: Batch): void {
    const led = this.#led.get(regionId)
    if (led === undefined || led.locks.size === 0) return
    for (const { engineKey } of lockChanges) this.#drop(led, textKey(engineKey))
  }

  /** Drops the locks in a range that is being deleted. */
  forgetWithin(regionId: RegionId, { start, end }: RequestRange): void {
    const led = this.#led.get(regionId)
    if (led === undefined) return
    for (const [name, { engineKey }] of led.locks) if (isWithin(engineKey, start, end)) this.#drop(led, name)
  }

  #put(led: Leadership, name: string, engineKey: Uint8Array, record: Uint8Array, dueMs: number): void {
    led.locks.set(name, { engineKey: copyBytes(engineKey), record: copyBytes(record), dueMs })
    this.#holding.add(led)
    this.#count(led, heldBytes(engineKey, record))
  }

  #drop(led: Leadership, name: string): void {
    const held = led.locks.get(name)
    if (held === undefined) return
    led.locks.delete(name)
    if (led.locks.size === 0) this.#holding.delete(led)
    this.#count(led, -heldBytes(held.engineKey, held.record))
  }

  #count(led: Leadership, bytes: number): void {
    led.bytes += bytes
    this.#bytes += bytes
  }
}

const isWithin = (key: Uint8Array, start: Uint8Array, end: Uint8Array): boolean =>
  compareBytes(key, start) >= 0 && isBeforeEnd(key, end)

const unsaved = ({ region, term }: Leadership, locks: readonly Held[]): Unsaved | undefined =>
  locks.length === 0 ? undefined : { region, term, engineKeys: locks.map(({ engineKey }) => engineKey) }
