import type { RegionId } from '../../../common/ids.js'

/** The most splits that are queued, and the most that one round examines. */
const splitsMax = 1_024
const splitsPerRound = 32
/** If a split's parts cannot move for this long, the other schedulers take over. */
const waitMsMax = 30_000

/** Splits by size or load whose parts still share a leader (split-spread.ts). */
export class SplitQueue {
  readonly #splits: { readonly parts: readonly RegionId[]; readonly atMs: number }[] = []

  /** @param parts  in key order */
  add(parts: readonly RegionId[], nowMs: number): void {
    if (this.#splits.push({ parts, atMs: nowMs }) > splitsMax) this.#splits.shift()
  }

  /** @param settle  returns false to get the split again in a later round */
  drain(nowMs: number, settle: (parts: readonly RegionId[]) => boolean): void {
    for (const split of this.#splits.splice(0, splitsPerRound)) {
      if (nowMs - split.atMs < waitMsMax && !settle(split.parts)) this.#splits.push(split)
    }
  }
}
