import type { RegionId, StoreId } from '../../common/ids.js'
import type { Operator, Responses } from '../../wire/messages.js'
import { isBegun } from '../core/operator-steps.js'
import type { RegionTree } from '../core/region-tree.js'
import { Lazy } from './replica-scheduler.js'
import type { ReplicaScheduler } from './replica-scheduler.js'

export interface DispatchPort {
  readonly tree: RegionTree
  readonly scheduler: ReplicaScheduler
  readonly storeCount: () => number
}

/** Stores poll so often; in a large cluster less, so that PD is asked a thousand times a second at most. */
export const pollIntervalMs = (stores: number): number => Math.max(100, stores)

/** Polling goes on for so long after the last step: the next operator tends to follow. */
const lingerMs = 2_000
/** A step that shows no effect is sent again after so long; once it is that old, only with heartbeats. */
const resendMs = 1_000
const eagerMs = 30_000
/** A scheduler's transfer is given up so long after it was first sent. Each attempt may hold up writes. */
const transferMsMax = 3_000
const operatorsMax = 1_024

interface Delivery {
  readonly sinceMs: number
  firstSentAtMs: number
  sentAtMs: number
}

/**
 * Brings operators to regions that send no heartbeats. PD only ever answers: while there are operators, the answer to a store's heartbeat
 * asks it to poll. An idle cluster does not.
 */
export class OperatorDispatch {
  readonly #port: DispatchPort
  /** By step. */
  readonly #deliveries = new WeakMap<Operator, Delivery>()
  readonly #due = new Map<StoreId, RegionId[]>()
  #nowMs = 0
  #activeAtMs = -Infinity

  constructor(port: DispatchPort) { this.#port = port }

  /** 0: nobody needs to poll. */
  get pollMs(): number { return this.#nowMs - this.#activeAtMs < lingerMs ? pollIntervalMs(this.#port.storeCount()) : 0 }

  onTick(nowMs: number): void {
    const { tree, scheduler: { operators } } = this.#port
    this.#nowMs = nowMs
    this.#due.clear()
    for (const { operator, source } of operators.all()) {
      const { regionId, kind } = operator
      const { sinceMs, firstSentAtMs } = this.#deliveryOf(operator)
      const store = tree.byId(regionId)?.leaderStore
      if (source === 'scheduler' && kind === 'transferLeader' && nowMs - firstSentAtMs >= transferMsMax) {
        operators.cancel(regionId, `store ${operator.peer.storeId} did not become the leader`)
      } else if (store !== undefined && nowMs - sinceMs < eagerMs) {
        this.#activeAtMs = nowMs
        if (this.#due.get(store)?.push(regionId) === undefined) this.#due.set(store, [regionId])
      }
    }
  }

  poll(store: StoreId): Responses['PollOperators'] {
    const { tree, scheduler } = this.#port
    const views = new Lazy(() => scheduler.storeViews())
    const operators: Operator[] = []
    for (const regionId of this.#due.get(store) ?? []) {
      const [region, step] = [tree.byId(regionId), scheduler.operators.of(regionId)]
      if (region?.leaderStore !== store || step === undefined || !this.#isDue(step) || isBegun(step, region)) continue
      if (scheduler.wishFor(region, views) !== undefined && operators.push(step) === operatorsMax) break
    }
    this.sent(operators)
    return { operators, pollMs: this.pollMs }
  }

  /** By whichever answer. */
  sent(steps: readonly Operator[]): void {
    for (const step of steps) {
      const delivery = this.#deliveryOf(step)
      delivery.firstSentAtMs = Math.min(delivery.firstSentAtMs, this.#nowMs)
      delivery.sentAtMs = this.#nowMs
    }
  }

  /** Each attempt at a split costs ids, and at a merge holds up writes: these are repeated with heartbeats only. */
  #isDue(step: Operator): boolean {
    const { sentAtMs } = this.#deliveryOf(step)
    return step.kind === 'splitRegion' || step.kind === 'mergeRegion' ? sentAtMs === -Infinity : this.#nowMs - sentAtMs >= resendMs
  }

  #deliveryOf(step: Operator): Delivery {
    const delivery = this.#deliveries.get(step) ?? { sinceMs: this.#nowMs, firstSentAtMs: Infinity, sentAtMs: -Infinity }
    this.#deliveries.set(step, delivery)
    return delivery
  }
}
