import { compareBytes, concatBytes, textKey } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { wirePrefixBytes } from '../../rawkv/codec.js'
import { nextKey } from '../arguments.js'
import type { OwnScan } from './own-writes.js'

const gapsMax = 16

const nameOf = ({ start, end, isReverse }: OwnScan): string => (isReverse ? `<${textKey(end)}` : `>${textKey(start)}`)

/**
 * Remembers where a transaction's recent scans found their first row. A loop that scans for the first row and deletes it would
 * otherwise read all the rows that it has deleted again in each iteration. Valid only while all reads use one snapshot.
 */
export class ScanStarts {
  /** Ranges of wire keys in which the transaction sees no row. */
  readonly #gaps = new Map<string, KeyRange>()
  #rowsAdded = 0

  /** The transaction now sees a row at this wire key. */
  onRow(key: Uint8Array): void {
    this.#rowsAdded++
    if (this.#gaps.size === 0) return
    for (const [name, { start, end }] of this.#gaps) {
      if (compareBytes(start, key) <= 0 && compareBytes(key, end) < 0) this.#gaps.delete(name)
    }
  }

  /** @returns the scan without the keys that are known to hold no row, and a callback for its first row */
  narrow(scan: OwnScan): { readonly scan: OwnScan; readonly onFirstRow: (row: Row) => void } {
    const name = nameOf(scan)
    const rowsAdded = this.#rowsAdded
    const gap = this.#gaps.get(name)
    const onFirstRow = (row: Row): void => {
      if (rowsAdded !== this.#rowsAdded) return
      const key = concatBytes(scan.start.subarray(0, wirePrefixBytes), row.key)
      this.#gaps.delete(name)
      this.#gaps.set(name, scan.isReverse ? { start: nextKey(key), end: scan.end } : { start: scan.start, end: key })
      if (this.#gaps.size > gapsMax) this.#gaps.delete(this.#gaps.keys().next().value!)
    }
    return {
      scan: gap === undefined ? scan : scan.isReverse ? { ...scan, end: gap.start } : { ...scan, start: gap.end },
      onFirstRow,
    }
  }
}

export async function* withFirstRow(
  pages: AsyncIterable<Row[]>,
  onFirstRow: (row: Row) => void,
): AsyncGenerator<Row[], void, undefined> {
  let isFirst = true
  for await (const rows of pages) {
    if (isFirst) onFirstRow(rows[0]!)
    isFirst = false
    yield rows
  }
}
