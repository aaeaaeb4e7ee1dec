import type { ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { votes } from '../../common/region.js'
import type { Region } from '../../common/region.js'
import { BatchOp, Cf } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'

export interface DiskSpace {
  readonly capacityBytes: number
  readonly availableBytes: number
  /** The part of `availableBytes` that writes may not use. */
  readonly heldBackBytes?: number
  /** The Raft log's volume, if it has one of its own. */
  readonly raftLog?: DiskSpace
  /** This store's part of a disk that several stores use. */
  readonly share?: Pick<DiskSpace, 'capacityBytes' | 'availableBytes'>
}

/** Below 1/n of the reserve, a follower accepts no more entries. The rest is needed for deletes, compactions and a restart. */
const criticalShare = 4
/** Caps the free space below which a follower refuses entries, however large the configured reserve is. */
const criticalBytesMax = 2 ** 30
const criticalBytesOf = (reserveBytes: number): number => Math.min(reserveBytes / criticalShare, criticalBytesMax)
/** With less than this multiple of the reserve free, a store sends PD a heartbeat every second, and learns of other stores' space. */
const nearReserves = 8

/**
 * Admission control for disk space. A leader rejects writes when its own disk is full or a majority of the region would lack
 * space. A store that is nearly out of space also refuses entries from other leaders.
 */
export class DiskWatch {
  readonly #storeId: StoreId
  readonly #reserveBytes: number
  #own: DiskSpace | undefined
  #full: ReadonlySet<StoreId> = new Set()
  #isAnyLow = false
  /** The engine could not flush its memtables for lack of space. */
  #isEngineFull = false
  /** No store is known to be full, so writes need no check. */
  isAmple = true

  constructor(storeId: StoreId, reserveBytes: number) {
    this.#storeId = storeId
    this.#reserveBytes = reserveBytes
  }

  /** The space of the data volume, or of the Raft log's volume if only that is full, because it then explains why writes are refused. */
  get space(): { readonly capacityBytes: number; readonly availableBytes: number } {
    const shown = this.#isOnlyLogFull ? this.#own?.raftLog : this.#own
    return { capacityBytes: shown?.capacityBytes ?? 0, availableBytes: shown?.availableBytes ?? 0 }
  }
  /**
   * The disk space reported to PD and in metrics. The reserve is scaled with the store's share of the disk, so that PD's thresholds are
   * unchanged.
   */
  get reported(): { readonly capacityBytes: number; readonly availableBytes: number; readonly reserveBytes: number } {
    const { space } = this
    const share = this.#isOnlyLogFull ? undefined : this.#own?.share
    if (share === undefined) return { ...space, reserveBytes: this.#reserveBytes }
    return {
      ...share,
      reserveBytes: Math.round((this.#reserveBytes * share.availableBytes) / Math.max(1, space.availableBytes)),
    }
  }
  get isFull(): boolean {
    return this.#isDataFull || this.#isLogBelow(this.#logReserveBytes)
  }
  get isCritical(): boolean {
    return (
      this.#isBelow(criticalBytesOf(this.#reserveBytes)) || this.#isLogBelow(criticalBytesOf(this.#logReserveBytes))
    )
  }
  /** Whether some store is so short of space that its status may change within seconds. */
  get isUrgent(): boolean {
    return this.#isAnyLow || this.isFull || this.#isBelow(this.#reserveBytes * nearReserves)
  }

  get #isDataFull(): boolean {
    return this.#isEngineFull || this.#isBelow(this.#reserveBytes + (this.#own?.heldBackBytes ?? 0))
  }
  get #isOnlyLogFull(): boolean {
    return this.isFull && !this.#isDataFull
  }
  /** The reserve of a separate Raft log volume: at most half its capacity, so that a small one does not count as full while empty. */
  get #logReserveBytes(): number {
    return Math.min(this.#reserveBytes, Math.floor((this.#own?.raftLog?.capacityBytes ?? 0) / 2))
  }

  #isLogBelow(bytes: number): boolean {
    return (this.#own?.raftLog?.availableBytes ?? Infinity) < bytes
  }
  #isBelow(bytes: number): boolean {
    return this.#own !== undefined && this.#own.availableBytes < bytes
  }

  /** Records the local disk's space. @returns whether `isFull` changed */
  look(space: DiskSpace | undefined, isEngineFull = false): boolean {
    const before = this.isFull
    this.#isEngineFull = isEngineFull
    this.#own = space
    this.#update()
    return this.isFull !== before
  }

  /** Records PD's lists of the stores that are full or low on space. */
  learn(full: readonly StoreId[], low: readonly StoreId[]): void {
    this.#full = new Set(full)
    this.#isAnyLow = low.length > 0
    this.#update()
  }

  #update(): void {
    this.isAmple = !this.isFull && (this.#full.size === 0 || (this.#full.size === 1 && this.#full.has(this.#storeId)))
  }

  /** The error for a write that lacks space, or undefined. Deletes are allowed, because they free space. */
  refusal(region: Region, records: Uint8Array): ServerError | undefined {
    const full = this.#fullAmong(region)
    const voters = region.peers.filter(votes).length
    const isOwn = this.isFull
    if ((!isOwn && voters - full.length > voters / 2) || isAllDeletes(records)) return undefined
    const reason = this.#isEngineFull
      ? 'the disk is full; free some space, and writes resume automatically'
      : this.#isOnlyLogFull
        ? `the Raft log's volume has ${this.space.availableBytes} bytes free, ${this.#logReserveBytes} are reserved`
        : isOwn
          ? `${this.space.availableBytes} bytes are free, ${this.#reserveBytes} are kept in reserve`
          : `${full.length} of the ${voters} stores with a voter of this region are down to their disk reserve`
    return { kind: 'DiskFull', storeIds: full, reason }
  }

  #fullAmong(region: Region): readonly StoreId[] {
    const isFull = (store: StoreId): boolean => (store === this.#storeId ? this.isFull : this.#full.has(store))
    return region.peers.filter(peer => votes(peer) && isFull(peer.storeId)).map(peer => peer.storeId)
  }

  /** The error for a snapshot that does not fit beside the reserve, or undefined. */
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
