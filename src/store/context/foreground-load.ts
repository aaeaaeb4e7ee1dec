import type { Load, LoadSignal } from '../../common/flow/background-budget.js'

/** From this many requests and applied entries a second, a store has many. */
const manyPerSecond = 200

export interface LoadPorts {
  /** Whether a local leader had recent requests. */
  readonly hasRequests: () => boolean
  /** The total of requests and applied entries since the start. */
  readonly work: () => number
  readonly isOverloaded: () => boolean
}

/** Measures a store's client load, which is the signal of its `BackgroundBudget`. */
export class ForegroundLoad implements LoadSignal {
  readonly #ports: LoadPorts
  #last = { atMs: -Infinity, work: 0, hasMany: false }

  constructor(ports: LoadPorts) {
    this.#ports = ports
  }

  /** Samples the request rate. Call it about once a second. */
  sample(nowMs: number): void {
    const last = this.#last
    const work = this.#ports.work()
    this.#last = { atMs: nowMs, work, hasMany: (work - last.work) * 1_000 >= manyPerSecond * (nowMs - last.atMs) }
  }

  get load(): Load {
    if (this.#ports.hasRequests()) return this.#last.hasMany ? 'serving' : 'light'
    return this.#last.hasMany ? 'following' : 'idle'
  }

  get isOverloaded(): boolean {
    return this.#ports.isOverloaded()
  }
}
