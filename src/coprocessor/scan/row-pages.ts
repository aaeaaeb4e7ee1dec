/** Only the store's own thread can read the in-memory engine. It reads the visible rows a page at a time, and a worker decodes them. */
import type { KeyError } from '../../common/keys/key-error.js'
import { PackedRows } from '../../common/encoding/rows.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { ReadAt, ReadRow } from '../../mvcc/read.js'
import { scanKeys } from '../../mvcc/reader.js'
import type { RecordSource } from '../../mvcc/source.js'
import { usualScanLimits, type ScanLimits } from './scan-knobs.js'

export interface PagePosition {
  /** Ranges that are finished, counted in scan order. */
  readonly rangesDone: number
  /** Where the rest of the current range starts, or in a descending scan ends. Undefined: the whole range is left. */
  readonly key: Uint8Array | undefined
}

export interface PageRequest {
  readonly from: PagePosition
  readonly descending: boolean
  readonly rowsMax: number
}

export interface RowPage {
  /** Packed rows with stored keys. */
  readonly rows: Uint8Array
  /** The index of each row's range. */
  readonly rowRanges: readonly number[]
  readonly next: PagePosition
  /** The scan is blocked after these rows. */
  readonly blocked: KeyError | undefined
}

/** Wraps the rows that a request carries as the only page of a single-range scan. */
export const givenPage = ({ bytes, length }: PackedRows): RowPage => ({
  rows: new Uint8Array(bytes),
  rowRanges: new Array<number>(length).fill(0),
  next: { rangesDone: 1, key: undefined },
  blocked: undefined,
})

export function readPage(
  source: RecordSource,
  at: ReadAt,
  ranges: readonly KeyRange[],
  request: PageRequest,
  limits: ScanLimits = usualScanLimits,
): RowPage {
  const { from, descending } = request
  const rows: ReadRow[] = []
  const rowRanges: number[] = []
  let { rangesDone, key } = from
  let blocked: KeyError | undefined
  let bytes = 0
  const rangesEnd = Math.min(ranges.length, rangesDone + limits.pageRanges)
  while (rangesDone < rangesEnd && rows.length < request.rowsMax && bytes < limits.pageBytes) {
    const index = descending ? ranges.length - 1 - rangesDone : rangesDone
    const range = { ...ranges[index]!, ...(key !== undefined && { [descending ? 'end' : 'start']: key }) }
    const found = scanKeys(source, {
      ...at,
      ...range,
      kind: 'scan',
      isReverse: descending,
      rowsMax: request.rowsMax - rows.length,
      bytesMax: limits.pageBytes - bytes,
      keysMax: limits.pageKeys,
      keysOnly: false,
      sampleStep: 0,
    })
    blocked = found.error
    for (const row of found.rows) {
      blocked = row.error
      if (blocked !== undefined) break
      rows.push(row)
      rowRanges.push(index)
      bytes += row.bytes
    }
    if (blocked !== undefined) break
    key = found.resume
    if (key !== undefined) break
    rangesDone++
  }
  // Copy the bytes, because sending a view to another thread would clone its whole buffer.
  return {
    rows: new Uint8Array(PackedRows.of(rows).bytes),
    rowRanges,
    next: { rangesDone, key: key && new Uint8Array(key) },
    blocked,
  }
}
