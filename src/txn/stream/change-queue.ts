import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import type { Change } from '../../mvcc/changes.js'
import { versionKey } from '../../mvcc/keys.js'
import type { NewerPage } from '../../mvcc/packed-changes.js'

/** The heap memory of a change without its key and value: the object, two views, their buffer and two bigints. */
const overheadBytes = 400
export const queuedBytesOf = ({ engineKey, value }: Change): number =>
  overheadBytes + engineKey.length + (value?.length ?? 0)

/** One pass over the stored versions of the range, in key order. */
interface Scan {
  /** The version key at which the next page starts. Undefined once the last page has been read. */
  cursor: Uint8Array | undefined
  /** The page whose changes are queued: its start, and their places, counted like `ChangeQueue.#taken`. */
  page: { readonly start: Uint8Array; readonly from: number; readonly to: number } | undefined
  /**
   * While a page is being read: the commits from the cursor on that were applied meanwhile. The page may or may not
   * have them.
   */
  meanwhile: Change[] | undefined
  /**
   * The region's resolved timestamp when the pass began: the pass finds every commit up to it. Undefined before the
   * first page.
   */
  coversTs: Ts | undefined
  /** Applied commits have been dropped, so the pass proves nothing above `coversTs`. */
  isPartial: boolean
}

/**
 * The changes that one subscription has yet to receive. It does no I/O.
 *
 * A subscription begins with a scan. A commit that is applied behind the scan's cursor is queued, and one ahead of it
 * is left to the scan, so each change is queued once, and a scan that waits holds no memory. After `drop`, a new scan
 * finds the changes again.
 */
export class ChangeQueue {
  readonly #start: Uint8Array
  /** The consumer has all commits up to this timestamp. */
  deliveredTs: Ts
  /** Whether a scan has been completed. */
  hasScanned = false
  /** Counts the calls of `drop`. A read that began before one is void. */
  generation = 0
  bytes = 0
  #changes: Change[] = []
  /** The index of the first change that has not been taken. */
  #first = 0
  /** The number of changes that were ever taken or dropped. */
  #taken = 0
  #scan: Scan | undefined
  /**
   * A resolved timestamp that is reached when `#taken` is `at`. Without it, a consumer that never empties the queue
   * would never get one.
   */
  #mark: { readonly ts: Ts; readonly at: number } | undefined

  constructor(start: Uint8Array, checkpointTs: Ts) {
    this.#start = start
    this.deliveredTs = checkpointTs
    this.#restart()
  }

