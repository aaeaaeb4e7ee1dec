import type { Clock } from '../../common/env.js'
import type { LoadSignal } from '../api.js'

/** From this many requests and applied entries a second, a store counts as serving. */
const servingPerSecond = 200
/** Above this utilization, the event loop counts as saturated. */
const saturatedUtilization = 0.5
/** The utilization is measured over at least this long. */
const utilizationMs = 100

export interface LoadPorts {
  readonly clock: Clock
  /** The number of local leaders that had recent requests. */
  readonly activeLeaders: () => number
  /** The total of requests and applied entries since the start. */
  readonly work: () => number
  readonly isOverloaded: () => boolean
}

/** Measures a store's client load. Background jobs read this signal, and do not measure the load themselves. */
export class ForegroundLoad implements LoadSignal {
  readonly #ports: LoadPorts
  #requests = { atMs: -Infinity, work: 0, isServing: false }
  #loop: { readonly atMs: number; readonly activeMs: number; readonly isSaturated: boolean }

  constructor(ports: LoadPorts) {
    this.#ports = ports
    this.#loop = { atMs: ports.clock.monotonicMs(), activeMs: ports.clock.activeMs?.() ?? 0, isSaturated: false }
  }

  /** Samples the request rate. Call it about once a second. */
  sample(nowMs: number): void {
    const [last, work] = [this.#requests, this.#ports.work()]
    const isServing = (work - last.work) * 1_000 >= servingPerSecond * (nowMs - last.atMs)
    this.#requests = { atMs: nowMs, work, isServing }
  }

  get hasClients(): boolean {
    return this.#ports.activeLeaders() > 0
  }

  get isServing(): boolean {
    return this.#requests.isServing
  }

  get isSaturated(): boolean {
    const { clock } = this.#ports
    const [last, atMs] = [this.#loop, clock.monotonicMs()]
    if (clock.activeMs === undefined || atMs - last.atMs < utilizationMs) return last.isSaturated
    const activeMs = clock.activeMs()
    this.#loop = { atMs, activeMs, isSaturated: activeMs - last.activeMs > saturatedUtilization * (atMs - last.atMs) }
    return this.#loop.isSaturated
  }

  get isOverloaded(): boolean {
    return this.#ports.isOverloaded()
  }
}
