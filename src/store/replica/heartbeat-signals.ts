/**
 * The signals that stores add to Raft's heartbeats.
 *
 * A leader must learn that a follower has damaged rows or a failing disk even when PD is unreachable and nothing can be written.
 * Heartbeats flow in these cases. The signals use fields that Raft ignores in a heartbeat response, so they need no message of their own.
 * A field's default means that there is nothing to report.
 *
 *   signal         field      default
 *   damaged rows   `reject`   false: none are known
 *   disk state     `logTerm`  0: healthy
 *   distance       `commit`   0: near its quorums
 *   loop delay     `vote`     0: unknown
 *
 * This encoding is released. Other message types use the same fields for Raft, so each function checks the type. `rejectHint` is not
 * free either: it carries the group's timing (raft/group-timing.ts). A response's `index` must stay 0: a leader of 0.8.0 reads
 * it as consent to stop its heartbeats.
 */
import { logIndex, peerId, term } from '../../common/ids.js'
import { MessageType, type Message } from '../../raft/types.js'

const isResponse = ({ type }: Message): boolean => type === MessageType.HeartbeatResponse

/** Reports that the sender has damaged rows. Like the other encoders, it returns a message that cannot carry the signal unchanged. */
export const withDamagedRows = (message: Message): Message =>
  isResponse(message) ? { ...message, reject: true } : message

/** @returns whether the sender has damaged rows; undefined if the message does not say */
export const damagedRowsIn = (message: Message): boolean | undefined =>
  isResponse(message) ? message.reject : undefined

/** @param state  the `DiskState` of the sender's store */
export const withDiskState = (message: Message, state: number): Message =>
  state > 0 && isResponse(message) ? { ...message, logTerm: term(state) } : message

/** @returns the sender's `DiskState`, which may be one of a later release; undefined if the message does not say */
export const diskStateIn = (message: Message): number | undefined => (isResponse(message) ? message.logTerm : undefined)

/** @param ms  the round-trip time from the sender's store to its quorums, as a whole number */
export const withQuorumRtt = (message: Message, ms: number): Message =>
  ms > 0 && isResponse(message) ? { ...message, commit: logIndex(ms) } : message

export const quorumRttIn = (message: Message): number => (isResponse(message) ? message.commit : 0)

/** @param ms  how late the timers of the sender's store are, as a whole number; Infinity if that is unknown */
export const withLoopDelay = (message: Message, ms: number): Message =>
  ms < Infinity && isResponse(message) ? { ...message, vote: peerId(ms + 1) } : message

export const loopDelayIn = (message: Message): number =>
  isResponse(message) && message.vote > 0 ? message.vote - 1 : Infinity
