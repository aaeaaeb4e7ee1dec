/**
 * Finds the client-go programs whose deadlines are expiring. A request does not carry its caller's deadline. But whenever one expires,
 * client-go checks the store's health, and takes the store for unreachable for a second, whatever the response. Meanwhile it sends each
 * call to both followers, and then to the leader, marked as a retry. After ServerIsBusy it also reloads the region, and begins again.
 *
 * An overload would therefore feed itself. So the store delays such a program's refusals until its callers have given up, and disregards
 * its retry marks. The check has a connection of its own, so only the host and the certificate are known. A wrong guess fails no
 * call: one without a deadline gets its refusal later, and retries as usual.
 */
import type { Clock } from '../../common/env.js'
import { admissionLimits } from '../../common/flow/admission/limits.js'
import type { Client } from '../../common/flow/quota.js'

const clientsMax = 4_096
/** The certificate keeps one client behind a NAT or a proxy from delaying the refusals of the others. */
const keyOf = ({ remote, identity }: Client): string =>
  `${remote.slice(0, remote.lastIndexOf(':'))} ${identity?.commonName ?? ''}`

export class ExpiredDeadlines {
  readonly #clock: Clock
  /** The last health check of each client, oldest first. */
  readonly #checkedAtMs = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  onHealthCheck(client: Client): void {
    const checks = this.#checkedAtMs
    checks.delete(keyOf(client))
    checks.set(keyOf(client), this.#clock.monotonicMs())
    if (checks.size > clientsMax) checks.delete(checks.keys().next().value!)
  }

  has(client: Client, nowMs: number): boolean {
    if (this.#checkedAtMs.size === 0) return false
    return nowMs - (this.#checkedAtMs.get(keyOf(client)) ?? -Infinity) < admissionLimits.deadlines.rememberedMs
  }
}
