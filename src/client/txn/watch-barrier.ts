import type { Env, Timer } from '../../common/env.js'
import { toHex } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import { tsZero } from '../../common/ts-codec.js'
import type { PdClient } from '../../pd/api.js'

const ttlMs = 60_000
const renewMs = 20_000
/** Who has not taken a change for so long holds nothing back any more. */
const silentMsMax = 3_600_000
const ownerBytes = 8

interface Place {
  ts: Ts
  /** Of the first renewal after it was heard of; undefined: that is to come. Events come too often to read the clock for each. */
  atMs: number | undefined
}

/** One barrier at PD for all watches of a client: old versions stay until the slowest has been told of them. */
export class WatchBarrier {
  readonly #env: Env
  readonly #pd: PdClient
  readonly #owner: string
  readonly #places = new Map<object, Place>()
  /** What PD was asked for last. */
  #held: Ts | undefined
  #timer: Timer | undefined

  constructor(env: Env, pd: PdClient) {
    this.#env = env
    this.#pd = pd
    this.#owner = `watch-${toHex(env.random.bytes(ownerBytes))}`
  }

  /** @param ts  all below has been told */
  hold(watch: object, ts: Ts): void {
    const place = this.#places.get(watch)
    if (place === undefined) this.#places.set(watch, { ts, atMs: undefined })
    else {
      place.ts = ts
      place.atMs = undefined
    }
    if (this.#held === undefined || ts < this.#held) this.#renew()
  }

  release(watch: object): void { this.#places.delete(watch) }

  /** What is held ends by itself. */
  close(): void {
    this.#places.clear()
    this.#held = tsZero
    this.#timer?.cancel()
  }

  readonly #renew = (): void => {
    const nowMs = this.#env.clock.monotonicMs()
    let oldest: Ts | undefined
    for (const [watch, place] of this.#places) {
      const { ts } = place
      place.atMs ??= nowMs
      if (nowMs - place.atMs > silentMsMax) this.#places.delete(watch)
      else if (oldest === undefined || ts < oldest) oldest = ts
    }
    this.#held = oldest
    this.#timer?.cancel()
    this.#timer = oldest === undefined ? undefined : this.#env.setTimer(renewMs, this.#renew)
    const [owner, reason] = [this.#owner, `${this.#places.size} watching`]
    const asked = oldest === undefined ? this.#pd.dropGcBarrier(owner) : this.#pd.setGcBarrier({ owner, ts: oldest, ttlMs, reason })
    // Without it watches go on as well, as long as they keep up.
    asked.catch(() => undefined)
  }
}
