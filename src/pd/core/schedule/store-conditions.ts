import type { StoreId } from '../../../common/ids.js'
import type { StoreLoad } from '../../../wire/schedule-messages.js'
import type { Nodes } from '../nodes.js'
import type { SchedulingState } from './scheduling-state.js'
import { SlowStores } from './slow-stores.js'

/** The reasons to avoid a store that is up. Checkers and schedulers share it, so they agree on which stores may lead. */
export class StoreConditions {
  readonly slow: SlowStores
  readonly #settings: () => SchedulingState
  readonly #nodes: () => Nodes
  readonly #stopping = new Set<StoreId>()
  readonly #full = new Set<StoreId>()
  readonly #doubts = new Map<StoreId, string>()

  constructor(settings: () => SchedulingState, nodes: () => Nodes, slowRecoveryMs: number) {
    this.#settings = settings
    this.#nodes = nodes
    this.slow = new SlowStores(slowRecoveryMs, nodes)
  }

  get stopping(): readonly StoreId[] {
    return [...this.#stopping]
  }

  /** The stores of the node that evict-slow-store keeps leaders off. */
  get evictedAsSlow(): readonly StoreId[] {
    const { slowStore } = this.#settings()
    return slowStore === undefined ? [] : this.#nodes().storesWith(slowStore)
  }

  onHeartbeat(store: StoreId, load: StoreLoad | undefined, nowMs: number, isDiskFull: boolean): void {
    this.#doubts.delete(store)
    if (isDiskFull) this.#full.add(store)
    else this.#full.delete(store)
    if (load?.isStopping === true) this.#stopping.add(store)
    else this.#stopping.delete(store)
    if (load !== undefined) this.slow.onHeartbeat(store, load, nowMs)
  }

  /** Marks a store as suspect until its next heartbeat. A dead store looks alive for a while, and emptier than all the others. */
  doubt(store: StoreId, sign: string): void {
    this.#doubts.set(store, `store ${store} ${sign} and has sent no heartbeat since`)
  }
  suspicionOf(store: StoreId): string | undefined {
    return this.#doubts.get(store)
  }

  /** Why the store should receive neither leaders nor replicas. */
  unhealthyReason(store: StoreId): string | undefined {
    const settings = this.#settings()
    if (this.#stopping.has(store)) return `store ${store} is stopping`
    const isSlow = settings.slowStore === store || (settings.isOn('evict-slow-store') && this.slow.isSlow(store))
    if (isSlow) return `store ${store} is slow`
    return this.evictedAsSlow.includes(store)
      ? `store ${store} is on the node of the slow store ${settings.slowStore}`
      : undefined
  }

  /** Why the store should receive no leaders. */
  leaderBar(store: StoreId): string | undefined {
    if (this.#settings().isOn(`evict-leader-${store}`)) return `the leaders of store ${store} are evicted`
    return this.troubleOf(store)
  }

  /** Why the store is unhealthy, or that its disk is full. */
  troubleOf(store: StoreId): string | undefined {
    return this.unhealthyReason(store) ?? (this.#full.has(store) ? `store ${store} has a full disk` : undefined)
  }

  isGranted(store: StoreId): boolean {
    return this.#settings().isOn(`grant-leader-${store}`)
  }

  forget(store: StoreId): void {
    this.#stopping.delete(store)
    this.#full.delete(store)
    this.#doubts.delete(store)
    this.slow.forget(store)
  }
}
