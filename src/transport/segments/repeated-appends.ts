import type { RegionId } from '../../common/ids.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { smallBytesMax } from './segment-sender.js'

/** A region's latest append, if it is large. It is kept without its data. */
interface Sent {
  readonly to: number
  readonly term: number
  readonly index: number
  count: number
  untilMs: number
}

/**
 * Keeps a large append from crossing a slow link twice. A leader that probes a follower repeats its append after every heartbeat
 * response, and heartbeats overtake the append. Dropping a message is always safe in Raft, and so is sending a part of an append.
 */
export class RepeatedAppends {
  readonly #latest = new Map<RegionId, Sent>()

  /** @returns the part of an append with entries that is not on its way yet, if any */
  filter(envelope: RaftEnvelope, bytes: number, nowMs: number): RaftEnvelope | undefined {
    const { regionId, message } = envelope
    const { to, term, index, entries } = message
    const sent = this.#latest.get(regionId)
    if (sent !== undefined && nowMs < sent.untilMs && isSame(sent, envelope)) {
      const { count } = sent
      if (entries.length <= count) return undefined
      const last = entries[count - 1]!
      sent.count = entries.length
      return {
        ...envelope,
        message: { ...message, index: last.index, logTerm: last.term, entries: entries.slice(count) },
      }
    }
    this.#latest.delete(regionId)
    if (bytes <= smallBytesMax) return envelope
    for (const [id, { untilMs }] of this.#latest) {
      if (nowMs < untilMs) break
      this.#latest.delete(id)
    }
    this.#latest.set(regionId, { to, term, index, count: entries.length, untilMs: Infinity })
    return envelope
  }

  /** @param untilMs  when the follower's response is overdue, and the append may be sent again */
  onWritten(envelope: RaftEnvelope, untilMs: number): void {
    const sent = this.#latest.get(envelope.regionId)
    if (sent !== undefined && envelope.message.entries.length > 0 && isSame(sent, envelope)) sent.untilMs = untilMs
  }
}

const isSame = (sent: Sent, { message }: RaftEnvelope): boolean =>
  sent.to === message.to && sent.term === message.term && sent.index === message.index
