/**
 * The prefix of a keyspace's expiry queue, among its transactional keys, with one character per byte. The queue lists the rows of all
 * the keyspace's tables by the time at which they expire (docs/design/expiry.md).
 */
export const expiryQueuePrefix = 't\x80\x04\0\0\0\0\0\0_e'

/** Wall clocks that differ by no more than this agree. PD's health check warns from the same difference on. */
export const clockToleranceMs = 2_000
