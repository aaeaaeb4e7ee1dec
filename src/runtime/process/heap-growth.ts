/**
 * Limits the garbage in a JavaScript heap in bytes.
 *
 * At the end of a full collection, V8 schedules the next one for when the survivors have grown by a percentage. It has no such limit in
 * bytes, and a forced collection would pause the event loop for longer than V8's incremental one. So the percentage has to be right before
 * a collection ends. No more can survive than the old generation holds, so the percentage follows that size, garbage included.
 */

export interface HeapGrowth {
  readonly percent: number
  /** 0: only the percentage counts. */
  readonly bytesMax: number
}

/** A heap that is too large for the limit still grows by this much, because it would otherwise be collected without pause. */
const percentMin = 10
/** The percentage falls in steps of this factor, so that it seldom changes. */
const stepFactor = 0.8

/** @returns the percentage by which an old generation of `oldBytes` may grow */
export function growthPercentOf({ percent, bytesMax }: HeapGrowth, oldBytes: number): number {
  if (bytesMax === 0) return percent
  let allowed = percent
  while (allowed > percentMin && (oldBytes * allowed) / 100 > bytesMax)
    allowed = Math.max(percentMin, Math.floor(stepFactor * allowed))
  return allowed
}
