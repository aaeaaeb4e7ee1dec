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
  /** With `raftstore.capacity`: what the engine and the Raft log leave of it, even if the disk has less. */
  readonly quotaBytes?: number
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

interface ClaimTotals {
  bytes: number
  unwrittenBytes: number
}

/**
 * Disk space for files outside the engine, reserved before they are written: an upload, or an incoming Raft snapshot.
 */
export class SpaceClaim {
  readonly #totals: ClaimTotals
  #bytes = 0
  #writtenBytes = 0

  constructor(totals: ClaimTotals) {
    this.#totals = totals
  }

  get bytes(): number {
    return this.#bytes
  }
  get writtenBytes(): number {
    return this.#writtenBytes
  }

  /** `set(0, 0)` releases the claim. @param writtenBytes  the part that the file system already counts as used */
  set(bytes: number, writtenBytes: number): void {
    this.#totals.bytes += bytes - this.#bytes
    this.#totals.unwrittenBytes += bytes - writtenBytes - (this.#bytes - this.#writtenBytes)
    this.#bytes = bytes
    this.#writtenBytes = writtenBytes
  }
}

/**
 * Admission control for disk space. A leader rejects writes when its own disk is full or a majority of the region would lack
 * space. A store that is nearly out of space also refuses entries from other leaders. Claims and staged files count as
 * used space.
 */
export class DiskWatch {
  readonly #storeId: StoreId
  readonly #reserveBytes: number
  readonly #measure: (() => DiskSpace | undefined) | undefined
  readonly #claims: ClaimTotals = { bytes: 0, unwrittenBytes: 0 }
  #own: DiskSpace | undefined
  #full: ReadonlySet<StoreId> = new Set()
  #isAnyLow = false
  /** The engine could not flush its memtables for lack of space. */
  #isEngineFull = false
  /** No store is known to be full, so writes need no check. */
  isAmple = true
  /** The sealed staged files. `Uploads` sets it. */
  sealed: { readonly bytes: number; readonly spentBytes: number } = { bytes: 0, spentBytes: 0 }

  /** @param measure  returns the space at this moment */
  constructor(storeId: StoreId, reserveBytes: number, measure?: () => DiskSpace | undefined) {
    this.#measure = measure
    this.#storeId = storeId
    this.#reserveBytes = reserveBytes
  }

  /** The space of the data volume, or of the Raft log's volume if only that is full, because it then explains why writes are refused. */
  get space(): { readonly capacityBytes: number; readonly availableBytes: number } {
    if (this.#own === undefined) return { capacityBytes: 0, availableBytes: 0 }
    const { capacityBytes, availableBytes } = (this.#isOnlyLogFull && this.#own.raftLog) || this.#own
    return { capacityBytes, availableBytes: this.#isOnlyLogFull ? availableBytes : this.#freeBytes }
  }
  /**
   * The disk space reported to PD and in metrics. The reserve is scaled with the store's share of the disk, so that PD's thresholds are
   * unchanged.
   */
  get reported(): { readonly capacityBytes: number; readonly availableBytes: number; readonly reserveBytes: number } {
    const { space } = this
    const share = this.#isOnlyLogFull ? undefined : this.#own?.share
    if (share === undefined) return { ...space, reserveBytes: this.#reserveBytes }
    const availableBytes = Math.min(share.availableBytes, space.availableBytes)
    return {
      capacityBytes: share.capacityBytes,
      availableBytes,
      reserveBytes: Math.round((this.#reserveBytes * availableBytes) / Math.max(1, space.availableBytes)),
    }
  }
  get isFull(): boolean {
    return this.#isDataFull || this.#isLogBelow(this.#logReserveBytes)
  }
  /** The free space below which the store refuses entries. */
  get criticalBytes(): number {
    return criticalBytesOf(this.#reserveBytes)
  }
  /** Claims and staged files do not count here, because it may take further entries to release them. */
  get isCritical(): boolean {
    return (
      (this.#own?.availableBytes ?? Infinity) < this.criticalBytes ||
      this.#isLogBelow(criticalBytesOf(this.#logReserveBytes))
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
    return this.#freeBytes < bytes
  }
  get #freeBytes(): number {
    return this.#freeOf(this.#own, this.#unspentBytes)
  }
  /** An ingested file is a hard link to a file of the engine, so it must not make the store look full. */
  get #unspentBytes(): number {
    return this.sealed.bytes - this.sealed.spentBytes
  }

  /** The file system counts what is written. `raftstore.capacity` counts only the engine and the log by itself. */
  #freeOf(space: DiskSpace | undefined, sealedBytes: number): number {
    if (space === undefined) return Infinity
    const { availableBytes, quotaBytes = Infinity } = space
    const { bytes, unwrittenBytes } = this.#claims
    return Math.max(0, Math.min(availableBytes - unwrittenBytes, quotaBytes - bytes - sealedBytes))
  }

  /** Starts an empty claim. Enlarge it only after `unclaimedBytes` or `snapshotRefusal`, in the same iteration. */
  claim(): SpaceClaim {
    return new SpaceClaim(this.#claims)
  }

  /**
   * The space that a claim can take. It is measured anew, because the last sample lacks what was written or ingested
   * since.
   */
  unclaimedBytes(): number {
    return this.#freeOf(this.#measure?.() ?? this.#own, this.sealed.bytes)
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
    const availableBytes = this.#freeOf(this.#measure?.() ?? this.#own, this.#unspentBytes)
    if (availableBytes >= bytes + this.#reserveBytes) return undefined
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