  get length(): number {
    return this.#changes.length - this.#first
  }
  get isScanning(): boolean {
    return this.#scan !== undefined
  }
  get hasScanBegun(): boolean {
    return this.#scan?.coversTs !== undefined
  }
  /** Whether the first changes come from a scan. */
  get hasPage(): boolean {
    return this.#scan?.page !== undefined
  }
  get isPaging(): boolean {
    return this.hasPage || this.#scan?.meanwhile !== undefined
  }
  /** Whether applied commits take any of the memory. */
  get hasApplied(): boolean {
    const { page, meanwhile } = this.#scan ?? {}
    const paged = page === undefined ? 0 : page.to - Math.max(page.from, this.#taken)
    return this.length > paged || (meanwhile?.length ?? 0) > 0
  }
  get needsPage(): boolean {
    const scan = this.#scan
    return scan?.cursor !== undefined && scan.page === undefined && scan.meanwhile === undefined
  }

  #restart(): void {
    this.#scan = {
      cursor: this.#start,
      page: undefined,
      meanwhile: undefined,
      coversTs: undefined,
      isPartial: false,
    }
  }

  /** Adds a commit of the range that is being applied. */
  // Hot path: measure changes with bench feed.
  addApplied(change: Change): void {
    if (change.commitTs <= this.deliveredTs) return
    const scan = this.#scan
    if (scan === undefined) return this.#push(change)
    if (scan.isPartial) return
    if (isBefore(change, scan.cursor)) return this.#push(change)
    if (scan.meanwhile === undefined) return
    scan.meanwhile.push(change)
    this.bytes += queuedBytesOf(change)
  }

  #push(change: Change): void {
    this.#changes.push(change)
    this.bytes += queuedBytesOf(change)
  }

  /** Begins to read a page, which must see every commit that has been applied so far. @returns its start */
  beginPage(resolvedTs: Ts): Uint8Array {
    const scan = this.#scan!
    scan.coversTs ??= resolvedTs
    scan.meanwhile = []
    return scan.cursor!
  }

  /** @param page  undefined if the read failed and will be repeated */
  endPage(page: NewerPage | undefined): void {
    const scan = this.#scan!
    const meanwhile = scan.meanwhile!
    scan.meanwhile = undefined
    for (const change of meanwhile) this.bytes -= queuedBytesOf(change)
    if (page === undefined) return
    const from = this.#taken + this.length
    for (const change of page.changes) if (!scan.isPartial || change.commitTs <= scan.coversTs!) this.#push(change)
    scan.page = { start: scan.cursor!, from, to: this.#taken + this.length }
    scan.cursor = page.resume
    const found = new Set(meanwhile.length === 0 ? [] : page.changes.map(nameOf))
    for (const change of meanwhile) if (isBefore(change, page.resume) && !found.has(nameOf(change))) this.#push(change)
    this.take(0)
  }

  peek(countMax: number): Change[] {
    return this.#changes.slice(this.#first, this.#first + countMax)
  }

  /** Removes the first changes, which the consumer has received. */
  take(count: number): void {
    for (let left = count; left > 0; left--) this.bytes -= queuedBytesOf(this.#changes[this.#first++]!)
    this.#taken += count
    if (this.#first > 0 && 2 * this.#first >= this.#changes.length) {
      this.#changes = this.#changes.slice(this.#first)
      this.#first = 0
    }
    if (this.#mark !== undefined && this.#mark.at <= this.#taken) {
      this.deliveredTs = laterTs(this.deliveredTs, this.#mark.ts)
      this.#mark = undefined
    }
    const scan = this.#scan
    if (scan?.page === undefined || this.#taken < scan.page.to) return
    scan.page = undefined
    if (scan.cursor === undefined) this.#endScan(scan)
  }

  #endScan({ isPartial, coversTs }: Scan): void {
    this.hasScanned = true
    this.#scan = undefined
    if (!isPartial) return
    this.deliveredTs = coversTs!
    this.#restart()
  }

  /**
   * Raises `deliveredTs`, now or when the changes that are queued now have been taken.
   * @param resolvedTs  that of the region
   */
  resolve(resolvedTs: Ts): void {
    if (this.#scan !== undefined || resolvedTs <= this.deliveredTs) return
    if (this.length === 0) this.deliveredTs = resolvedTs
    else this.#mark ??= { ts: resolvedTs, at: this.#taken + this.length }
  }

  /**
   * Frees all memory. A scan in progress continues up to `coversTs`, so that a consumer that is too slow still
   * advances.
   */
  drop(): void {
    const scan = this.#scan
    const cursor = scan && this.#firstUntaken(scan)
    this.generation++
    this.#taken += this.length
    this.#changes = []
    this.#first = this.bytes = 0
    this.#mark = undefined
    if (scan?.coversTs === undefined || scan.coversTs <= this.deliveredTs) return this.#restart()
    this.#scan = { cursor, page: undefined, meanwhile: undefined, coversTs: scan.coversTs, isPartial: true }
  }

  #firstUntaken({ page, cursor }: Scan): Uint8Array | undefined {
    if (page === undefined) return cursor
    if (this.#taken <= page.from) return page.start
    const { engineKey, commitTs } = this.#changes[this.#first]!
    return versionKey(engineKey, commitTs)
  }
}

const nameOf = ({ engineKey, commitTs }: Change): string => textKey(versionKey(engineKey, commitTs))

/** @param cursor  undefined: the end of the range */
const isBefore = ({ engineKey, commitTs }: Change, cursor: Uint8Array | undefined): boolean =>
  cursor === undefined || compareBytes(versionKey(engineKey, commitTs), cursor) < 0
