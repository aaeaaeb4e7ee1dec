/**
 * How long a request waited in a server, and for what. A client cannot tell that from the response time, which includes the distance
 * and the delays of its own event loop.
 *
 * The report is the lower half of a response's flags, which every release ignores: the cause in bits 13 to 15, and the time in bits 0
 * to 12. So any response can carry one, and it adds no bytes.
 */

/**
 * - `admission`: the request had not begun, because others were ahead of it. Only load causes that.
 * - `read`: it waited for the disk, a push-down worker or a read index.
 * - `write`: it waited for latches, the log and the other replicas.
 *
 * The last two also take time on an idle server, and the time is then all that the request spent there.
 */
export type WaitCause = 'admission' | 'read' | 'write'

export interface QueueReport {
  readonly cause: WaitCause
  readonly ms: number
}

const causes = [undefined, 'admission', 'read', 'write'] as const
const causeShift = 13
const unitMs = 4
const unitsMax = (1 << causeShift) - 1

export const queueReportBits = (cause: WaitCause, ms: number): number =>
  (causes.indexOf(cause) << causeShift) | Math.max(0, Math.min(unitsMax, Math.round(ms / unitMs)))

/** @returns undefined if the server made no report, or named a cause that this version does not know */
export function queueReportOf(flags: number): QueueReport | undefined {
  const cause = causes[(flags & 0xffff) >> causeShift]
  return cause === undefined ? undefined : { cause, ms: (flags & unitsMax) * unitMs }
}
