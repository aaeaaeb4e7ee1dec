import { hasAddon } from '#first-use'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { rowHeaderBytes } from '../../common/encoding/rows.js'
import { readU32 } from '../../common/encoding/u32.js'
import { addon } from '../../engine/native.js'
import { afterVersions } from '../../mvcc/keys.js'
import type { BatchMemory } from './batch-memory.js'
import { assertProgress } from './progress.js'
import { rangeAt, rangeCountOf } from './ranges.js'
import type { PageRequest, RowPage } from './row-pages.js'
import { BlockedError, type BatchReader } from './row-source.js'
import { BatchSummary } from './summary.js'
import { decodeTableColumns } from './table-decoder.js'

export type FetchPage = (request: PageRequest) => Promise<RowPage>

/** Decodes the pages that the store's thread reads from the in-memory engine. */
export class PageReader implements BatchReader {
  readonly rangeCounts: number[]
  resume: Uint8Array | undefined
  pending: Promise<void> | undefined
  #page: RowPage = { rows: emptyBytes, rowRanges: [], next: { rangesDone: 0, key: undefined }, blocked: undefined }
  #pageStart: Uint8Array | undefined
  /** The rows of the page that have been delivered, and their bytes. */
  #rows = 0
  #bytes = 0

  /** @param ranges  from `packRanges` */
  constructor(
    readonly ranges: Uint8Array,
    readonly descending: boolean,
    readonly fetch: FetchPage,
  ) {
    this.rangeCounts = new Array<number>(rangeCountOf(ranges)).fill(0)
    this.resume = this.#pageStart = this.#pageEnd()
  }

  read(columns: Uint8Array, rowsMax: number, { blocks, heap }: BatchMemory): BatchSummary | undefined {
    const { rows, rowRanges, next, blocked } = this.#page
    if (this.#rows === rowRanges.length) {
      if (blocked !== undefined) throw new BlockedError(blocked)
      assertProgress(this.#pageStart, this.#pageEnd(), { rows: this.#rows, descending: this.descending })
      this.pending ??= this.fetch({ from: next, descending: this.descending, rowsMax }).then(page => {
        this.#take(page)
      })
      return undefined
    }
    const decode = hasAddon() ? addon.decodeColumns : decodeTableColumns
    const summary = new BatchSummary(decode(columns, rows.subarray(this.#bytes), rowsMax, blocks, heap))
    let lastRowAt = -1
    for (let left = summary.rows; left > 0; left--) {
      this.rangeCounts[rowRanges[this.#rows++]!]!++
      lastRowAt = this.#bytes
      this.#bytes += rowHeaderBytes + readU32(rows, lastRowAt) + readU32(rows, lastRowAt + 4)
    }
    if (this.#rows === rowRanges.length && blocked === undefined) {
      this.resume = this.#pageEnd()
    } else if (lastRowAt >= 0) {
      const lastKey = encodeBytes(
        rows.subarray(lastRowAt + rowHeaderBytes, lastRowAt + rowHeaderBytes + readU32(rows, lastRowAt)),
      )
      this.resume = this.descending ? lastKey : afterVersions(lastKey)
    }
    return summary
  }

  #take(page: RowPage): void {
    this.#pageStart = this.#pageEnd()
    this.#page = page
    this.#rows = 0
    this.#bytes = 0
    this.pending = undefined
    if (page.rowRanges.length === 0 && page.blocked === undefined) this.resume = this.#pageEnd()
  }

  #pageEnd(): Uint8Array | undefined {
    const { rangesDone, key } = this.#page.next
    const count = this.rangeCounts.length
    if (rangesDone === count) return undefined
    return (
      key ??
      (this.descending ? rangeAt(this.ranges, count - 1 - rangesDone).end : rangeAt(this.ranges, rangesDone).start)
    )
  }
}
