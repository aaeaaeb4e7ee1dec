import type { ServerError } from '../../common/errors.js'
import type { DiskMonitor, SpaceClaim } from '../health/disk-monitor.js'
import type { StoreShared } from '../context/shared.js'
import { ingestLimits, Priority, startAgain } from './limits.js'
import type { StagedFiles } from './staged-files.js'

type Shared = Pick<StoreShared, 'config' | 'deps' | 'env'>

/** An upload, as far as its space is concerned. */
export interface SpaceHolder {
  readonly priority: Priority
  readonly claim: SpaceClaim
  /** False once it has ended. It keeps its claim until its files are deleted. */
  readonly isOpen: boolean
  /** Ends the upload. */
  abort(error: ServerError): void
}

/** The total size that a holder's claim must have, and the size that would spare it further requests. */
export interface SpaceNeed {
  readonly leastBytes: number
  readonly wantedBytes: number
}

interface Request extends SpaceNeed {
  readonly sinceMs: number
  readonly onGranted: () => void
}

const claimed = (holders: readonly SpaceHolder[]): number => holders.reduce((sum, { claim }) => sum + claim.bytes, 0)

/**
 * Grants disk space to uploads, within the free space and `import.max-staged-size`. Requests are served by priority,
 * and then by the age of their upload. The first one waits if other uploads may free enough. Those that rank below it
 * get nothing meanwhile, and are aborted if it needs their space. Uploads that would each fit alone therefore never all
 * fail.
 */
export class StagingSpace {
  readonly #shared: Shared
  readonly #files: StagedFiles
  readonly #disk: DiskMonitor
  /** Oldest first. */
  readonly #holders = new Set<SpaceHolder>()
  readonly #requests = new Map<SpaceHolder, Request>()
  #isServing = false

  constructor(shared: Shared, files: StagedFiles, disk: DiskMonitor) {
    this.#shared = shared
    this.#files = files
    this.#disk = disk
  }

  /** The size of the sealed files, and all that uploads have reserved. */
  get bytes(): number {
    return this.#files.bytes + claimed([...this.#holders])
  }

  add(holder: SpaceHolder): void {
    this.#holders.add(holder)
  }

  /** Call it when the holder's files are deleted, or counted as a sealed file. */
  release(holder: SpaceHolder): void {
    holder.claim.set(0, 0)
    this.#holders.delete(holder)
    this.serve()
  }

  /** Enlarges a holder's claim, and then runs `onGranted`. If that is impossible, it aborts the holder. */
  request(holder: SpaceHolder, need: SpaceNeed, onGranted: () => void): void {
    if (need.leastBytes <= holder.claim.bytes) return onGranted()
    this.#requests.set(holder, { ...need, onGranted, sinceMs: this.#shared.env.clock.monotonicMs() })
    this.serve()
  }

