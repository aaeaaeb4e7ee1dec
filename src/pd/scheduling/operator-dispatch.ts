import type { RegionId, StoreId } from '../../common/ids.js'
import type { Operator, RegionBeat, Responses } from '../../wire/messages.js'
import { isBegun } from '../core/operators/operator-steps.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import { Lazy, type ReplicaScheduler } from './replica-scheduler.js'

export interface DispatchPort {
  readonly tree: RegionTree
  readonly scheduler: ReplicaScheduler
  readonly storeCount: () => number
}

/** How often stores poll. The interval grows with the cluster, so that PD gets at most 1,000 polls per second. */
export const pollIntervalMs = (stores: number): number => Math.max(100, stores)

/** A store that got no operator in its last two polls waits longer, so that a few operators do not cost a poll from every store. */
const idlePollIntervalMs = (stores: number): number => Math.max(pollIntervalMs(stores), Math.min(4 * stores, 1_000))
const emptyPollsMax = 2

/** Polling continues this long after the last step, because another operator often follows. */
const lingerMs = 2_000
/** A step without effect is resent after `resendMs`. Once it is `eagerMs` old, it is sent only in heartbeat responses. */
const resendMs = 1_000
const eagerMs = 30_000
/** A scheduler's transfer is cancelled this long after it was first sent, because each attempt can block writes. */
const transferMsMax = 3_000
const operatorsMax = 1_024

interface Delivery {
  readonly sinceMs: number
  firstSentAtMs: number
  sentAtMs: number
}

/**
 * Delivers operators to regions that send no heartbeats. PD never calls a store, so while operators are pending, store
 * heartbeat responses ask the stores to poll. An idle cluster does not poll.
 */
export class OperatorDispatch {
  readonly #port: DispatchPort
  /** The delivery state of each operator step. */
  readonly #deliveries = new WeakMap<Operator, Delivery>()
  readonly #due = new Map<StoreId, RegionId[]>()
  /** How many polls of each store have returned nothing since its last operator. */
  readonly #emptyPolls = new Map<StoreId, number>()
  #nowMs = 0
  #activeAtMs = -Infinity

  constructor(port: DispatchPort) {
    this.#port = port
  }

  /** The interval at which stores should poll for operators; 0 if they need not poll. */
  get pollMs(): number {
    return this.#nowMs - this.#activeAtMs < lingerMs ? pollIntervalMs(this.#port.storeCount()) : 0
  }

  onTick(nowMs: number): void {
    const {
      tree,
      scheduler: { operators },
    } = this.#port
    this.#nowMs = nowMs
    this.#due.clear()
    for (const { operator, source } of operators.all()) {
      const { regionId, kind } = operator
      const { sinceMs, firstSentAtMs } = this.#deliveryOf(operator)
      const store = tree.byId(regionId)?.leaderStore
      if (source === 'scheduler' && kind === 'transferLeader' && nowMs - firstSentAtMs >= transferMsMax) {
        operators.cancel(regionId, `store ${operator.peer.storeId} did not become the leader`, 'notTaken')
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
      const region = tree.byId(regionId)
      const step = scheduler.operators.of(regionId)
      if (region?.leaderStore !== store || step === undefined || !this.#isDue(step) || isBegun(step, region)) continue
      if (scheduler.operatorFor(region, views) !== undefined && operators.push(step) === operatorsMax) break
    }
    this.sent(operators)
    const emptyPolls = operators.length > 0 ? 0 : (this.#emptyPolls.get(store) ?? emptyPollsMax) + 1
    if (emptyPolls < emptyPollsMax) this.#emptyPolls.set(store, emptyPolls)
    else this.#emptyPolls.delete(store)
    const isIdle = emptyPolls >= emptyPollsMax && this.pollMs > 0
    return { operators, pollMs: isIdle ? idlePollIntervalMs(this.#port.storeCount()) : this.pollMs }
  }

  /** The operators for a store whose digest has matched. @param but  regions whose operators are already in the response */
  operatorsFor(store: StoreId, but: readonly RegionBeat[]): readonly Operator[] {
    const { tree, scheduler } = this.#port
    const reported = new Set<RegionId>(but.map(heartbeat => heartbeat.region.regionId))
    const views = new Lazy(() => scheduler.storeViews())
    const operators: Operator[] = []
    for (const pending of scheduler.operators.all()) {
      const region = tree.byId(pending.operator.regionId)
      if (region?.leaderStore !== store || reported.has(region.regionId)) continue
      const operator = scheduler.operatorFor(region, views)
      if (operator !== undefined && operators.push(operator) === operatorsMax) break
    }
    return operators
  }

  /** Records steps that were sent in a poll or heartbeat response. */
  sent(steps: readonly Operator[]): void {
    for (const step of steps) {
      const delivery = this.#deliveryOf(step)
      delivery.firstSentAtMs = Math.min(delivery.firstSentAtMs, this.#nowMs)
      delivery.sentAtMs = this.#nowMs
    }
  }

  /** Splits and merges are resent only with heartbeats: each split attempt uses up ids, and each merge attempt blocks writes. */
  #isDue(step: Operator): boolean {
    const { sentAtMs } = this.#deliveryOf(step)
    return step.kind === 'splitRegion' || step.kind === 'mergeRegion'
      ? sentAtMs === -Infinity
      : this.#nowMs - sentAtMs >= resendMs
  }

  #deliveryOf(step: Operator): Delivery {
    const delivery = this.#deliveries.get(step) ?? {
      sinceMs: this.#nowMs,
      firstSentAtMs: Infinity,
      sentAtMs: -Infinity,
    }
    this.#deliveries.set(step, delivery)
    return delivery
  }
}
