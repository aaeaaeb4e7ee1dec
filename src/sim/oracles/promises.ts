import type { PeerId, RegionId } from '../../common/ids.js'
import { decodeLease, type LeaseHeartbeat, type Notice } from '../../wire/lease-heartbeat.js'
import type { RaftEnvelope } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'

const file = 'sim/oracles/promises.ts'

interface Epoch {
  /** The end of the support that the last response gave. */
  readonly untilMs: number
  readonly promises: Map<RegionId, Notice>
}

/**
 * Checks that a follower does not campaign while its store supports the epoch of its promise. It reads promises from the lease
 * heartbeats and their responses, so it remembers those that a store has forgotten, and needs no election to complete.
 */
export class PromiseOracle {
  /** The heartbeats with notices, by session and sequence number. */
  readonly #heartbeats = new Map<string, LeaseHeartbeat>()
  readonly #epochs = new Map<number, Epoch>()

  /** @param leaseMs  the lease in the sender's settings, which its vote guard outlasts */
  onSent(envelope: RaftEnvelope, nowMs: number, leaseMs: number): void {
    const body = decodeLease(envelope)!
    const key = `${body.session}/${body.sequence}`
    if ('notices' in body) {
      if (body.notices.length > 0) this.#heartbeats.set(key, body)
      return
    }
    const promises = this.#epochs.get(body.epoch)?.promises ?? new Map<RegionId, Notice>()
    this.#epochs.set(body.epoch, { untilMs: nowMs + leaseMs, promises })
    const heartbeat = this.#heartbeats.get(key)
    // A release names no follower, so it replaces the promise with one that matches none.
    if (heartbeat?.epoch === body.epoch) for (const notice of heartbeat.notices) promises.set(notice.regionId, notice)
    for (const id of body.refused) promises.delete(id)
  }

  /** @param leaderTerm  the highest term in which a leader has been seen. Earlier promises may have ended. */
  onCampaign(regionId: RegionId, peerId: PeerId, leaderTerm: number, nowMs: number): void {
    for (const { untilMs, promises } of this.#epochs.values()) {
      const promise = promises.get(regionId)
      if (promise?.follower !== peerId || promise.term < leaderTerm || nowMs >= untilMs) continue
      throw new OracleFailure(
        'a follower keeps its promise',
        file,
        `region ${regionId}: peer ${peerId} campaigns, although it has promised peer ${promise.leader}, the leader of term ${promise.term}`,
        [regionId],
      )
    }
  }
}
