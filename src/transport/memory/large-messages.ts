import type { Env } from '../../common/env.js'
import { isLimited, Quota } from '../../common/flow/quota.js'
import type { Identity } from '../../common/roles.js'
import { transportLimits } from '../limits.js'

/** Upgrade request header in which a client states the size, in bytes, of the largest WebSocket message that it will send. */
export const maxMessageHeader = 'karst-max-message-size'

const warnEveryMs = 60_000

/** Whether the client promises small messages. @param announced  the value of `maxMessageHeader`, or '' if it is absent */
const announcesSmall = (announced: string): boolean =>
  /^\d+$/.test(announced) && Number(announced) <= transportLimits.pieceBytesMax

/**
 * Decides which connections may send WebSocket messages of up to 17 MiB, as clients of the first release do.
 *
 * The WebSocket library buffers an incomplete message and does not report its size, so memory is bounded by the number of such
 * connections. A connection that announces small messages needs no slot. One that finds no free slot is still accepted, with the
 * 16 KiB limit: clients of the second release send small messages without announcing it.
 */
export class LargeMessageSlots {
  readonly #env: Env
  readonly #max: number
  /** The quota for certificates below admin. */
  readonly #quota: Quota
  #used = 0
  #denied = 0
  #warnedAtMs = -Infinity

  constructor(env: Env, max: number) {
    this.#env = env
    this.#max = max
    this.#quota = new Quota(max)
  }

  metrics(): Record<string, number> {
    return { transport_large_message_connections: this.#used, transport_large_message_denials_total: this.#denied }
  }

  /** Whether `take` would return a slot. */
  wouldGrant(announced: string): boolean {
    return !announcesSmall(announced) && this.#used < this.#max
  }

  /** @returns a function that frees the slot and may be called more than once; undefined: the connection has the 16 KiB limit */
  take(announced: string, address: string, identity?: Identity): (() => void) | undefined {
    const client = { remote: address, identity }
    if (!this.wouldGrant(announced) || (isLimited(client) && this.#quota.take(client) === undefined)) {
      if (!announcesSmall(announced)) this.#deny(address)
      return undefined
    }
    let isHeld = true
    this.#used++
    return () => {
      if (isHeld) this.#used--
      if (isHeld && isLimited(client)) this.#quota.release(client)
      isHeld = false
    }
  }

  #deny(address: string): void {
    this.#denied++
    const nowMs = this.#env.clock.monotonicMs()
    if (this.#max === 0 || nowMs - this.#warnedAtMs < warnEveryMs) return
    this.#warnedAtMs = nowMs
    this.#env.log('warn', 'transport.large-messages-denied', {
      remote: address,
      max: this.#max,
      advice:
        'this connection is closed if it sends a message above 16 KiB; upgrade old clients or raise max-large-message-connections',
    })
  }
}
