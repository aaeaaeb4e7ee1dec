import type { ReadStatistics } from '../../mvcc/read.js'

/**
 * The part of a request's time that is reported as processing; the rest is waiting. TiDB charges a request unit for every 3 ms in which a
 * read is processed, so time in a queue or in a ReadIndex round must not count: an overload would use up the quota of the groups that
 * suffer from it. The time of a write is not charged, and is not divided.
 */
export const processNs = (elapsedNs: number, read: ReadStatistics | undefined): number =>
  read === undefined ? elapsedNs : Math.min(elapsedNs, Math.round((read.processMs ?? 0) * 1e6))
