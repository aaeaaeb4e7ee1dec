import { ignore } from '../../common/assert.js'
import { tsLogicalBits, ts as toTs, type Ts } from '../../common/ids.js'
import type { Deadline, TxnCalls } from './calls.js'

/** From this age on, replicas serve a timestamp without the leader, and the client chooses it without PD. */
export const staleMsMin = 2_000
/** When the last timestamp from PD is older than this, a new one is fetched in the background. */
const renewMs = 5_000
const renewTimeoutMs = 10_000
/** A sample older than this many times `agoMs` is renewed first: by then, a clock that is off by 0.1 % has drifted a tenth of `agoMs`. */
const trustedFactor = 100
/** How long PD has to respond before the stores in the client's zone are queried. */
const pdWaitMs = 500

const minus = (ts: Ts, ms: number): Ts => toTs(ts - (BigInt(ms) << tsLogicalBits))

/** Chooses the timestamps of stale reads: PD's last timestamp, plus the monotonic time since, minus `agoMs`. It reads no wall clock. */
export class StaleTime {
  readonly #calls: TxnCalls
  /** A store's estimate of PD's time, fetched while PD did not respond. */
  #borrowed: { readonly ts: Ts; readonly atMs: number } | undefined
  #isRenewing = false

  constructor(calls: TxnCalls) {
    this.#calls = calls
  }

  get #borrowedAgeMs(): number {
    return this.#calls.nowMs - (this.#borrowed?.atMs ?? -Infinity)
  }
  get #ageMs(): number {
    return Math.min(this.#calls.sampleAgeMs, this.#borrowedAgeMs)
  }

  async ago(agoMs: number, deadline: Deadline): Promise<Ts> {
    const calls = this.#calls
    if (agoMs < staleMsMin) return minus(await calls.timestamp(deadline), agoMs)
    calls.settings('read', deadline)
    const clock = this.#ageMs > trustedFactor * agoMs ? await this.#renew(deadline) : 'estimate'
    if (clock === 'estimate' && calls.sampleAgeMs > renewMs) this.#renewLater()
    calls.router.counts.add(`client_stale_snapshots_total{clock="${clock}"}`)
    const borrowedAgeMs = this.#borrowedAgeMs
    return borrowedAgeMs < calls.sampleAgeMs
      ? minus(this.#borrowed!.ts, agoMs - Math.floor(borrowedAgeMs))
      : minus(calls.about, agoMs)
  }

  async #renew(deadline: Deadline): Promise<'pd' | 'store' | 'estimate'> {
    const calls = this.#calls
    const fromPd = calls.timestamp(deadline)
    if ((await calls.router.orTimeout(fromPd, Math.min(pdWaitMs, (deadline.atMs - calls.nowMs) / 2))) !== undefined)
      return 'pd'
    const ts = await Promise.race([calls.router.localStores.time(), fromPd.then(() => undefined)])
    if (ts !== undefined) {
      this.#borrowed = { ts, atMs: calls.nowMs }
      return 'store'
    }
    if (this.#ageMs < Infinity) return calls.sampleAgeMs < renewMs ? 'pd' : 'estimate'
    await fromPd
    return 'pd'
  }

  #renewLater(): void {
    if (this.#isRenewing) return
    this.#isRenewing = true
    void this.#calls
      .timestamp(this.#calls.deadline(renewTimeoutMs))
      .catch((error: unknown) => {
        ignore(error, 'the estimate stays in use')
      })
      .finally(() => {
        this.#isRenewing = false
      })
  }
}
