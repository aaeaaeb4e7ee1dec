/**
 * Decides whether a client's read goes to a read thread without first trying the caches on the event loop.
 *
 * A try that fails repeats most of the read's lookups. So once a region's reads keep missing, each further miss lets one read skip its
 * try. The state is one number for each region: the misses in a row, less the skipped tries.
 */

const missLimits = {
  /** The misses in a row before a try is skipped. */
  inRow: 16,
  /** The most skips that can be saved up. If the disk stops responding, no more reads than this wait for it although they are cached. */
  savedMax: 32,
  /** A read that took longer ends the skipping: behind a slow disk, a cached read would lose far more than its try costs. */
  quickMs: 10,
} as const

export const maySkipTry = (misses: number): boolean => misses > missLimits.inRow

/** The state after a read on a read thread. One that read no block would have been served from the caches. */
export const missesAfter = (misses: number, blocksRead: number, tookMs: number): number =>
  blocksRead === 0 || tookMs > missLimits.quickMs ? 0 : Math.min(misses + 1, missLimits.inRow + missLimits.savedMax)
