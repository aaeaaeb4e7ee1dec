import { copyBytes, emptyBytes, toHex } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { slowKeptMs, slowRequestsMax, type SlowRequest } from '../wire/latency-messages.js'

export interface SlowLogSettings {
  readonly thresholdMs: number
  /** Keys are neither logged nor kept. */
  readonly isRedacted: boolean
}
export const defaultSlowLogSettings: SlowLogSettings = { thresholdMs: 100, isRedacted: false }

type Described = Omit<SlowRequest, 'msAgo'>
interface SlowEntry {
  readonly request: Described
  readonly endedAtMs: number
}

const minuteMs = 60_000
const keyBytesMax = 64
/** A request displaces a kept one only if it is this much slower. While a queue grows, each request is the slowest so far. */
const displacingFactor = 1.01

const rounded = (ms: number): number => Math.round(ms * 100) / 100

/**
 * Records a store's slow requests. Log lines are rate-limited, and the slowest few of each minute are kept for an hour. On an
 * overloaded store every request is slow, so most calls must cost almost nothing.
 */
export class SlowLog {
  readonly #env: Env
  readonly #storeId: () => number
  /** The slowest requests of each minute, slowest first. */
  readonly #minutes = new Map<number, SlowEntry[]>()
  #loggedAtMs = -Infinity
  #suppressed = 0
  count = 0

  constructor(
    env: Env,
    storeId: () => number,
    readonly settings: SlowLogSettings,
    readonly lineMsMin: number,
  ) {
    this.#env = env
    this.#storeId = storeId
  }

  /** @param describe  called synchronously or not at all; the key that it returns is borrowed */
  add(totalMs: number, describe: () => Described): void {
    this.count++
    const endedAtMs = this.#env.clock.monotonicMs()
    const kept = this.#minuteOf(endedAtMs)
    const isKept = totalMs > displacingFactor * (kept[slowRequestsMax - 1]?.request.waterfall.totalMs ?? -1)
    const isLogged = endedAtMs - this.#loggedAtMs >= this.lineMsMin
    if (!isLogged) this.#suppressed++
    if (!isKept && !isLogged) return
    const described = describe()
    const request = {
      ...described,
      key: this.settings.isRedacted ? emptyBytes : copyBytes(described.key.subarray(0, keyBytesMax)),
    }
    if (isLogged) this.#log(request, endedAtMs)
    if (!isKept) return
    kept.push({ request, endedAtMs })
    kept.sort((left, right) => right.request.waterfall.totalMs - left.request.waterfall.totalMs).splice(slowRequestsMax)
  }

  /** @param withinMs  0 for all that are kept */
  within(withinMs: number): SlowRequest[] {
    const nowMs = this.#env.clock.monotonicMs()
    const fromMs = nowMs - Math.min(withinMs || slowKeptMs, slowKeptMs)
    return [...this.#minutes.values()]
      .flat()
      .filter(({ endedAtMs }) => endedAtMs >= fromMs)
      .map(({ request, endedAtMs }) => ({ ...request, msAgo: Math.round(nowMs - endedAtMs) }))
  }

  #minuteOf(nowMs: number): SlowEntry[] {
    const minute = Math.floor(nowMs / minuteMs)
    let kept = this.#minutes.get(minute)
    if (kept !== undefined) return kept
    for (const old of this.#minutes.keys()) if (old < minute - slowKeptMs / minuteMs) this.#minutes.delete(old)
    this.#minutes.set(minute, (kept = []))
    return kept
  }

  #log({ kind, regionId, key, client, outcome, waterfall }: Described, nowMs: number): void {
    const { totalMs, stages, blocksRead, versionsSkipped } = waterfall
    this.#env.log('info', 'request.slow', {
      on: `store ${this.#storeId()}`,
      kind,
      ms: rounded(totalMs),
      ...Object.fromEntries(stages.map(({ name, ms }) => [`${name}Ms`, rounded(ms)])),
      ...(regionId !== 0 && {
        blocksRead,
        versionsSkipped,
        region: regionId,
        key: this.settings.isRedacted ? '?' : toHex(key),
        client,
      }),
      outcome,
      unsaid: this.#suppressed,
    })
    this.#loggedAtMs = nowMs
    this.#suppressed = 0
  }
}
