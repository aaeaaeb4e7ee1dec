import type { Clock } from '../../common/env.js'
import type { Lease } from '../core/etcd/etcd-state.js'

/**
 * When leases run out, by this member's monotonic clock. A lease's time starts when the member applies its grant or renewal, and again
 * when the leader changes: clients cannot renew while there is no leader.
 */
export class LeaseTimers {
  readonly #clock: Clock
  readonly #renewedAtMs = new WeakMap<Readonly<Lease>, number>()
  #restartedAtMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#restartedAtMs = clock.monotonicMs()
  }

  renewed(lease: Readonly<Lease> | undefined): void {
    if (lease !== undefined) this.#renewedAtMs.set(lease, this.#clock.monotonicMs())
  }
  restartAll(): void {
    this.#restartedAtMs = this.#clock.monotonicMs()
  }

  leftMs(lease: Readonly<Lease>): number {
    const sinceMs = Math.max(this.#restartedAtMs, this.#renewedAtMs.get(lease) ?? Number.NEGATIVE_INFINITY)
    return sinceMs + lease.ttlSeconds * 1_000 - this.#clock.monotonicMs()
  }
}
