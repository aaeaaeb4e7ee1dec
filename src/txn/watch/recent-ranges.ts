import { textKey } from '../../common/encoding/bytes.js'
import type { KeyRange } from '../../common/keys/key-range.js'

/** A watcher that has not polled again within this time counts as gone. */
const keptMs = 5_000
const rangesMax = 16_384

/** The ranges of the polls that were answered lately. Their watchers have no poll open for a moment, but still expect every change. */
export class RecentRanges {
  /** The ranges, oldest first. */
  readonly #ranges = new Map<string, KeyRange & { readonly atMs: number }>()

  add({ start, end }: KeyRange, nowMs: number): void {
    const name = `${start.length}:${textKey(start)}${textKey(end)}`
    this.#ranges.delete(name)
    if (this.#ranges.size < rangesMax) this.#ranges.set(name, { start, end, atMs: nowMs })
  }

  /** Drops the expired ranges. Call it regularly. */
  sweep(nowMs: number): void {
    for (const [name, { atMs }] of this.#ranges) {
      if (nowMs - atMs < keptMs) return
      this.#ranges.delete(name)
    }
  }

  all(nowMs: number): KeyRange[] {
    this.sweep(nowMs)
    return [...this.#ranges.values()]
  }
}
