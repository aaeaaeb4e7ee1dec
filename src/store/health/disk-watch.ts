import type { ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { votes } from '../../common/region.js'
import type { Region } from '../../common/region.js'
import { BatchOp, Cf } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'

export interface DiskSpace {
  readonly capacityBytes: number
  readonly availableBytes: number
  /** Of these, not for writes. */
  readonly heldBackBytes?: number
  /** The Raft log's volume, if it has one of its own. */
  readonly raftLog?: DiskSpace
}

/** Below this part of the reserve a follower takes no more entries: what is left is for deletes, compactions and a restart. */
const criticalShare = 4
/** … and never more than this, however large a reserve somebody asks for. */
const criticalBytesMax = 2 ** 30
const criticalBytesOf = (reserveBytes: number): number => Math.min(reserveBytes / criticalShare, criticalBytesMax)
/** With less than so many reserves free a store tells PD of it each second, and asks about the others. */
const nearReserves = 8

/**
 * Who has space for one more write. A leader stops taking writes before a majority of its region would run full; a store that
 * is nearly full itself takes no more entries, whoever sends them.
 */
export class DiskWatch {
  readonly #storeId: StoreId
  readonly #reserveBytes: number
  #own: DiskSpace | undefined
  #full: ReadonlySet<StoreId> = new Set()
  #isAnyLow = false
  /** The engine found no room for what it has in memory. */
  #isEngineFull = false
  /** Nobody is short of anything, as far as we know: no write has to be looked at. */
  isAmple = true

  constructor(storeId: StoreId, reserveBytes: number) {
    this.#storeId = storeId
    this.#reserveBytes = reserveBytes
  }

  /** The data's volume, unless only the Raft log's volume is full: then that one explains why writes are refused. */
  get space(): { readonly capacityBytes: number; readonly availableBytes: number } {
    const shown = this.#isOnlyLogFull ? this.#own?.raftLog : this.#own
    return { capacityBytes: shown?.capacityBytes ?? 0, availableBytes: shown?.availableBytes ?? 0 }
  }
  get isFull(): boolean { return this.#isDataFull || this.#isLogBelow(this.#logReserveBytes) }
  get isCritical(): boolean {
    return this.#isBelow(criticalBytesOf(this.#reserveBytes)) || this.#isLogBelow(criticalBytesOf(this.#logReserveBytes))
  }
  /** Things may change within seconds. */
  get isUrgent(): boolean { return this.#isAnyLow || this.isFull || this.#isBelow(this.#reserveBytes * nearReserves) }

  get #isDataFull(): boolean { return this.#isEngineFull || this.#isBelow(this.#reserveBytes + (this.#own?.heldBackBytes ?? 0)) }
  get #isOnlyLogFull(): boolean { return this.isFull && !this.#isDataFull }
  /** A volume for the Raft log alone may be smaller than the reserve, and must not count as full while it is empty. */
  get #logReserveBytes(): number { return Math.min(this.#reserveBytes, Math.floor((this.#own?.raftLog?.capacityBytes ?? 0) / 2)) }

  #isLogBelow(bytes: number): boolean { return (this.#own?.raftLog?.availableBytes ?? Infinity) < bytes }
  #isBelow(bytes: number): boolean { return this.#own !== undefined && this.#own.availableBytes < bytes }

  /** @returns did it become full, or ceased to be? */
  look(space: DiskSpace | undefined, isEngineFull = false): boolean {
    const before = this.isFull
    this.#isEngineFull = isEngineFull
    this.#own = space
    this.#update()
    return this.isFull !== before
  }

  /** What PD knows of all stores. */
  learn(full: readonly StoreId[], low: readonly StoreId[]): void {
    this.#full = new Set(full)
    this.#isAnyLow = low.length > 0
    this.#update()
  }

  #update(): void { this.isAmple = !this.isFull && (this.#full.size === 0 || (this.#full.size === 1 && this.#full.has(this.#storeId))) }

  /** May this write be replicated? Deletes may: they are how a disk gets room again. */
  refusal(region: Region, records: Uint8Array): ServerError | undefined {
    const full = this.#fullAmong(region)
    const voters = region.peers.filter(votes).length
    const isOwn = this.isFull
    if ((!isOwn && voters - full.length > voters / 2) || isAllDeletes(records)) return undefined
    const reason = this.#isEngineFull ? 'the disk is full; free some space, and writes resume automatically'
      : this.#isOnlyLogFull ? `the Raft log's volume has ${this.space.availableBytes} bytes free, ${this.#logReserveBytes} are reserved`
      : isOwn ? `${this.space.availableBytes} bytes are free, ${this.#reserveBytes} are kept in reserve`
      : `${full.length} of the ${voters} stores with a voter of this region are down to their disk reserve`
    return { kind: 'DiskFull', storeIds: full, reason }
  }

  #fullAmong(region: Region): readonly StoreId[] {
    const isFull = (store: StoreId): boolean => store === this.#storeId ? this.isFull : this.#full.has(store)
    return region.peers.filter(peer => votes(peer) && isFull(peer.storeId)).map(peer => peer.storeId)
  }

  /** Is there room for a snapshot, beside the reserve? */
  snapshotRefusal(bytes: number): ServerError | undefined {
    if (this.#own === undefined || this.#own.availableBytes >= bytes + this.#reserveBytes) return undefined
    const { availableBytes } = this.#own
    const reason = `a snapshot of ${bytes} bytes does not fit: ${availableBytes} are free, ${this.#reserveBytes} are kept in reserve`
    return { kind: 'DiskFull', storeIds: [this.#storeId], reason }
  }
}

function isAllDeletes(records: Uint8Array): boolean {
  for (const { op, cf } of readBatch(records)) {
    if (cf !== Cf.Default || (op !== BatchOp.Delete && op !== BatchOp.DeleteRange)) return false
  }
  return true
}
