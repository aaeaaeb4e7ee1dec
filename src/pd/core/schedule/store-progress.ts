import type { StoreId } from '../../../common/ids.js'
import type { StoreMeta } from '../../../wire/messages.js'
import type { StoreProgress } from '../../../wire/schedule-messages.js'
import type { Round } from './round.js'
import { meanOf, type StoreSums } from './store-sums.js'

export type NodeState = 'preparing' | 'serving' | 'removing' | 'removed'

/** Fractions of the mean store size. A store that receives replicas while below `emptyShare` is `preparing` until above `filledShare`. */
const emptyShare = 0.5
const filledShare = 0.97
/** Speed is averaged over this window. A store that receives nothing for this long is as full as the rules and its disk allow. */
const windowMs = 90_000
const sampleMs = 1_000

interface Course {
  /** A store that is down, or a tombstone that still has replicas, is emptied too, but keeps its state. */
  readonly state: NodeState
  /** The total bytes to fill or drain, as counted by `weightOf`. */
  total: number
  left: number
  activeAtMs: number
  readonly samples: { readonly atMs: number; readonly left: number }[]
}

/** The progress of stores that are being filled, drained or replaced. A new PD leader measures the last two from the state it finds. */
export class StoreProgresses {
  readonly #courses = new Map<StoreId, Course>()

  isPreparing(store: StoreId): boolean {
    return this.#courses.get(store)?.state === 'preparing'
  }

  stateOf({ storeId, state }: StoreMeta): NodeState {
    if (state === 'up') return this.isPreparing(storeId) ? 'preparing' : 'serving'
    return state === 'tombstone' ? 'removed' : 'removing'
  }

  progressOf(store: StoreId, state: NodeState, nowMs: number): StoreProgress | undefined {
    const course = this.#courses.get(store)
    if (course?.state !== state) return undefined
    const {
      total,
      left,
      samples: [first],
    } = course
    const done = first!.left - left
    const secondsLeft = left === 0 ? 0 : done > 0 ? Math.ceil(((left / done) * (nowMs - first!.atMs)) / 1_000) : -1
    return { percent: total === 0 ? 100 : Math.floor(1_000 * (1 - left / total)) / 10, secondsLeft }
  }

  /** Updates the progress of each store. Call it only when PD knows all regions. */
  observe(round: Round): void {
    const mean = meanOf(round.serving, store => store.weight)
    for (const store of round.stores.values()) {
      const weight = round.cluster.tree.byStore.weightOn(store.storeId)
      const { meta, standing } = store.view
      if (meta.state === 'offline') this.#note(round, store, 'removing', weight, weight)
      else if (weight > 0 && meta.state === 'tombstone') this.#note(round, store, 'removed', weight, weight)
      else if (weight > 0 && standing.isDown) this.#note(round, store, 'serving', weight, weight)
      else if (this.#isFilled(round, store, weight / mean)) this.#courses.delete(store.storeId)
      else this.#note(round, store, 'preparing', mean, mean - weight)
    }
  }

  #isFilled(round: Round, store: StoreSums, share: number): boolean {
    const course = this.#courses.get(store.storeId)
    const { tree, config } = round.cluster
    if (store.view.meta.state !== 'up' || tree.size <= config.tolerantRegions) return true
    if (course?.state !== 'preparing') return !(share < emptyShare && isReceiving(round, store))
    const lacksRegions = store.view.regions * (1 / share - 1)
    return share >= filledShare || lacksRegions < 1 || round.nowMs - course.activeAtMs > windowMs
  }

  #note(round: Round, store: StoreSums, state: Course['state'], total: number, left: number): void {
    const { nowMs } = round
    const known = this.#courses.get(store.storeId)
    const course: Course = known?.state === state ? known : { state, total, left, activeAtMs: nowMs, samples: [] }
    this.#courses.set(store.storeId, course)
    course.total = state === 'preparing' ? total : Math.max(course.total, total)
    course.left = left
    if (isReceiving(round, store)) course.activeAtMs = nowMs
    const { samples } = course
    // The wait for the first move does not count towards the speed.
    if (samples.length === 1 && samples[0]!.left <= left && nowMs - samples[0]!.atMs >= sampleMs) samples.pop()
    if (nowMs - (samples.at(-1)?.atMs ?? -Infinity) >= sampleMs) samples.push({ atMs: nowMs, left })
    while (nowMs - samples[0]!.atMs > windowMs) samples.shift()
  }
}

const isReceiving = ({ cluster }: Round, store: StoreSums): boolean =>
  store.incoming + cluster.joiningOn(store.storeId) > 0
