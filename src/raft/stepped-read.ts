import { entryBytes } from './message.js'
import type { Entry } from './types.js'

/** Each old entry may need a disk read of its own, so this many are read between two checks of the time. */
export const stepEntries = 16

/** Reads entries from `low` on: at least one, then while they lie below `high` and fit into `bytesMax`. */
type ReadRange = (low: number, high: number, bytesMax: number) => readonly Entry[]

/** Like one call of `read`, but in small steps. After the first step, it stops as soon as `hasTime` returns false. */
export function readInSteps(
  read: ReadRange,
  low: number,
  high: number,
  bytesMax: number,
  hasTime: () => boolean,
): Entry[] {
  const entries: Entry[] = []
  let bytes = 0
  for (let from = low; from < high; from += stepEntries) {
    const step = read(from, Math.min(from + stepEntries, high), bytesMax - bytes)
    for (const one of step) {
      bytes += entryBytes(one)
      if (bytes > bytesMax && entries.length > 0) return entries
      entries.push(one)
    }
    if (step.length < stepEntries || bytes >= bytesMax || !hasTime()) break
  }
  return entries
}
