import type { ServerError } from '../../common/errors.js'
import type { StoreId } from '../../common/ids.js'
import { haveMajority, votes, type PeerRef, type Region } from '../../common/cluster/region.js'
import { BatchOp, Cf } from '../../engine/api.js'
import { readBatch } from '../../engine/batch-writer.js'
import { MessageType, type Message } from '../../raft/types.js'
import { DiskState, DiskStates } from '../context/disk-states.js'

export interface DiskSpace {
  readonly capacityBytes: number
  readonly availableBytes: number
  /** The file system can create almost no more files. `availableBytes` is then 0. */
  readonly isOutOfInodes?: boolean
  /** The part of `availableBytes` that writes may not use. */
  readonly heldBackBytes?: number
  /** With `raftstore.capacity`: what the engine and the Raft log leave of it, even if the disk has less. */
  readonly quotaBytes?: number
  /** The Raft log's volume, if it has one of its own. */
  readonly raftLog?: DiskSpace
  /** The stores that use this disk. Default 1. */
  readonly storesOnDisk?: number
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
/** What a rewrite of the Raft log leaves free in any case, because the log's files grow in steps of up to 4 MiB. */
const logStepsBytes = 8 << 20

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
export class DiskMonitor {
  readonly #storeId: StoreId
  readonly #reserveBytes: number
  readonly #measure: (() => DiskSpace | undefined) | undefined
  readonly #claims: ClaimTotals = { bytes: 0, unwrittenBytes: 0 }
  #own: DiskSpace | undefined
  readonly #states: DiskStates
  #isAnyLow = false
  /** The engine could not flush its memtables for lack of space. */
  #isEngineFull = false
  /** `isFull` at the last sample. */
  #wasFull = false
  /** The sealed staged files. `Uploads` sets it. */
  sealed: { readonly bytes: number; readonly spentBytes: number } = { bytes: 0, spentBytes: 0 }

  /** @param measure  returns the space at this moment */
  constructor(
    storeId: StoreId,
    reserveBytes: number,
    measure?: () => DiskSpace | undefined,
    states = new DiskStates(storeId),
  ) {
    this.#states = states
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
  /** The free space above the reserve on the Raft log's volume, and the number of stores that share it. */
  get logVolume(): { readonly freeBytes: number; readonly stores: number } {
    const freeBytes = (this.#own?.raftLog?.availableBytes ?? this.#freeBytes) - this.#reserveBytes
    return { freeBytes: Math.max(0, freeBytes), stores: this.#own?.storesOnDisk ?? 1 }
  }
  /** The store's share of the data volume's free space, whatever is left on the Raft log's volume. Infinity if it is unknown. */
  get dataShareBytes(): number {
    return Math.min(this.#own?.share?.availableBytes ?? Infinity, this.#freeBytes)
  }
  /** The store's share of the data volume's free space above the reserve. */
  get spareBytes(): number {
    return Math.max(0, this.#freeBytes - this.#reserveBytes) / (this.#own?.storesOnDisk ?? 1)
  }
  /** No store is known to be full, so writes need no check. */
  get isAmple(): boolean {
    return !this.#wasFull && !this.#states.isAnyOtherFull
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

  /**
   * How much of the Raft log the store may copy now, measured anew. That may use the reserve, because it frees more than it takes. Each
   * store on the disk may do so at the same time, and one more share remains for other writes.
   */
  rewritableBytes(): number {
    const space = this.#measure?.() ?? this.#own
    if (space === undefined) return Infinity
    const freeBytes = space.raftLog?.availableBytes ?? space.availableBytes - this.#claims.unwrittenBytes
    return (freeBytes - Math.min(this.#reserveBytes, logStepsBytes)) / ((space.storesOnDisk ?? 1) + 1)
  }

  /** Records the local disk's space. @returns whether `isFull` changed */
  update(space: DiskSpace | undefined, isEngineFull = false): boolean {
    const before = this.isFull
    this.#isEngineFull = isEngineFull
    this.#own = space
    this.#wasFull = this.isFull
    return this.isFull !== before
  }

  /** Records PD's lists of the stores that are full or low on space. */
  learn(full: readonly StoreId[], low: readonly StoreId[]): void {
    this.#states.setListedFull(full)
    this.#isAnyLow = low.length > 0
  }

  /** Why the local disk counts as full. */
  get shortage(): string {
    if (this.#own?.isOutOfInodes === true || this.#own?.raftLog?.isOutOfInodes === true)
      return 'the file system has run out of inodes; delete some files, and writes resume automatically'
    if (this.#isEngineFull) return 'the disk is full; free some space, and writes resume automatically'
    return this.#isOnlyLogFull
      ? `the Raft log's volume has ${this.space.availableBytes} bytes free, ${this.#logReserveBytes} are reserved`
      : `${this.space.availableBytes} bytes are free, ${this.#reserveBytes} are kept in reserve`
  }

  /**
   * The error for a write that lacks space, or undefined. Deletes are allowed, because they free space, unless so many
   * followers refuse entries that nothing can commit.
   */
  refusal({ peers }: Region, records: Uint8Array, mayUseReserve = false): ServerError | undefined {
    const isOwn = ({ storeId }: PeerRef): boolean => storeId === this.#storeId
    const isFull = (peer: PeerRef): boolean => (isOwn(peer) ? this.isFull : this.#states.isFull(peer.storeId))
    const accepts = (peer: PeerRef): boolean => isOwn(peer) || this.#states.of(peer.storeId) < DiskState.Exhausted
    const voters = peers.filter(votes)
    const storeIds = voters.filter(isFull).map(peer => peer.storeId)
    const ofVoters = `${storeIds.length} of the ${voters.length} stores with a voter of this region`
    if (storeIds.length > 0 && !haveMajority(peers, accepts)) {
      const reason = `${ofVoters} have used up their disk reserve, so even deletes fail; free some space there`
      return { kind: 'DiskFull', storeIds, reason }
    }
    const hasSpace = !this.isFull && haveMajority(peers, peer => !isFull(peer))
    if (hasSpace || mayUseReserve || isAllDeletes(records)) return undefined
    const reason = this.isFull ? this.shortage : `${ofVoters} are down to their disk reserve`
    return { kind: 'DiskFull', storeIds, reason }
  }

  /** Whether to drop an append for lack of space. A new leader's empty entry is accepted, because reads wait for it. */
  refusesAppend({ type, entries, logTerm }: Message): boolean {
    if (type !== MessageType.Append || entries.length === 0 || !this.isCritical) return false
    return entries.some(({ data, term }, at) => data.length > 0 || term === (entries[at - 1]?.term ?? logTerm))
  }

  /** The error for a snapshot that does not fit beside the reserve, or undefined. */
  snapshotRefusal(bytes: number): ServerError | undefined {
    const availableBytes = this.#freeOf(this.#measure?.() ?? this.#own, this.#unspentBytes)
    if (availableBytes >= bytes + this.#reserveBytes) return undefined
    const reason = `a snapshot of ${bytes} bytes does not fit: ${availableBytes} are free, ${this.#reserveBytes} are kept in reserve`
    return { kind: 'DiskFull', storeIds: [this.#storeId], reason }
  }
}

export function isAllDeletes(records: Uint8Array): boolean {
  for (const { op, cf } of readBatch(records)) {
    if (cf !== Cf.Default || (op !== BatchOp.Delete && op !== BatchOp.DeleteRange)) return false
  }
  return true
}
