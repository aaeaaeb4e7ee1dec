/**
 * Weighted fair queueing of push-down tasks. The tasks of one share and urgency are a *flow*. Each flow has a virtual time, which
 * advances by the cost of its turns divided by its weight, and the flow with the earliest one is next. The flows of a share divide its
 * weight, so that a share gets the same whatever urgencies it uses.
 */
import { urgencyWeights, type Claim } from '../../common/flow/claim.js'

/** Further flows join the last one. */
const flowsMax = 256

export interface Flow<Task> {
  claim: Claim
  /** In the order of their arrival. */
  readonly tasks: Task[]
  virtualTime: number
}

export const isSameFlow = (left: Claim, right: Claim): boolean =>
  left.share === right.share && left.urgency === right.urgency

// Hot path: measure changes with bench sql.
export class FairQueue<Task> {
  #flows: Flow<Task>[] = []
  /** When the last turn began. No turn begins earlier, so a flow cannot save up time while it is idle. */
  #virtualTime = 0
  size = 0

  add(task: Task, claim: Claim): void {
    const flow = this.#flows.find(one => isSameFlow(one.claim, claim)) ?? this.#open(claim)
    // A group's priority can be altered.
    if (isSameFlow(flow.claim, claim)) flow.claim = claim
    flow.tasks.push(task)
    this.size++
  }

  /** An empty flow is kept until the others have caught up with it. Otherwise each of its tasks would be next on arrival. */
  #open(claim: Claim): Flow<Task> {
    this.#flows = this.#flows.filter(flow => flow.tasks.length > 0 || flow.virtualTime > this.#virtualTime)
    if (this.#flows.length < flowsMax) this.#flows.push({ claim, tasks: [], virtualTime: this.#virtualTime })
    return this.#flows.at(-1)!
  }

  /** Does nothing if the task is not in the queue. */
  delete(task: Task): void {
    for (const { tasks } of this.#flows) {
      const at = tasks.indexOf(task)
      if (at < 0) continue
      tasks.splice(at, 1)
      this.size--
      return
    }
  }

  /** The flow whose turn it is, among those that have tasks and pass the test. */
  next(canRun?: (flow: Flow<Task>) => boolean): Flow<Task> | undefined {
    let next: Flow<Task> | undefined
    for (const flow of this.#flows) {
      const isEarlier = flow.tasks.length > 0 && flow.virtualTime < (next?.virtualTime ?? Infinity)
      if (isEarlier && canRun?.(flow) !== false) next = flow
    }
    return next
  }

  /** Counts a turn of a flow. */
  charge(flow: Flow<Task>, cost: number): void {
    const { share, weight, urgency } = flow.claim
    let parts = 0
    for (const other of this.#flows) {
      const competes = other === flow || (other.claim.share === share && other.tasks.length > 0)
      if (competes) parts += urgencyWeights[other.claim.urgency]
    }
    this.#virtualTime = Math.max(this.#virtualTime, flow.virtualTime)
    flow.virtualTime = this.#virtualTime + (cost * parts) / (weight * urgencyWeights[urgency])
  }

  /** Removes the oldest task of a flow, and counts that as one turn. */
  shift(flow: Flow<Task>): Task {
    this.charge(flow, 1)
    this.size--
    return flow.tasks.shift()!
  }
}
