import type { Claim } from '../../common/flow/claim.js'
import { FairQueue, type Flow } from './fair-queue.js'

/** The most that one slice counts for. A longer one has probably waited for a core, which its share should not pay for. */
const chargedMsMax = 20

export interface SlicedTask {
  /** The total duration of its slices; 0 before the first. */
  readonly processMs: number
  readonly isWaiting: boolean
  readonly isCancelled: boolean
}

interface Round<Task> {
  /** The tasks that still get a slice in this round. */
  left: Task[]
  isOldestNext: boolean
}

const isReady = (task: SlicedTask): boolean => !task.isWaiting
const hasReadyTask = ({ tasks }: Flow<SlicedTask>): boolean => tasks.some(isReady)

/**
 * Decides which task of a worker runs next. Keyspaces and resource groups get the time by their weights (fair-queue.ts).
 *
 * Each flow runs in rounds. The new tasks get their first slice, and then one other task gets a slice: alternately the oldest, and the
 * one that has run least. So a short task never waits for the end of a long one, and long tasks mostly finish one after the other
 * instead of all reaching their peak memory at once.
 */
// Hot path: measure changes with bench sql.
export class TimeSlices<Task extends SlicedTask> {
  readonly #queue = new FairQueue<Task>()
  readonly #rounds = new WeakMap<Flow<Task>, Round<Task>>()
  readonly #runSlice: (task: Task) => boolean

  /** @param runSlice  adds to the task's `processMs`, and returns whether the task has ended */
  constructor(runSlice: (task: Task) => boolean) {
    this.#runSlice = runSlice
  }

  get size(): number {
    return this.#queue.size
  }

  add(task: Task, claim: Claim): void {
    this.#queue.add(task, claim)
  }

  /** Runs one slice. @returns false if no task is ready */
  runNext(): boolean {
    const flow = this.#queue.next(hasReadyTask)
    if (flow === undefined) return false
    const task = this.#nextOf(flow)
    const beforeMs = task.processMs
    const hasEnded = this.#runSlice(task)
    this.#queue.charge(flow, Math.min(task.processMs - beforeMs, chargedMsMax))
    if (hasEnded) this.#queue.delete(task)
    return true
  }

  #nextOf(flow: Flow<Task>): Task {
    let round = this.#rounds.get(flow)
    if (round === undefined) this.#rounds.set(flow, (round = { left: [], isOldestNext: false }))
    if (round.left.length > 0) return round.left.shift()!
    const started: Task[] = []
    for (const task of flow.tasks) {
      if (task.isWaiting) continue
      // A cancelled task does not wait for its turn, to free its memory.
      if (task.processMs === 0 || task.isCancelled) round.left.push(task)
      else started.push(task)
    }
    if (started.length > 0) {
      round.isOldestNext = !round.isOldestNext
      if (!round.isOldestNext) started.sort((left, right) => left.processMs - right.processMs)
      round.left.push(started[0]!)
    }
    return round.left.shift()!
  }
}
