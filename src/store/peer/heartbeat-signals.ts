/**
 * The signals that stores add to Raft's heartbeats.
 *
 * A leader must learn that a follower has damaged rows or a failing disk even when PD is unreachable and nothing can be written, and a
 * group must agree to hibernate without a log entry. Heartbeats flow in all these cases. The signals use fields that Raft ignores in a
 * heartbeat and its response, so they need no message of their own and no feature bit: a release that does not know a signal sends the
 * field's default, which means that there is nothing to report.
 *
 *   signal         message                     field      default
 *   damaged rows   response                    `reject`   false: none are known
 *   sleep index    heartbeat and response      `index`    0: stay awake
 *   disk state     response                    `logTerm`  0: healthy
 *   distance       response                    `commit`   0: near its quorums
 *   loop delay     response                    `vote`     0: unknown
 *
 * This encoding is released. Other message types use the same fields for Raft, so each function checks the type. `rejectHint` is not
 * free either: it carries the group's timing (raft/group-timing.ts).
 */
import { logIndex, peerId, term } from '../../common/ids.js'
import { MessageType } from '../../raft/types.js'
import type { Message } from '../../raft/types.js'

const isResponse = ({ type }: Message): boolean => type === MessageType.HeartbeatResponse

/** A heartbeat with a context belongs to a ReadIndex round, which keeps the group awake. */
const carriesSleep = (message: Message): boolean =>
  (message.type === MessageType.Heartbeat || isResponse(message)) && message.context.length === 0

/** Reports that the sender has damaged rows. Like the other encoders, it returns a message that cannot carry the signal unchanged. */
export const withDamagedRows = (message: Message): Message =>
  isResponse(message) ? { ...message, reject: true } : message

/** @returns whether the sender has damaged rows; undefined if the message does not say */
export const damagedRowsIn = (message: Message): boolean | undefined =>
  isResponse(message) ? message.reject : undefined

/** In a heartbeat, proposes to hibernate at this log index. In a response, confirms that the sender sleeps there. */
export const withSleepIndex = (message: Message, index: number): Message =>
  index > 0 && carriesSleep(message) ? { ...message, index: logIndex(index) } : message

/** @returns 0 if the message neither proposes nor confirms hibernation */
export const sleepIndexIn = (message: Message): number => (carriesSleep(message) ? message.index : 0)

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
