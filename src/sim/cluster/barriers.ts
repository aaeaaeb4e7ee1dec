import { ts, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { PdClient } from '../../pd/api.js'
import type { GcStatus } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { Scene } from './scene.js'
import type { VersionBook } from './version-book.js'

const file = 'sim/cluster/barriers.ts'
/** The barrier's TTL is short, because a barrier that cannot be dropped blocks GC until it expires. */
const ttlMs = 7_000
/** The part of the TTL that the reader relies on. PD's clock may run twice as fast as the reader's. */
const trustedMs = 3_000

interface Held {
  readonly ts: Ts
  readonly untilMs: number
}

/** Simulates readers that set GC barriers, and checks that the safe point never passes a barrier that is still held. */
export class Barriers {
  readonly #scene: Scene
  readonly #book: VersionBook
  readonly #pd: PdClient
  readonly #random: SimRandom
  readonly #held = new Map<string, Held>()
  #isStopped = false
  #count = 0

  constructor(scene: Scene, book: VersionBook, pd: PdClient) {
    this.#scene = scene
    this.#book = book
    this.#pd = pd
    this.#random = scene.random.fork('barriers')
  }

  start(): void {
    const { barrierMs } = this.#scene.plan
    if (barrierMs === 0 || this.#isStopped) return
    this.#scene.scheduler.after(this.#random.exponential(barrierMs), () => {
      if (!this.#isStopped) void this.#hold(`reader-${++this.#count}`)
      this.start()
    })
  }

  /** Drops the barriers that are still held. */
  stop(): void {
    this.#isStopped = true
    for (const owner of [...this.#held.keys()]) void this.#drop(owner)
  }

  /** Holds a GC barrier. Never rejects: if the request to PD fails, there is no barrier to check. */
  async #hold(owner: string): Promise<void> {
    const { scheduler } = this.#scene
    try {
      const from = this.#between(await this.#pd.getGcStatus())
      const fromMs = scheduler.now
      await this.#pd.setGcBarrier({ owner, ts: from, ttlMs, reason: 'a slow reader' })
      if (this.#isStopped) return await this.#drop(owner)
      this.#held.set(owner, { ts: from, untilMs: fromMs + trustedMs })
      scheduler.after(this.#random.exponential(trustedMs / 2), () => {
        void this.#drop(owner)
      })
    } catch (error) {
      this.#scene.trace.event({ time: scheduler.now, node: owner, region: 0, kind: 'refused', detail: String(error) })
    }
  }

  /** A random timestamp between the safe point and now, biased towards the safe point. */
  #between({ safePoint, now }: GcStatus): Ts {
    return safePoint === tsZero
      ? now
      : ts(safePoint + BigInt(Math.floor(Number(now - safePoint) * this.#random.float() ** 2)))
  }

  async #drop(owner: string): Promise<void> {
    this.#held.delete(owner)
    await this.#pd.dropGcBarrier(owner).catch((error: unknown) => {
      this.#scene.trace.event({
        time: this.#scene.scheduler.now,
        node: owner,
        region: 0,
        kind: 'refused',
        detail: String(error),
      })
    })
  }

  check(): void {
    const { safePoint } = this.#book
    for (const [owner, { ts: from, untilMs }] of this.#held) {
      if (this.#scene.scheduler.now >= untilMs) this.#held.delete(owner)
      else if (safePoint > from) {
        const text = `${owner} holds ${from}, and the safe point is ${safePoint}`
        throw new OracleFailure('the safe point does not pass a barrier', file, text)
      }
    }
  }
}
