/**
 * The changes that one subscription has yet to receive. It does no I/O.
 *
 * Writers never wait for a consumer, and a consumer may pause for hours, so the queue cannot simply keep every commit. It relies on the
 * engine instead: a scan finds all stored versions above `deliveredTs`, so the queue may drop its contents at any time and scan again.
 * The scan holds no snapshot. A commit that is applied behind its cursor is queued, and one ahead of it is left to the scan. Each change
 * is thus queued once, and a scan that waits holds no memory.
 *
 * The state decides where an applied commit goes, and whether a resolved timestamp may be passed on. A wrong decision loses a row
 * without an error, so each transition asserts the state that it comes from. `addApplied` and `drop` are allowed in every state and
 * assert nothing: they run while the store applies entries, where an exception would stop it.
 */
import { assert } from '../../common/assert.js'
import { compareBytes, textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { Change } from '../../mvcc/changes.js'
import { versionKey } from '../../mvcc/keys.js'
import type { NewerPage } from '../../mvcc/packed-changes.js'

/** The heap memory of a change without its key and value: the object, two views, their buffer and two bigints. */
const overheadBytes = 400
export const queuedBytesOf = ({ engineKey, value }: Change): number =>
  overheadBytes + engineKey.length + (value?.length ?? 0)

/**
 *                     ┌──── read failed ────┐
 *                     │                     ▼
 *   unscanned ──► reading ◄──────────── scanning
 *       ▲             │                     ▲
 *       │             ▼                     │
 *       └─ partial ─ draining ─ more pages ─┘
 *                     │
 *                     ▼
 *                   live ◄──► resolving          `drop` leads from any state to unscanned or scanning
 *
 * - `unscanned`: a scan is needed, and has not begun. It will find the commits that are applied now.
 * - `reading`: a page is being read. It may or may not have the commits from the cursor on that are applied now, so they are set aside.
 * - `draining`: a page is queued. The next one is read when the consumer has taken it.
 * - `scanning`: the scan waits for its next page.
 * - `live`: the scan is complete, so every applied commit is queued.
 * - `resolving`: like `live`, and a resolved timestamp waits for the changes that were queued before it. Without this state, a consumer
 *   that never empties the queue would never get one.
 */
export type QueueStatus = 'unscanned' | 'reading' | 'draining' | 'scanning' | 'live' | 'resolving'

/** One pass over the stored versions of the range, in key order. */
interface Scan {
  /** The region's resolved timestamp when the pass began: the pass finds every commit up to it. */
  readonly coversTs: Ts
  /** Applied commits have been dropped, so the pass proves nothing above `coversTs`, and another one must follow. */
  readonly isPartial: boolean
}

/** A `cursor` is the version key at which the next page starts. Places in the queue are counted like `ChangeQueue.#taken`. */
type State =
  | { readonly status: 'unscanned' | 'live' }
  | { readonly status: 'scanning'; readonly scan: Scan; readonly cursor: Uint8Array }
  | { readonly status: 'reading'; readonly scan: Scan; readonly cursor: Uint8Array; readonly meanwhile: Change[] }
  | {
      readonly status: 'draining'
      readonly scan: Scan
      /** Undefined after the last page. */
      readonly cursor: Uint8Array | undefined
      readonly page: { readonly start: Uint8Array; readonly from: number; readonly to: number }
    }
  | { readonly status: 'resolving'; readonly ts: Ts; readonly at: number }

const unscanned: State = { status: 'unscanned' }
const live: State = { status: 'live' }

export class ChangeQueue {
  readonly #start: Uint8Array
  #state = unscanned
  #deliveredTs: Ts
  #hasScanned = false
  #generation = 0
  #bytes = 0
  #changes: Change[] = []
  /** The index of the first change that has not been taken. */
  #first = 0
  /** The number of changes that were ever taken or dropped. */
  #taken = 0

  constructor(start: Uint8Array, checkpointTs: Ts) {
    this.#start = start
    this.#deliveredTs = checkpointTs
  }

  get status(): QueueStatus {
    return this.#state.status
  }
  /** The consumer has all commits up to this timestamp. */
  get deliveredTs(): Ts {
    return this.#deliveredTs
  }
  /** Whether a scan has been completed. */
  get hasScanned(): boolean {
    return this.#hasScanned
  }
  /** Counts the calls of `drop`. A read that began before one is void. */
  get generation(): number {
    return this.#generation
  }
  get bytes(): number {
    return this.#bytes
  }
  get length(): number {
    return this.#changes.length - this.#first
  }
  get isLive(): boolean {
    return this.status === 'live' || this.status === 'resolving'
  }
  get isPaging(): boolean {
    return this.status === 'reading' || this.status === 'draining'
  }
  get needsPage(): boolean {
    return this.status === 'unscanned' || this.status === 'scanning'
  }
  /** Whether applied commits take any of the memory. */
  get hasApplied(): boolean {
    const state = this.#state
    if (state.status === 'draining') return this.length > state.page.to - Math.max(state.page.from, this.#taken)
    return this.length > 0 || (state.status === 'reading' && state.meanwhile.length > 0)
  }

  /** Between two pages: the consumer has the commits up to `coversTs` whose version keys are before `cursor`. */
  get scanned(): { readonly cursor: Uint8Array; readonly coversTs: Ts } | undefined {
    const state = this.#state
    return state.status === 'scanning' ? { cursor: state.cursor, coversTs: state.scan.coversTs } : undefined
  }

  #cannot(transition: string): () => string {
    return () => `a change queue cannot ${transition} when it is ${this.status}`
  }

  /** Adds a commit of the range that is being applied. It is above the region's resolved timestamp. */
  // Hot path: measure changes with bench feed.
  addApplied(change: Change): void {
    if (change.commitTs <= this.#deliveredTs) return
    const state = this.#state
    switch (state.status) {
      case 'live':
      case 'resolving':
        return this.#push(change)
      case 'unscanned':
        return
      case 'reading':
      case 'draining':
      case 'scanning':
        if (state.scan.isPartial) return
        if (isBefore(change, state.cursor)) return this.#push(change)
        if (state.status !== 'reading') return
        state.meanwhile.push(change)
        this.#bytes += queuedBytesOf(change)
    }
  }

  #push(change: Change): void {
    this.#changes.push(change)
    this.#bytes += queuedBytesOf(change)
  }

  /** Begins to read a page, which must see every commit that has been applied so far. @returns its start */
  beginPage(resolvedTs: Ts): Uint8Array {
    assert(this.needsPage, this.#cannot('begin a page'))
    const state = this.#state
    const { scan, cursor } =
      state.status === 'scanning' ? state : { scan: { coversTs: resolvedTs, isPartial: false }, cursor: this.#start }
    this.#state = { status: 'reading', scan, cursor, meanwhile: [] }
    return cursor
  }

  /** @param page  the changes above `deliveredTs`; undefined if the read failed and will be repeated */
  endPage(page: NewerPage | undefined): void {
    const state = this.#state
    assert(state.status === 'reading', this.#cannot('end a page'))
    const { scan, cursor, meanwhile } = state
    for (const change of meanwhile) this.#bytes -= queuedBytesOf(change)
    if (page === undefined) {
      this.#state = { status: 'scanning', scan, cursor }
      return
    }
    const from = this.#taken + this.length
    for (const change of page.changes) if (!scan.isPartial || change.commitTs <= scan.coversTs) this.#push(change)
    const to = this.#taken + this.length
    this.#state = { status: 'draining', scan, cursor: page.resume, page: { start: cursor, from, to } }
    const found = new Set(meanwhile.length === 0 ? [] : page.changes.map(nameOf))
    for (const change of meanwhile) if (isBefore(change, page.resume) && !found.has(nameOf(change))) this.#push(change)
    this.take(0)
  }

  peek(countMax: number): Change[] {
    return this.#changes.slice(this.#first, this.#first + countMax)
  }

  /** Removes the first changes, which the consumer has received. */
  take(count: number): void {
    assert(count <= this.length, 'a consumer takes only changes that are queued')
    for (let left = count; left > 0; left--) this.#bytes -= queuedBytesOf(this.#changes[this.#first++]!)
    this.#taken += count
    if (this.#first > 0 && 2 * this.#first >= this.#changes.length) {
      this.#changes = this.#changes.slice(this.#first)
      this.#first = 0
    }
    const state = this.#state
    if (state.status === 'resolving' && this.#taken >= state.at) {
      this.#advance(state.ts)
      this.#state = live
    } else if (state.status === 'draining' && this.#taken >= state.page.to) {
      const { scan, cursor } = state
      if (cursor === undefined) this.#endScan(scan)
      else this.#state = { status: 'scanning', scan, cursor }
    }
  }

  #endScan({ isPartial, coversTs }: Scan): void {
    if (isPartial) this.#advance(coversTs)
    this.#hasScanned = true
    this.#state = isPartial ? unscanned : live
  }

  /**
   * Raises `deliveredTs`, now or when the changes that are queued now have been taken. It has no effect during a scan.
   * @param resolvedTs  that of the region
   */
  resolve(resolvedTs: Ts): void {
    if (this.#state !== live || resolvedTs <= this.#deliveredTs) return
    if (this.length === 0) this.#advance(resolvedTs)
    else this.#state = { status: 'resolving', ts: resolvedTs, at: this.#taken + this.length }
  }

  /** The changes that are queued now are taken before the next call, so each is checked once. */
  #advance(ts: Ts): void {
    assert(ts > this.#deliveredTs, 'a resolved timestamp never goes back')
    for (let at = this.#first; at < this.#changes.length; at++)
      assert(this.#changes[at]!.commitTs > ts, 'a resolved timestamp never passes a queued change')
    this.#deliveredTs = ts
  }

  /** Frees all memory. A scan in progress continues up to `coversTs`, so that a consumer that is too slow still advances. */
  drop(): void {
    const state = this.#state
    if ('scan' in state && state.scan.coversTs > this.#deliveredTs) {
      const cursor = state.status === 'draining' ? this.#firstUntaken(state.page) : state.cursor
      this.#state = { status: 'scanning', scan: { coversTs: state.scan.coversTs, isPartial: true }, cursor }
    } else this.#state = unscanned
    this.#generation++
    this.#taken += this.length
    this.#changes = []
    this.#first = this.#bytes = 0
  }

  #firstUntaken(page: { readonly start: Uint8Array; readonly from: number }): Uint8Array {
    if (this.#taken <= page.from) return page.start
    const { engineKey, commitTs } = this.#changes[this.#first]!
    return versionKey(engineKey, commitTs)
  }
}

const nameOf = ({ engineKey, commitTs }: Change): string => textKey(versionKey(engineKey, commitTs))

/** @param cursor  undefined: the end of the range */
const isBefore = ({ engineKey, commitTs }: Change, cursor: Uint8Array | undefined): boolean =>
  cursor === undefined || compareBytes(versionKey(engineKey, commitTs), cursor) < 0
