import { assert } from '../assert.js'

/** [start, end) as strings with one character for each byte. An empty end is unbounded. */
export interface KeySpan {
  readonly start: string
  readonly end: string
}

const leafRecordsMax = 512

/** A run of `count` adjacent regions. */
export interface RegionRun<T> {
  readonly first: T
  readonly count: number
}

/**
 * Records ordered by start key: a two-level B+tree, leaves of at most 512 under one sorted root. Search is O(log n);
 * an insert moves at most one leaf, and the root (4,000 leaves for a million regions) once in 256 inserts.
 * Start keys are unique.
 */
export class SpanIndex<T extends KeySpan> {
  /** No leaf is empty, unless it is the only one. */
  #leaves: T[][] = [[]]
  #size = 0

  get size(): number {
    return this.#size
  }

  /** The index of the leaf that holds, or would hold, `start`. */
  #leafOf(start: string): number {
    let low = 0
    let high = this.#leaves.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if (this.#leaves[middle]![0]!.start <= start) low = middle
      else high = middle
    }
    return low
  }

  /** How many records of the leaf start at or before `start`. */
  static #rankIn(leaf: readonly KeySpan[], start: string): number {
    let low = 0
    let high = leaf.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (leaf[middle]!.start <= start) low = middle + 1
      else high = middle
    }
    return low
  }

  /** The last record that starts at or before `start`. */
  floor(start: string): T | undefined {
    const leaf = this.#leaves[this.#leafOf(start)]!
    return leaf[SpanIndex.#rankIn(leaf, start) - 1]
  }

  /** The last record that starts before `start`. */
  lower(start: string): T | undefined {
    const at = this.#leafOf(start)
    const leaf = this.#leaves[at]!
    let rank = SpanIndex.#rankIn(leaf, start)
    if (leaf[rank - 1]?.start === start) rank--
    return rank > 0 ? leaf[rank - 1] : this.#leaves[at - 1]?.at(-1)
  }

  last(): T | undefined {
    return this.#leaves[this.#leaves.length - 1]!.at(-1)
  }

  /** Visits the records that start after `start`, in ascending order, until `visit` returns false. */
  walkAfter(start: string, visit: (record: T) => boolean): void {
    let at = this.#leafOf(start)
    let rank = SpanIndex.#rankIn(this.#leaves[at]!, start)
    for (; at < this.#leaves.length; at++, rank = 0) {
      const leaf = this.#leaves[at]!
      for (; rank < leaf.length; rank++) if (!visit(leaf[rank]!)) return
    }
  }

  /** The records that overlap the span, in ascending order. */
  overlapping({ start, end }: KeySpan): T[] {
    const found: T[] = []
    const first = this.floor(start)
    if (first !== undefined && (first.end === '' || start < first.end)) found.push(first)
    this.walkAfter(start, other => {
      if (end !== '' && other.start >= end) return false
      found.push(other)
      return true
    })
    return found
  }

  /** Visits all records in order, until `visit` returns false. */
  walk(visit: (record: T) => boolean): void {
    for (const leaf of this.#leaves) for (const record of leaf) if (!visit(record)) return
  }

  /** Divides the records of [start, end) into runs of equal length. It counts by leaf, and visits only the first record of each run. */
  sample(start: string, end: string, runsMax: number): RegionRun<T>[] {
    const leaves = this.#leaves
    let at = this.#leafOf(start)
    let rank = Math.max(0, SpanIndex.#rankIn(leaves[at]!, start) - 1)
    const lastAt = this.#leafOf(end)
    let left = SpanIndex.#rankIn(leaves[lastAt]!, end) - Number(this.floor(end)?.start === end) - rank
    for (let leaf = at; leaf < lastAt; leaf++) left += leaves[leaf]!.length
    const runs: RegionRun<T>[] = []
    while (left > 0) {
      while (rank >= leaves[at]!.length) rank -= leaves[at++]!.length
      const count = Math.max(1, Math.round(left / (runsMax - runs.length)))
      runs.push({ first: leaves[at]![rank]!, count })
      rank += count
      left -= count
    }
    return runs
  }

  /** Inserts, or replaces the record with the same start key. */
  put(record: T): void {
    const at = this.#leafOf(record.start)
    const leaf = this.#leaves[at]!
    const rank = SpanIndex.#rankIn(leaf, record.start)
    if (rank > 0 && leaf[rank - 1]!.start === record.start) {
      leaf[rank - 1] = record
      return
    }
    leaf.splice(rank, 0, record)
    this.#size++
    if (leaf.length <= leafRecordsMax) return
    // Keys often arrive in ascending order. In that case, keep the full leaf full.
    const cut = rank === leaf.length - 1 ? leaf.length - 1 : leaf.length >>> 1
    this.#leaves.splice(at + 1, 0, leaf.splice(cut))
  }

  remove(start: string): void {
    const at = this.#leafOf(start)
    const leaf = this.#leaves[at]!
    const rank = SpanIndex.#rankIn(leaf, start)
    assert(rank > 0 && leaf[rank - 1]!.start === start, 'the region to remove is not in the index')
    leaf.splice(rank - 1, 1)
    this.#size--
    if (this.#leaves.length === 1) return
    const next = this.#leaves[at + 1]
    if (leaf.length === 0) this.#leaves.splice(at, 1)
    else if (next !== undefined && leaf.length + next.length <= leafRecordsMax / 2) {
      for (const record of next) leaf.push(record)
      this.#leaves.splice(at + 1, 1)
    }
  }
}