  /** Decides the requests that can be decided. Call it when space is freed, and about once a second. */
  serve(): void {
    if (this.#isServing) return
    this.#isServing = true
    try {
      while (this.#requests.size > 0 && this.#decideFirst());
    } finally {
      this.#isServing = false
    }
  }

  /**
   * The error for an upload when other writers have taken the space that it relies on: clients, compactions, or another
   * process. They may take half of the margin, so that a claim of all the spare space survives a few writes.
   */
  lowSpaceRefusal(): Extract<ServerError, { kind: 'DiskFull' }> | undefined {
    const { capacityBytes, availableBytes } = this.#disk.space
    const bytesMin = (this.#keptBytes(Priority.Client) + this.#shared.config.reserveDiskBytes) / 2
    const isLow = this.#disk.isFull || (capacityBytes > 0 && availableBytes < bytesMin)
    return isLow ? this.#diskFull(Priority.Client, 0) : undefined
  }

  /** @returns false if the first request has to wait */
  #decideFirst(): boolean {
    for (const holder of this.#requests.keys()) if (!holder.isOpen) this.#requests.delete(holder)
    const ranked = [...this.#holders].sort((left, right) => right.priority - left.priority)
    const first = ranked.find(holder => this.#requests.has(holder))
    if (first === undefined) return false
    const { leastBytes, wantedBytes, sinceMs, onGranted } = this.#requests.get(first)!
    const { claim, priority } = first
    const isLate = this.#shared.env.clock.monotonicMs() - sinceMs >= ingestLimits.spaceWaitMs
    const others = ranked.filter(other => other !== first && other.claim.bytes > 0)
    const spareBytes = Math.floor(Math.min(this.#spareOnDisk(priority), this.#spareInLimit(priority)))
    const bytes = Math.min(wantedBytes, claim.bytes + spareBytes)
    if (bytes < leastBytes) return this.#makeSpace(first, ranked, leastBytes - bytes, isLate)
    // An upload that has not begun loses nothing by waiting for all that it wants.
    const canWait = claim.bytes === 0 && !isLate && others.some(other => !this.#requests.has(other))
    if (bytes < wantedBytes && canWait) return false
    this.#requests.delete(first)
    claim.set(bytes, claim.writtenBytes)
    onGranted()
    return true
  }

  /** Aborts an upload for the first request, or refuses that request. @returns false if it has to wait instead */
  #makeSpace(first: SpaceHolder, ranked: readonly SpaceHolder[], missingBytes: number, isLate: boolean): boolean {
    const { claim, priority } = first
    const error = this.#refusal(priority, this.#requests.get(first)!.leastBytes - claim.bytes)
    const comingBytes = this.#files.releaseSpent() + claimed(ranked.filter(other => !other.isOpen))
    const open = ranked.filter(other => other.isOpen && other.claim.bytes > 0)
    const below = open.filter(other => ranked.indexOf(other) > ranked.indexOf(first))
    if (comingBytes < missingBytes && comingBytes + claimed(below) >= missingBytes) {
      const isForced = priority === Priority.Committed || (isLate && claim.bytes > 0)
      const victim = below.findLast(other => isForced || this.#requests.has(other))
      victim?.abort(startAgain('its space was needed for a file that goes first: write it again'))
      if (victim !== undefined) return true
    }
    const mayFit = comingBytes + claimed(open) - claim.bytes >= missingBytes
    // Files that are being deleted are worth the wait even when the time is over.
    const isSoon = claimed(ranked.filter(other => !other.isOpen)) >= missingBytes
    if (isSoon || (mayFit && !isLate)) return false
    first.abort(error)
    return true
  }

  /** A committed entry may use the disk down to the level at which the store stops accepting entries. */
  #keptBytes(priority: Priority): number {
    if (priority === Priority.Committed) return this.#disk.criticalBytes
    const marginBytes = Math.min(ingestLimits.freeBytesMin, this.#disk.space.capacityBytes / 10)
    return Math.ceil(this.#shared.config.reserveDiskBytes + marginBytes)
  }

  #spareOnDisk(priority: Priority): number {
    const unclaimedBytes = this.#disk.unclaimedBytes()
    return priority !== Priority.Committed && this.#disk.isFull ? 0 : unclaimedBytes - this.#keptBytes(priority)
  }

  #spareInLimit(priority: Priority): number {
    return priority === Priority.Committed ? Infinity : this.#shared.config.stagedBytesMax - this.bytes
  }

  #refusal(priority: Priority, moreBytes: number): ServerError {
    if (this.#spareInLimit(priority) >= moreBytes) return this.#diskFull(priority, moreBytes)
    return startAgain(
      `staged files would hold ${this.bytes + moreBytes} bytes, at most ${this.#shared.config.stagedBytesMax}: ` +
        'ingest some first, or raise import.max-staged-size',
    )
  }

  #diskFull(priority: Priority, moreBytes: number): Extract<ServerError, { kind: 'DiskFull' }> {
    const reason =
      `cannot stage ${moreBytes > 0 ? `${moreBytes} more bytes` : 'a file'}: ` +
      `${this.#disk.space.availableBytes} bytes are free, and ${this.#keptBytes(priority)} must stay free; ` +
      'ingest the staged files, or add space'
    return { kind: 'DiskFull', storeIds: [this.#shared.deps.storeId], reason }
  }
}
