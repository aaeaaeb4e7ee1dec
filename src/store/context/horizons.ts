import { assert } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import { unknownHorizonMs, type HorizonSource, type LateHorizon } from '../../raft/horizon.js'
import { horizonLeadMsMax, type PdTime } from '../api.js'

/** The pause before PD is tried again for an upper bound. */
const retryMs = 500
/** The longest wait for a floor. It covers the highest floor while PD's time runs at half speed, as it does after a restart of PD. */
const waitMsMax = 3 * horizonLeadMsMax

interface Ports {
  readonly env: Pick<Env, 'clock' | 'setTimer'>
  readonly leaseMs: number
  /** Whether an earlier process has used this store's data. */
  readonly isRestart: boolean
}

/**
 * Connects the horizons of a store's leases to PD's time (docs/design/pauses.md). A store without a transaction service has no such time,
 * and no reads at timestamps. It offers no horizon, and waits for none.
 */
export class Horizons implements HorizonSource {
  readonly earlier: LateHorizon
  readonly #ports: Ports
  #time: PdTime | undefined
  /** The upper bound that the next request to PD resolves. */
  #next: { ms: number } | undefined
  #isFetching = false

  constructor(ports: Ports) {
    this.#ports = ports
    this.earlier = ports.isRestart ? this.upperBound() : { ms: 0 }
  }

  /** Call it before the store handles any message. */
  use(time: PdTime): void {
    this.#time = time
    this.#fetch()
  }

  get passedMs(): number {
    return this.#time?.issuedMs ?? Infinity
  }

  /** The estimate keeps a successor's wait short. The timestamp that PD has issued limits that wait when the estimate is wrong. */
  offerMs(): number {
    const time = this.#time
    if (time === undefined || time.issuedMs === 0) return 0
    return Math.ceil(Math.min(time.estimateMs + this.#ports.leaseMs, time.issuedMs + horizonLeadMsMax))
  }

  upperBound(): LateHorizon {
    const bound = (this.#next ??= { ms: unknownHorizonMs })
    this.#fetch()
    return bound
  }

  /** Only a timestamp that is requested after `upperBound` was called can resolve its result. */
  #fetch(): void {
    const time = this.#time
    const bound = this.#next
    if (time === undefined || bound === undefined || this.#isFetching) return
    this.#next = undefined
    this.#isFetching = true
    const resolve = (isFetched: boolean): void => {
      if (!isFetched) return void this.#ports.env.setTimer(retryMs, () => time.fetch(resolve))
      bound.ms = time.issuedMs + horizonLeadMsMax
      this.#isFetching = false
      this.#fetch()
    }
    time.fetch(resolve)
  }

  /**
   * Waits until PD has passed a leader's floor.
   * @param then  gets false if PD does not respond, or does not get there within `limitMs` and `waitMsMax`
   */
  whenPassed(leader: { readonly floorMs: number }, limitMs: number, then: (isPassed: boolean) => void): void {
    if (leader.floorMs === 0) return then(true)
    const time = this.#time
    const { env } = this.#ports
    assert(time !== undefined, "a floor exists only where PD's time is known")
    const untilMs = env.clock.monotonicMs() + Math.min(limitMs, waitMsMax)
    const check = (isFetched: boolean): void => {
      const { floorMs } = leader
      if (floorMs === 0) return then(true)
      // An unknown floor is about to be resolved.
      const pauseMs = Math.min(floorMs - time.issuedMs, retryMs)
      if (!isFetched || env.clock.monotonicMs() + pauseMs > untilMs) return then(false)
      env.setTimer(pauseMs, () => time.fetch(check))
    }
    time.fetch(check)
  }
}
