import { storeLimits } from '../config.js'

/** A store without PD counts as degraded after this long. An election of PD's leader takes less. */
const degradedAfterMs = 8_000
/** The allowance for polls and reports, when stores compare their states. */
const marginMs = 2_000

/**
 * Tells a store that alone cannot reach PD from an outage of PD. The leaders of such a store can neither be scheduled nor
 * sync their timestamps, and a restarted PD does not learn their regions.
 *
 * Stores notice the beginning and the end of an outage up to a heartbeat interval apart. A store therefore reports itself as
 * degraded for that long before it moves its leaders, and for that long after PD is back. In an outage no store looks better.
 */
export class PdContact {
  /** How long PD has been unreachable, in whole polls. */
  #awayMs = 0
  #holdMsLeft = 0
  #spreadMs = 0

  /** Call it once per poll. */
  poll(isUnreachable: boolean, heartbeatMs: number): void {
    this.#spreadMs = Math.min(heartbeatMs, storeLimits.storeHeartbeatMsMax) + marginMs
    this.#awayMs = isUnreachable ? this.#awayMs + storeLimits.pollMs : 0
    this.#holdMsLeft = this.#awayMs >= degradedAfterMs ? this.#spreadMs : this.#holdMsLeft - storeLimits.pollMs
  }

  get isDegraded(): boolean {
    return this.#holdMsLeft > 0
  }

  get evictsLeaders(): boolean {
    return this.#awayMs >= degradedAfterMs + this.#spreadMs
  }
}
