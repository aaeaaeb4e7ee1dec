/** 64 kbit/s. A client that sends or reads more slowly for long loses the memory that it holds on a server. */
export const bytesPerSecondMin = 8_000

/** How long `bytes` take at the minimum rate. */
export const msAtMinimumRate = (bytes: number): number => (1_000 * bytes) / bytesPerSecondMin

/**
 * Advances the time up to which a transfer has kept the minimum rate, after `bytes` more. The result is capped at `nowMs`, so a fast start
 * earns no credit.
 */
export const keptRateUntil = (untilMs: number, bytes: number, nowMs: number): number =>
  Math.min(nowMs, untilMs + msAtMinimumRate(bytes))
