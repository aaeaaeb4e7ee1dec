/** A member counts as better only if it is this many times as fast. Members that share a slowdown differ by less. */
export const clearlyFaster = 4

interface Probe {
  readonly index: number
  readonly sinceMs: number
}

/**
 * Measures the followers' disks for a leader whose own disk stalls.
 *
 * A follower that is ahead of such a leader proves nothing: when all disks are slow, some follower usually finishes first, and
 * what it synced before the stall says nothing about its disk now. So the leader appends empty entries once it has noticed the
 * stall, and times the acknowledgements.
 */
export class FollowerSyncs {
  /** The entry that each follower is being timed with. */
  readonly #probes = new Map<number, Probe>()
  readonly #tookMs = new Map<number, number>()
  /** When the latest entry was appended. */
  probedAtMs = -Infinity

  /** Starts timing the members that have acknowledged their previous entry. */
  onProbe(memberIds: readonly number[], index: number, nowMs: number): void {
    this.probedAtMs = nowMs
    for (const id of memberIds) if (!this.#probes.has(id)) this.#probes.set(id, { index, sinceMs: nowMs })
  }

  /** @param match  the last index that the follower has acknowledged */
  onResponse(memberId: number, match: number, nowMs: number): void {
    const probe = this.#probes.get(memberId)
    if (probe === undefined || match < probe.index) return
    this.#probes.delete(memberId)
    this.#tookMs.set(memberId, nowMs - probe.sinceMs)
  }

  /** Whether the follower's latest sync took a small part of the time for which the leader's disk has stalled. */
  isFaster(memberId: number, stalledMs: number, nowMs: number): boolean {
    const pendingMs = nowMs - (this.#probes.get(memberId)?.sinceMs ?? nowMs)
    return clearlyFaster * Math.max(this.#tookMs.get(memberId) ?? Infinity, pendingMs) <= stalledMs
  }
}
