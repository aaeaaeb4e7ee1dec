import { isTransferCampaign } from '../../raft/message.js'
import { type Message, MessageType } from '../../raft/types.js'
import { OracleFailure } from '../failure.js'
import type { SimClock } from '../sim-env.js'

const file = 'sim/oracles/leases.ts'
/** The slowest monotonic clock that leases have to tolerate. */
const clockRateMin = 0.95

/** A peer that may consider itself the region's leader. */
export interface LeaseClaim {
  readonly node: string
  readonly term: number
  /** True if it would serve a read from its lease now. */
  readonly mayRead: boolean
}

interface RegionVoices {
  /** peer → the last leader it responded to. Heartbeat responses are sent at once, so the time is accurate. */
  readonly heard: Map<
    number,
    { readonly term: number; readonly leader: number; readonly atMs: number; readonly leaseMs: number }
  >
  /** `peer:term` of transfer targets. They bypass the vote guard, and their leader has given up its lease. */
  readonly chosen: Set<string>
  /** leader → the latest time at which its lease can have started */
  readonly grantedAtMs: Map<number, number>
}

/**
 * Checks leases against elections:
 * - A voter that has responded to a leader votes for no other peer while that response may support a lease, even across
 *   restarts and term changes.
 * - No peer is elected while another may still serve lease reads. This follows from the first rule, but catches cases in which
 *   that one cannot be observed.
 * - A lease expires on time. CheckQuorum usually deposes a leader before the next election, which would hide a lease that is too long.
 */
export class LeaseOracle {
  readonly #regions = new Map<number, RegionVoices>()

  /** @param leaseMsOf  the lease of a node's current process. Its vote guard is longer, so its responses support that lease. */
  constructor(readonly leaseMsOf: (node: string) => number) {}

  #of(regionId: number): RegionVoices {
    let region = this.#regions.get(regionId)
    if (region === undefined)
      this.#regions.set(regionId, (region = { heard: new Map(), chosen: new Set(), grantedAtMs: new Map() }))
    return region
  }

  onSent(node: string, regionId: number, message: Message, nowMs: number): void {
    const { type, from, to, term } = message
    if (type === MessageType.HeartbeatResponse || type === MessageType.AppendResponse) this.onGrant(regionId, to, nowMs)
    if (type === MessageType.HeartbeatResponse) {
      this.#of(regionId).heard.set(from, { term, leader: to, atMs: nowMs, leaseMs: this.leaseMsOf(node) })
    } else if (type === MessageType.Vote) {
      if (isTransferCampaign(message)) this.#of(regionId).chosen.add(`${from}:${term}`)
      this.#onVote(node, regionId, from, from, term, nowMs)
    } else if (type === MessageType.VoteResponse && !message.reject && to !== from) {
      this.#onVote(node, regionId, from, to, term, nowMs)
    }
  }

  #onVote(node: string, regionId: number, voter: number, candidate: number, term: number, nowMs: number): void {
    const { heard, chosen } = this.#of(regionId)
    const last = heard.get(voter)
    if (last === undefined || last.term >= term || nowMs - last.atMs >= last.leaseMs) return
    if (chosen.has(`${candidate}:${term}`)) return
    throw new OracleFailure(
      'nobody votes while a leader may read by its answer',
      file,
      `region ${regionId}: peer ${voter} (${node}) votes for ${candidate} in term ${term}, ` +
        `${Math.round(nowMs - last.atMs)} ms after it answered peer ${last.leader}, leader of term ${last.term}`,
      [regionId],
    )
  }

  /** Records that a leader may have renewed its lease at this time, or earlier. */
  onGrant(regionId: number, leader: number, nowMs: number): void {
    this.#of(regionId).grantedAtMs.set(leader, nowMs)
  }

  /**
   * Checks a leader that would serve a read from its lease now.
   * @param supportedAtMs  when the stores of a quorum last responded to lease heartbeats of the leader's store
   * @param clock  the leader's. A lease does not age while it stands still.
   */
  checkExpiry(
    node: string,
    regionId: number,
    leader: number,
    nowMs: number,
    supportedAtMs = -Infinity,
    clock?: Pick<SimClock, 'stoppedMsSince'>,
  ): void {
    const grantedAtMs = Math.max(supportedAtMs, this.#of(regionId).grantedAtMs.get(leader) ?? -Infinity)
    const ageMs = nowMs - grantedAtMs - (clock?.stoppedMsSince(grantedAtMs) ?? 0)
    if (ageMs * clockRateMin < this.leaseMsOf(node)) return
    throw new OracleFailure(
      'a lease expires on time',
      file,
      `region ${regionId}: peer ${leader} (${node}) may read by its lease ` +
        `of ${this.leaseMsOf(node)} ms, ${Math.round(ageMs)} ms after the last response was sent to it`,
      [regionId],
    )
  }

  /** Checks a leader that sends TimeoutNow. The leases would overlap only if it then missed the target's campaign, which is rare. */
  checkTransfer(regionId: number, { term }: Message, leader: LeaseClaim): void {
    if (!leader.mayRead || leader.term !== term) return
    throw new OracleFailure(
      'a transfer ends the lease',
      file,
      `region ${regionId}: ${leader.node} may read by its lease of term ${term}, although it has sent TimeoutNow`,
      [regionId],
    )
  }

  /** @param leaderTerm  the highest term in which a leader has been seen */
  checkClaims(regionId: number, leaderTerm: number, claims: Iterable<LeaseClaim>): void {
    for (const { node, term, mayRead } of claims) {
      if (!mayRead || term >= leaderTerm) continue
      throw new OracleFailure(
        'nobody is elected while another may still read by lease',
        file,
        `region ${regionId}: ${node} may read by its lease of term ${term}, but another peer leads term ${leaderTerm}`,
        [regionId],
      )
    }
  }
}
