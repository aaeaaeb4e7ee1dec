/**
 * The state of a store's log backup.
 *
 * A store only follows PD: each response says which task the cluster has, and the store starts or ends its run to match. Two runs must
 * never overlap, because both would continue the store's chain of `.meta` files from the same file. Starting a run includes a wait for
 * its code, during which the store may shut down. So each transition asserts the state that it comes from. What PD sends decides only
 * which transition is taken: every response is valid in every state.
 */
import { assert } from '../../common/assert.js'

/**
 *   idle ◄──► waiting ◄──► loading ──► running ──► waiting        any state ──► closed
 *
 * - `idle`: the store knows of no task.
 * - `waiting`: there is a task, which does not run here yet. It is paused, PD has yet to send its definition, or a range destruction that
 *   began before the task has not ended.
 * - `loading`: the store loads the code that runs a task. It sends no request to PD meanwhile.
 * - `running`: a run follows one revision of the task. A run that has failed stays until PD has paused the task, because it holds the
 *   reason that PD must get.
 * - `closed`: the store is shutting down.
 */
export type BackupStatusName = 'idle' | 'waiting' | 'loading' | 'running' | 'closed'

type State<Run> =
  { readonly name: Exclude<BackupStatusName, 'running'> } | { readonly name: 'running'; readonly run: Run }

export class BackupStatus<Run> {
  #state: State<Run> = { name: 'idle' }

  get name(): BackupStatusName {
    return this.#state.name
  }
  /** Undefined unless the state is `running`. */
  get run(): Run | undefined {
    return this.#state.name === 'running' ? this.#state.run : undefined
  }
  /** Whether the store has a task to sync with PD. */
  get hasTask(): boolean {
    return this.name !== 'idle' && this.name !== 'closed'
  }

  #move(to: State<Run>, ...from: BackupStatusName[]): void {
    assert(from.includes(this.name), () => `a store's log backup cannot go from ${this.name} to ${to.name}`)
    this.#state = to
  }

  /** PD's response has no task. End the run first. */
  forgetTask(): void {
    this.#move({ name: 'idle' }, 'idle', 'waiting')
  }

  /** PD's response has a task that does not run here. */
  awaitTask(): void {
    this.#move({ name: 'waiting' }, 'idle', 'waiting')
  }

  beginLoading(): void {
    this.#move({ name: 'loading' }, 'waiting')
  }

  /** The code could not be loaded. The next response of PD starts another attempt. */
  failLoading(): void {
    this.#move({ name: 'waiting' }, 'loading')
  }

  start(run: Run): void {
    this.#move({ name: 'running', run }, 'loading')
  }

  /** The task was paused, changed or removed. */
  endRun(): void {
    this.#move({ name: 'waiting' }, 'running')
  }

  /** End the run first. It may be called again. */
  close(): void {
    this.#move({ name: 'closed' }, 'idle', 'waiting', 'loading', 'closed')
  }
}
