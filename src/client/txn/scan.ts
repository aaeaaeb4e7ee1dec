import { limits } from '../../common/flow/limits.js'
import type { Row } from '../../common/encoding/rows.js'
import { checkOptions, type TxnKey } from '../arguments.js'
import { withCallerStack } from '../caller-stack.js'
import { InvalidArgumentError } from '../errors.js'
import { allRows, RowIterator, scanResultNames } from '../raw-scan.js'
import { decodeRows } from '../typed/typed-values.js'
import type { Erased, ValueFamily, ValueKey, ValueRow } from '../values/value-keys.js'
import { optionNames, type Warnings } from '../warnings.js'
import type { Activity } from './activity.js'
import type { SnapshotReadOption } from './get-options.js'
import type { RowCursor } from './plain-reads.js'
import { ScanHold } from './scan-holds.js'

export const pageRowsDefault = 1_024

export interface TxnScanOptions extends SnapshotReadOption {
  /** The maximum number of rows. Default: all. */
  readonly limit?: number
  /** Return keys with empty values. */
  readonly keysOnly?: boolean
  /** The number of rows to fetch per request. Default 1024. */
  readonly pageRows?: number
  /** The time limit for each page. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal
}

const scanNames = optionNames<TxnScanOptions>('a scan', {
  limit: true,
  keysOnly: true,
  pageRows: true,
  timeoutMs: true,
  signal: true,
  snapshot: true,
})

export type ScanSettings = TxnScanOptions & Required<Pick<TxnScanOptions, 'limit' | 'keysOnly' | 'pageRows'>>

/** A validated copy with defaults: a scan reads its options long after the call. */
export function toScanSettings(options: TxnScanOptions, warnings: Warnings): ScanSettings {
  checkOptions(options)
  warnings.checkOptions(scanNames, options)
  const { limit = Infinity, keysOnly = false, pageRows = pageRowsDefault } = options
  if (!Number.isInteger(pageRows) || pageRows < 1 || pageRows > limits.scanRowsMax) {
    throw new InvalidArgumentError(`pageRows must be a whole number from 1 to ${limits.scanRowsMax}`)
  }
  if (limit !== Infinity && (!Number.isInteger(limit) || limit < 0)) {
    throw new InvalidArgumentError('limit must be a whole number of rows')
  }
  return { ...options, limit, keysOnly, pageRows }
}

/** A scan over keys with a codec. */
export type ValueScan<V, In, Value = V> = TxnScan<ValueRow<ValueKey<TxnKey, V, In> & Erased<V>, Value>>
export type WithValues = TxnScanOptions & { readonly keysOnly?: false }

type OpenPages = (hold: ScanHold, cursor: RowCursor) => AsyncGenerator<Row[], void, undefined>

/**
 * The rows of a range in one snapshot, fetched one page at a time. You can leave the loop at any row, and iterate again.
 * A slow scan holds back GC, until nobody has read it for 1 h (1 min after its transaction has ended) or its snapshot is 24 h old.
 */
export class TxnScan<R = Row> implements AsyncIterable<R> {
  readonly #open: OpenPages
  readonly #limit: number
  readonly #keysOnly: boolean
  readonly #family: ValueFamily | undefined
  readonly #warnings: Warnings
  readonly #activity: Activity | undefined

  /** @param activity  of the transaction that scans */
  constructor(
    open: OpenPages,
    warnings: Warnings,
    { limit, keysOnly }: ScanSettings,
    family: ValueFamily | undefined,
    activity?: Activity,
  ) {
    this.#warnings = warnings
    this.#activity = activity
    this.#open = open
    this.#limit = limit
    this.#keysOnly = keysOnly
    this.#family = family
  }

  /** Returns all rows in one array. Set `limit` unless you know that the range is small. */
  toArray(): Promise<R[]>
  toArray(options?: unknown): Promise<R[]> {
    this.#warnings.checkOptions(scanResultNames, options)
    return allRows(this.pages())
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<R> {
    const hold = new ScanHold()
    const cursor: RowCursor = {}
    return new RowIterator(this.#pages(hold, cursor) as AsyncGenerator<R[], void, undefined>, () => {
      hold.touch()
      cursor.onTake?.()
      this.#activity?.touch()
    })
  }

  /** Yields the rows page by page, which is the fastest way to read many. No page is empty. */
  pages(): AsyncGenerator<R[], void, undefined>
  pages(options?: unknown): AsyncGenerator<unknown[], void, undefined> {
    return this.#pages(new ScanHold(), {}, options)
  }

  async *#pages(hold: ScanHold, cursor: RowCursor, options?: unknown): AsyncGenerator<unknown[], void, undefined> {
    this.#warnings.checkOptions(scanResultNames, options)
    let left = this.#limit
    if (left === 0) return
    hold.owner = this.#activity
    try {
      for await (const rows of this.#open(hold, cursor)) {
        const page = rows.length > left ? rows.slice(0, left) : rows
        yield this.#family === undefined ? page : await decodeRows(this.#family, page, this.#keysOnly)
        hold.touch()
        left -= rows.length
        if (left <= 0) return
      }
    } catch (error) {
      throw withCallerStack(error)
    } finally {
      hold.end()
    }
  }
}
