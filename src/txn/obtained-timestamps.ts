import type { Env } from '../common/env.js'
import type { Ts } from '../common/ids.js'
import type { Timestamps } from './timestamps.js'

/** After this long, or three round trips if that is longer, the client is better off requesting the timestamp itself. */
const waitMsMin = 500

/**
 * Obtains timestamps from PD on behalf of distant clients. Each comes from a request that is sent after the call, and goes to one caller
 * only: it must be above every commit acknowledged before the client's request, and it may become a transaction's id.
 */
export class ObtainedTimestamps {
  readonly #env: Env
  readonly #timestamps: Timestamps
  #obtained = 0
  #failed = 0

  constructor(env: Env, timestamps: Timestamps) {
    this.#env = env
    this.#timestamps = timestamps
  }

  /** max_ts is raised to the timestamp before `done` runs. @param done  gets undefined if PD does not respond soon */
  obtain(done: (ts: Ts | undefined) => void): void {
    let isDone = false
    const finish = (ts: Ts | undefined): void => {
      if (isDone) return
      isDone = true
      timer.cancel()
      if (ts === undefined) this.#failed++
      else this.#obtained++
      done(ts)
    }
    const timer = this.#env.setTimer(Math.max(waitMsMin, 3 * (this.#timestamps.roundTripMs ?? 0)), () => {
      finish(undefined)
    })
    this.#timestamps.fresh(finish)
  }

  metrics(): Record<string, number> {
    return {
      'txn_obtained_timestamps_total{outcome="ok"}': this.#obtained,
      'txn_obtained_timestamps_total{outcome="failed"}': this.#failed,
    }
  }
}
