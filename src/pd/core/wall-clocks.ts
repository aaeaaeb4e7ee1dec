import { clockToleranceMs } from '../../meta/expiry-queue.js'
import { hostNameOf } from '../../meta/host-name.js'
import type { StoreMeta } from '../../wire/messages.js'
import type { TsoNow } from './tso.js'

/** The most hosts whose clocks are compared with PD's. */
const hostsMax = 8
/** A delayed heartbeat makes a clock look behind, never ahead, so the highest of this many readings counts. */
const readingsMax = 3
/** A host that has been silent for this long makes way for another. */
const silentMsMax = 60_000

interface Host {
  readonly heardAtMs: number
  /** Its wall clock minus PD's monotonic clock, so that a step of PD's wall clock does not move them. */
  readonly offsetsMs: readonly number[]
}

/**
 * The time of day according to the cluster's hosts, by which rows expire. Timestamps cannot tell it: they never go back, so one wrong
 * wall clock can leave them ahead for good.
 *
 * It is the lower median of the wall clocks of PD's leader and of the stores' hosts: a majority says that it is at least that late.
 * A host counts once, however many stores it has. It starts empty in each leadership.
 */
export class WallClocks {
  readonly #hosts = new Map<string, Host>()
  /** The other hosts' offsets, in ascending order. Undefined until a second clock is known, or known not to exist. */
  #offsetsMs: readonly number[] | undefined
  readonly #ownHost: string

  /** @param ownAddress  that of PD's leader */
  constructor(
    ownAddress: string,
    readonly stores: () => Iterable<Pick<StoreMeta, 'address' | 'state'>>,
  ) {
    this.#ownHost = hostNameOf(ownAddress)
  }

  onHeartbeat(address: string, wallMs: number, monotonicMs: number): void {
    const host = hostNameOf(address)
    const isSecondClock = host !== this.#ownHost && wallMs !== 0
    // If all other hosts are down, their last offsets still check PD's clock. Without any, tables whose rows expire could not be read.
    if (isSecondClock || !this.#hasOtherHosts())
      for (const [name, { heardAtMs }] of this.#hosts)
        if (monotonicMs - heardAtMs > silentMsMax) this.#hosts.delete(name)
    const earlier = this.#hosts.get(host)?.offsetsMs
    if (isSecondClock && (earlier !== undefined || this.#hosts.size < hostsMax)) {
      const offsetsMs = [...(earlier ?? []), wallMs - monotonicMs].slice(-readingsMax)
      this.#hosts.set(host, { heardAtMs: monotonicMs, offsetsMs })
    }
    const all = Array.from(this.#hosts.values(), ({ offsetsMs }) => Math.max(...offsetsMs))
    this.#offsetsMs = all.length === 0 && this.#hasOtherHosts() ? undefined : all.sort((left, right) => left - right)
  }

  #hasOtherHosts(): boolean {
    return [...this.stores()].some(
      ({ address, state }) => state !== 'tombstone' && hostNameOf(address) !== this.#ownHost,
    )
  }

  /** Hot path: it runs for each batch of timestamps. @returns undefined while no second clock has confirmed PD's */
  nowMs({ wallMs, monotonicMs }: TsoNow): number | undefined {
    const others = this.#offsetsMs
    if (others === undefined) return undefined
    const own = wallMs - monotonicMs
    const at = others.length >>> 1
    const median = Math.min(others[at] ?? Infinity, Math.max(own, at > 0 ? others[at - 1]! : -Infinity))
    // PD's own clock is preferred, because it has no jitter from the network.
    return Math.floor(Math.abs(own - median) <= clockToleranceMs ? wallMs : median + monotonicMs)
  }
}
