import type { Env, Timer } from '../../common/env.js'
import { toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'

const ttlMs = 60_000
const renewMs = 20_000
/** A watch whose consumer has taken nothing for this long no longer holds GC back. */
const silentMsMax = 3_600_000
const ownerBytes = 8

interface Place {
  ts: Ts
  /** The time of the first renewal after `ts` was set. Changes come too often to read the clock for each. */
  atMs: number | undefined
  /** PD has refused a barrier below this timestamp. A place below it is left out, or the others would lose their barrier too. */
  safeTs: bigint
}

/** One GC barrier at PD for all watches and slow scans of a client: old versions stay until the slowest has delivered them. */
export class WatchBarrier {
  readonly #env: Env
  readonly #pd: PdClient
  readonly #owner: string
  readonly #places = new Map<object, Place>()
  /** What was last sent to PD, and for which watch. */
  #held: { readonly watch: object; readonly ts: Ts } | undefined
  #timer: Timer | undefined
  #updating: Promise<void> | undefined
  #isStale = false

  constructor(env: Env, pd: PdClient) {
    this.#env = env
    this.#pd = pd
    this.#owner = `watch-${toHex(env.random.bytes(ownerBytes))}`
  }

  /** Resolves when PD has the current state, or cannot be reached. undefined: no request is in flight. */
  get updating(): Promise<void> | undefined {
    return this.#updating
  }

  /** Records that a watch has delivered all changes up to `ts`, and lowers the GC barrier to it if needed. */
  hold(watch: object, ts: Ts): void {
    const place = this.#places.get(watch)
    if (place === undefined) this.#places.set(watch, { ts, atMs: undefined, safeTs: 0n })
    else {
      place.ts = ts
      place.atMs = undefined
      if (ts < place.safeTs) return
    }
    if (this.#held === undefined || ts < this.#held.ts) this.#renew()
  }

  release(watch: object): void {
    this.#places.delete(watch)
    if (this.#held?.watch === watch) this.#renew()
  }

  /**
   * Updates the barrier, one request at a time. Requests must not overtake each other, and many watches that start or end together then
   * cost only two.
   */
  readonly #renew = (): void => {
    this.#timer?.cancel()
    this.#isStale = true
    this.#updating ??= this.#update()
  }

  async #update(): Promise<void> {
    while (this.#isStale) {
      this.#isStale = false
      const held = (this.#held = this.#oldest())
      const owner = this.#owner
      const reason = `${this.#places.size} watching or scanning`
      const sent =
        held === undefined
          ? this.#pd.dropGcBarrier(owner)
          : this.#pd.setGcBarrier({ owner, ts: held.ts, ttlMs, reason })
      // Watches work without a barrier as long as they keep up, and one that was not dropped expires.
      await sent.catch(this.#onRefused)
    }
    this.#updating = undefined
    if (this.#held !== undefined) this.#timer = this.#env.setTimer(renewMs, this.#renew)
  }

  readonly #onRefused = (error: unknown): void => {
    if (!(error instanceof PdRefusedError) || error.error.kind !== 'BelowSafePoint') return
    for (const place of this.#places.values()) place.safeTs = error.error.safeTs
    this.#isStale = true
  }

  #oldest(): { readonly watch: object; readonly ts: Ts } | undefined {
    const nowMs = this.#env.clock.monotonicMs()
    let oldest: { readonly watch: object; readonly ts: Ts } | undefined
    for (const [watch, place] of this.#places) {
      place.atMs ??= nowMs
      if (nowMs - place.atMs > silentMsMax) this.#places.delete(watch)
      else if (place.ts >= place.safeTs && (oldest === undefined || place.ts < oldest.ts))
        oldest = { watch, ts: place.ts }
    }
    return oldest
  }
}
