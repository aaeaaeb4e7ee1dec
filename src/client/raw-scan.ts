import { assert } from '../common/assert.js'
import { compareBytes, concatBytes, copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import { limits } from '../common/flow/limits.js'
import type { Row } from '../common/encoding/rows.js'
import { ceilWireKey, engineKeyOf, wirePrefixBytes } from '../rawkv/codec.js'
import { boundBytesMax } from '../rawkv/limits.js'
import type { Responses } from '../wire/messages.js'
import { nextKey } from './arguments.js'
import { withCallerStack } from './caller-stack.js'
import { InvalidArgumentError, type KarstError } from './errors.js'
import { newProgress } from './progress.js'
import { withTimeLeft, type CallSettings } from './routing/region-call.js'
import type { Route } from './routing/route.js'
import type { Place } from './routing/route-finder.js'
import type { Router } from './routing/router.js'
import { decodeRows } from './typed/typed-values.js'
import type { ValueFamily } from './values/value-keys.js'
import { optionNames, type Warnings } from './warnings.js'

export interface ScanShape {
  /** The scan's bounds, as wire keys. Neither is open. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly rowsMax: number
  readonly keysOnly: boolean
  readonly isReverse: boolean
  readonly pageRows: number
  readonly family: ValueFamily | undefined
}

/** Unlike those of a query, these methods take no options. */
export const scanResultNames = optionNames<object>('toArray or pages of a scan', {})

/**
 * The rows of a range, fetched page by page on demand. At most one page is in memory and nothing is prefetched, so you can leave the
 * loop at any row. Each page is linearizable and has the full timeout. A scan may or may not see a write that happens between two
 * pages.
 *
 * Keys and values are views into their page. Keeping one keeps the whole page (or 128 KiB) alive, so copy what you keep from a large
 * scan with `Uint8Array.from(value)`.
 */
export class RawScan<R = Row> implements AsyncIterable<R> {
  readonly #router: Router
  readonly #shape: ScanShape
  readonly #settings: CallSettings
  readonly #warnings: Warnings

  constructor(router: Router, shape: ScanShape, settings: CallSettings, warnings: Warnings) {
    this.#warnings = warnings
    const { pageRows, rowsMax } = shape
    if (!Number.isInteger(pageRows) || pageRows < 1 || pageRows > limits.scanRowsMax) {
      throw new InvalidArgumentError(`pageRows must be a whole number from 1 to ${limits.scanRowsMax}`)
    }
    if (rowsMax !== Infinity && (!Number.isInteger(rowsMax) || rowsMax < 0)) {
      throw new InvalidArgumentError('limit must be a whole number of rows')
    }
    this.#router = router
    this.#shape = shape
    this.#settings = settings
  }

  /** Returns all rows in one array. Set `limit` unless you know that the range is small. */
  toArray(): Promise<R[]>
  toArray(options?: unknown): Promise<unknown[]> {
    this.#warnings.checkOptions(scanResultNames, options)
    return allRows(new Pages(this.#router, this.#shape, this.#settings))
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<R> {
    return new RowIterator(this.pages())
  }

  /** Yields the rows page by page, which is the fastest way to read many. No page is empty. */
  pages(): AsyncGenerator<R[], void, undefined>
  async *pages(options?: unknown): AsyncGenerator<unknown[], void, undefined> {
    this.#warnings.checkOptions(scanResultNames, options)
    yield* new Pages(this.#router, this.#shape, this.#settings)
  }
}

/** The position of a scan. It is a hand-written iterator, because a generator would cost more than a small page. */
class Pages implements AsyncIterableIterator<Row[], undefined> {
  readonly #router: Router
  readonly #shape: ScanShape
  readonly #settings: CallSettings
  #start: Uint8Array
  #end: Uint8Array
  /** In a reverse scan, the engine key below which all unread rows lie. */
  #behind: Uint8Array
  #left: number

  constructor(router: Router, shape: ScanShape, settings: CallSettings) {
    this.#router = router
    this.#shape = shape
    this.#settings = { ...settings, progress: newProgress() }
    this.#start = shape.start
    this.#end = shape.end
    this.#behind = shape.isReverse ? engineKeyOf(shape.end) : emptyBytes
    this.#left = shape.rowsMax
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Fetches the next non-empty page. Calls must not overlap. */
  async next(): Promise<IteratorResult<Row[], undefined>> {
    const { family, keysOnly } = this.#shape
    try {
      while (this.#left > 0 && compareBytes(this.#start, this.#end) < 0) {
        const rows = this.#shape.isReverse
          ? await this.#down()
          : await this.#page({ key: engineKeyOf(this.#start), isBefore: false }, () => this.#start)
        // A page can be empty at the end of a region.
        if (rows.length > 0)
          return {
            done: false,
            value: family === undefined ? rows : await decodeRows(family, rows, keysOnly),
          }
      }
    } catch (error) {
      throw withCallerStack(error)
    }
    return { done: true, value: undefined }
  }

  /**
   * Reads a page from the region just below `#behind`. It skips regions that cannot contain a key of the range, because no
   * valid request exists for them.
   */
  async #down(): Promise<Row[]> {
    for (;;) {
      const key = this.#behind
      const deadlineMs = this.#router.nowMs + this.#settings.timeoutMs
      const { region } = await this.#router.locate({ key, isBefore: true }, this.#settings)
      if (compareBytes(engineKeyOf(lower(this.#start, this.#end, region.startKey)), key) < 0) {
        const settings = withTimeLeft(this.#settings, Math.max(1, Math.ceil(deadlineMs - this.#router.nowMs)))
        return await this.#page(
          { key, isBefore: true },
          route => lower(this.#start, this.#end, route.region.startKey),
          settings,
        )
      }
      if (compareBytes(region.startKey, engineKeyOf(this.#start)) <= 0) {
        this.#end = this.#start
        return []
      }
      this.#behind = region.startKey
    }
  }

  async #page(place: Place, startIn: (route: Route) => Uint8Array, settings = this.#settings): Promise<Row[]> {
    const { keysOnly, isReverse, pageRows } = this.#shape
    const rowsMax = Math.min(this.#left, pageRows)
    const outcome = await this.#router.call(
      'RawScan',
      place,
      (context, route) => ({ context, start: startIn(route), end: this.#end, rowsMax, keysOnly, reverse: isReverse }),
      settings,
    )
    if (outcome.kind === 'done') return this.#take(outcome.value, outcome.route)
    throw outcomeError(outcome)
  }

  #take({ rows: packed, more }: Responses['RawScan'], { region }: Route): Row[] {
    const rows = packed.unpack(wirePrefixBytes)
    const last = rows.at(-1)
    assert(last !== undefined || !more, 'a page of a scan is empty only at the end of its range')
    this.#left -= rows.length
    if (this.#left <= 0) return rows
    const prefix = this.#start.subarray(0, wirePrefixBytes)
    if (!this.#shape.isReverse) {
      this.#start = more ? nextKey(concatBytes(prefix, last!.key)) : upper(this.#start, this.#end, region.endKey)
    } else if (more) {
      this.#end = concatBytes(prefix, last!.key)
      this.#behind = engineKeyOf(this.#end)
    } else if (compareBytes(region.startKey, engineKeyOf(this.#start)) > 0) {
      // Narrow the end too, because the next region may have merged with this one by the time it is read.
      this.#end = firstKey(this.#start, this.#end, region.startKey)
      this.#behind = region.startKey
    } else this.#end = this.#start
    return rows
  }
}

export async function allRows<R>(pages: AsyncIterable<R[]>): Promise<R[]> {
  let all: R[] | undefined
  for await (const rows of pages) {
    if (all === undefined) all = rows
    else for (const row of rows) all.push(row)
  }
  return all ?? []
}

/** Allocates one promise per row, where an async generator would allocate several. */
export class RowIterator<R> implements AsyncIterableIterator<R> {
  readonly #pages: AsyncGenerator<R[], void, undefined>
  readonly #onRow: (() => void) | undefined
  #rows: readonly R[] = []
  #at = 0
  #turning: Promise<boolean> | undefined

  constructor(pages: AsyncGenerator<R[], void, undefined>, onRow?: () => void) {
    this.#pages = pages
    this.#onRow = onRow
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  next(): Promise<IteratorResult<R, undefined>> {
    const row = this.#rows[this.#at]
    if (row === undefined) return this.#nextPage()
    this.#at++
    this.#onRow?.()
    return Promise.resolve({ done: false, value: row })
  }

  async return(): Promise<IteratorResult<R, undefined>> {
    this.#rows = []
    await this.#pages.return()
    return { done: true, value: undefined }
  }

  /** Concurrent calls share the page request in flight. */
  async #nextPage(): Promise<IteratorResult<R, undefined>> {
    this.#turning ??= this.#turn()
    return (await this.#turning) ? this.next() : { done: true, value: undefined }
  }

  /** @returns false after the last page */
  async #turn(): Promise<boolean> {
    try {
      const page = await this.#pages.next()
      this.#rows = page.done === true ? [] : page.value
      this.#at = 0
      return page.done !== true
    } finally {
      this.#turning = undefined
    }
  }
}

/** The most bytes of other responses that one value may keep alive. */
const sharedBytesMax = 128 << 10

/** Copies only a small value that would keep a large message alive. An allocation costs more than all the rest of a get. */
export const ownValue = (value: Uint8Array | undefined): Uint8Array | undefined =>
  value !== undefined && value.buffer.byteLength - value.length > sharedBytesMax ? copyBytes(value) : value

export function outcomeError(
  outcome: { kind: 'failed'; error: KarstError } | { kind: 'reroute'; mayHaveHappened: boolean },
): KarstError {
  assert(outcome.kind === 'failed', 'only batches refuse routes')
  return outcome.error
}

/** The greater of `start` and the region's start. `boundary` is an engine key; the other arguments and the result are wire keys. */
function lower(start: Uint8Array, end: Uint8Array, boundary: Uint8Array): Uint8Array {
  return compareBytes(boundary, engineKeyOf(start)) > 0 ? firstKey(start, end, boundary) : start
}

/** The lesser of `end` and the region's end. */
export function upper(start: Uint8Array, end: Uint8Array, boundary: Uint8Array): Uint8Array {
  return boundary.length > 0 && compareBytes(boundary, engineKeyOf(end)) < 0 ? firstKey(start, end, boundary) : end
}

/** The first wire key at or after the boundary that a server accepts as a bound; `end` if the range has none. */
function firstKey(start: Uint8Array, end: Uint8Array, boundary: Uint8Array): Uint8Array {
  let key = ceilWireKey(boundary)
  if (key.length > wirePrefixBytes + boundBytesMax) {
    // The boundary is too long for a bound, so use the successor of its longest allowed prefix.
    let length = wirePrefixBytes + boundBytesMax
    while (length > wirePrefixBytes && key[length - 1] === 0xff) length--
    if (length === wirePrefixBytes) return end
    key = key.slice(0, length)
    key[length - 1]!++
  }
  const isOurs =
    key.length >= wirePrefixBytes &&
    compareBytes(key.subarray(0, wirePrefixBytes), start.subarray(0, wirePrefixBytes)) === 0
  return isOurs && compareBytes(key, end) < 0 ? key : end
}
