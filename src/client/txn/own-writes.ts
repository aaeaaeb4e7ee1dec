import { compareBytes, copyBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import { userKey } from './errors.js'

/** What a transaction reads at a wire key instead of the snapshot; no value: the key is absent. */
export interface OwnWrite {
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
}

/** Sorted by key, one write per key, and never changed: an open scan keeps the runs that it began with. */
export type Run = readonly OwnWrite[]

/**
 * Adds a run to a list of runs, newest first, and merges runs of similar size. That leaves O(log n) runs and merges each write
 * O(log n) times, however writes and scans alternate.
 */
export function withRun(runs: readonly Run[], added: Run): readonly Run[] {
  let newest = added
  let merged = 0
  while (merged < runs.length && runs[merged]!.length <= 2 * newest.length) newest = merge(newest, runs[merged++]!)
  return [newest, ...runs.slice(merged)]
}

function merge(newer: Run, older: Run): Run {
  const merged: OwnWrite[] = []
  let at = 0
  for (const write of newer) {
    for (; at < older.length; at++) {
      const order = compareBytes(older[at]!.key, write.key)
      if (order > 0) break
      if (order < 0) merged.push(older[at]!)
    }
    merged.push(write)
  }
  return merged.concat(older.slice(at))
}

/** The index of the first write at or after `key`. */
function lowerBound(run: Run, key: Uint8Array): number {
  let low = 0
  let high = run.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareBytes(run[middle]!.key, key) < 0) low = middle + 1
    else high = middle
  }
  return low
}

export interface OwnScan {
  /** The bounds are wire keys. */
  readonly start: Uint8Array
  readonly end: Uint8Array
  readonly isReverse: boolean
  readonly keysOnly: boolean
  readonly limit: number
  readonly pageRows: number
}

/** The newest write of each key in the range, in the order of the scan. */
export function* writesIn(
  runs: readonly Run[],
  { start, end, isReverse }: Pick<OwnScan, 'start' | 'end' | 'isReverse'>,
): Generator<OwnWrite, undefined, undefined> {
  const step = isReverse ? -1 : 1
  const cursors = runs.map(run => {
    const low = lowerBound(run, start)
    const high = lowerBound(run, end)
    return { run, at: isReverse ? high - 1 : low, left: high - low }
  })
  for (;;) {
    let next: OwnWrite | undefined
    for (const { run, at, left } of cursors) {
      if (left > 0 && (next === undefined || step * compareBytes(run[at]!.key, next.key) < 0)) next = run[at]
    }
    if (next === undefined) return
    for (const cursor of cursors) {
      if (cursor.left <= 0 || compareBytes(cursor.run[cursor.at]!.key, next.key) !== 0) continue
      cursor.at += step
      cursor.left--
    }
    yield next
  }
}

/** The rows to request per page: the limit, plus one for each own delete that may hide a row. */
export function pageRowsOf(runs: readonly Run[], scan: OwnScan): number {
  let rows = Math.min(scan.limit, scan.pageRows)
  let puts = 0
  for (const { value } of writesIn(runs, scan)) {
    if (rows === scan.pageRows || puts === scan.limit) break
    if (value === undefined) rows++
    else puts++
  }
  return rows
}

/** Merges a transaction's own writes, as copies, into the pages of a snapshot scan. */
export async function* overlaid(
  pages: AsyncIterable<Row[]>,
  runs: readonly Run[],
  scan: OwnScan,
): AsyncGenerator<Row[], void, undefined> {
  const writes = writesIn(runs, scan)
  const step = scan.isReverse ? -1 : 1
  const pageRows = Math.min(scan.limit, scan.pageRows)
  let page: Row[] = []
  const advance = (): OwnWrite | undefined => {
    const write = writes.next().value
    return write && { key: userKey(write.key), value: write.value }
  }
  let own = advance()
  const takeOwn = ({ key, value }: OwnWrite): void => {
    if (value !== undefined) page.push({ key, value: scan.keysOnly ? emptyBytes : copyBytes(value) })
    own = advance()
  }
  const takePage = (): Row[] => {
    const full = page
    page = []
    return full
  }
  for await (const rows of pages) {
    for (const row of rows) {
      while (own !== undefined && step * compareBytes(own.key, row.key) < 0) {
        takeOwn(own)
        if (page.length >= pageRows) yield takePage()
      }
      if (own !== undefined && compareBytes(own.key, row.key) === 0) takeOwn(own)
      else page.push(row)
    }
    if (page.length > 0) yield takePage()
  }
  while (own !== undefined) {
    takeOwn(own)
    if (page.length >= pageRows) yield takePage()
  }
  if (page.length > 0) yield page
}
