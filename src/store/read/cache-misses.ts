/**
 * Decides whether a client's read goes to a read thread without first trying the caches on the event loop.
 *
 * A try that fails repeats most of the read's lookups. So once a region's reads keep missing, each further miss lets one read skip its
 * try. The state is one number for each region: the misses in a row, less the skipped tries. Hits take it below zero.
 */

const missLimits = {
  /** The misses in a row before a try is skipped. */
  inRow: 16,
  /** The most skips that can be saved up. If the disk stops responding, at most so many cached reads of a region wait for it. */
  savedMax: 32,
  /** The most hits that offset later misses. A hit counts at once and a miss on completion, so concurrent misses seem to be in a row. */
  hitsMax: 256,
  /** A read that took longer ends the skipping: behind a slow disk, a cached read would lose far more than its try costs. */
  quickMs: 10,
} as const

export const maySkipTry = (misses: number): boolean => misses > missLimits.inRow

/**
 * The state after a try that succeeded. A read thread does not use the row cache of raw keys, so only a try shows that a region's rows
 * are cached while their blocks are not.
 */
export const missesAfterHit = (misses: number): number => Math.max(Math.min(misses, 0) - 1, -missLimits.hitsMax)

/**
 * The state after a read on a read thread.
 * @param blocksMissed  0 if a try could have served the read, from the engine's caches or from the page cache
 */
export const missesAfter = (misses: number, blocksMissed: number, tookMs: number): number =>
  blocksMissed === 0 || tookMs > missLimits.quickMs
    ? Math.min(misses, 0)
    : Math.min(misses + 1, missLimits.inRow + missLimits.savedMax)
