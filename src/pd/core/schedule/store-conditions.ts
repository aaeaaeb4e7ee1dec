import type { StoreId } from '../../../common/ids.js'
import type { StoreLoad } from '../../../wire/schedule-messages.js'
import type { SchedulingState } from './scheduling-state.js'
import { SlowStores } from './slow-stores.js'

/** What speaks against a store that is up. Checkers and all schedulers ask here, so they have one idea of who may lead. */
export class StoreConditions {
  readonly slow: SlowStores
  readonly #settings: () => SchedulingState
  readonly #stopping = new Set<StoreId>()
  readonly #doubts = new Map<StoreId, string>()

  constructor(settings: () => SchedulingState, slowRecoveryMs: number) {
    this.#settings = settings
    this.slow = new SlowStores(slowRecoveryMs)
  }

  get stopping(): readonly StoreId[] { return [...this.#stopping] }

  heard(store: StoreId, load: StoreLoad | undefined, nowMs: number): void {
    this.#doubts.delete(store)
    if (load?.isStopping === true) this.#stopping.add(store)
    else this.#stopping.delete(store)
    if (load !== undefined) this.slow.heard(store, load, nowMs)
  }

  /** A store that has died looks alive for a while, and emptier than all others. After a sign of that, it has to be heard again. */
  doubt(store: StoreId, sign: string): void { this.#doubts.set(store, `store ${store} ${sign} and has sent no heartbeat since`) }
  doubtOf(store: StoreId): string | undefined { return this.#doubts.get(store) }

  /** Why it should get nothing at all. */
  ailment(store: StoreId): string | undefined {
    const settings = this.#settings()
    if (this.#stopping.has(store)) return `store ${store} is stopping`
    const isSlow = settings.slowStore === store || (settings.isOn('evict-slow-store') && this.slow.isSlow(store))
    return isSlow ? `store ${store} is slow` : undefined
  }

  /** Why it should get no leader. */
  leaderBar(store: StoreId): string | undefined {
    return this.#settings().isOn(`evict-leader-${store}`) ? `the leaders of store ${store} are evicted` : this.ailment(store)
  }

  isGranted(store: StoreId): boolean { return this.#settings().isOn(`grant-leader-${store}`) }

  forget(store: StoreId): void {
    this.#stopping.delete(store)
    this.#doubts.delete(store)
    this.slow.forget(store)
  }
}
