import { createRequire } from 'node:module'
import { MessageChannel } from 'node:worker_threads'
import type { Piscina } from 'piscina'
import { ignore } from '../../common/assert.js'
import type { PageRequest, RowPage } from '../scan/row-pages.js'
import { runningFlag, slotsPerWorker } from './messages.js'
import type { LaneName, TaskMessage, TaskOutcome, TaskSpec, WorkerData } from './messages.js'

export interface WorkerTask {
  readonly spec: TaskSpec
  /** Reads a page of rows; needed if the spec has no snapshot. It must not throw. */
  readonly readPage?: ((request: PageRequest) => RowPage) | undefined
}

export interface WorkerEvents<Task> {
  readonly finished: (task: Task, outcome: TaskOutcome) => void
  /** The thread has died, and the worker is stopped. `running` was executing at that moment. */
  readonly crashed: (error: unknown, tasks: readonly Task[], running: Task | undefined) => void
}

/**
 * One worker thread. It has a Piscina instance of its own, because the pool must know which thread has a task: to cancel it through
 * that thread's shared memory, and to find the task that killed a thread.
 */
export class PoolWorker<Task extends WorkerTask> {
  readonly #piscina: Piscina<TaskMessage, TaskOutcome>
  readonly #events: WorkerEvents<Task>
  readonly #flags = new Uint8Array(new SharedArrayBuffer(slotsPerWorker + 1))
  readonly #slots = new Array<Task | undefined>(slotsPerWorker).fill(undefined)
  #exited: Promise<unknown> | undefined
  #isStopped = false
  /** The number of tasks assigned to this worker. */
  load = 0

  constructor(lane: LaneName, programsUrl: string, events: WorkerEvents<Task>) {
    // Loaded here so that a store without coprocessor requests does not pay for it.
    const library = createRequire(import.meta.url)('piscina') as typeof Piscina
    this.#events = events
    this.#piscina = new library<TaskMessage, TaskOutcome>({
      filename: new URL('./worker.js', import.meta.url).href,
      workerData: { lane, programsUrl, flags: this.#flags } satisfies WorkerData,
      minThreads: 0,
      maxThreads: 1,
      idleTimeout: Infinity,
      concurrentTasksPerWorker: slotsPerWorker,
      // Waiting on atomics would block the event loop that interleaves the tasks. The program's own options, such as --eval, do not apply.
      atomics: 'disabled',
      execArgv: [],
      recordTiming: false,
    })
    this.#piscina.on('error', (error: unknown) => {
      this.kill(error)
    })
  }

  get isFull(): boolean {
    return this.load === slotsPerWorker
  }
  get running(): Task | undefined {
    return this.#slots[Atomics.load(this.#flags, runningFlag) - 1]
  }

  run(task: Task): void {
    const slot = this.#slots.indexOf(undefined)
    this.#slots[slot] = task
    this.load++
    Atomics.store(this.#flags, slot, 0)
    const { spec, readPage } = task
    const pages = readPage && new MessageChannel()
    pages?.port1.on('message', (request: PageRequest) => {
      pages.port1.postMessage(readPage!(request))
    })
    this.#piscina.run({ spec, slot, pages: pages?.port2 }, pages && { transferList: [pages.port2] as never }).then(
      outcome => {
        pages?.port1.close()
        if (this.#isStopped) return
        this.#slots[slot] = undefined
        this.load--
        this.#events.finished(task, outcome)
      },
      (error: unknown) => {
        pages?.port1.close()
        this.kill(error)
      },
    )
    this.#exited ??= new Promise(resolve => {
      this.#piscina.threads[0]!.once('exit', resolve)
    }).then(() => {
      this.kill(new Error('the worker thread exited'))
    })
  }

  cancel(task: Task): void {
    Atomics.store(this.#flags, this.#slots.indexOf(task), 1)
  }

  /** Stops the worker and reports it as crashed. */
  kill(error: unknown): void {
    if (this.#isStopped) return
    const { running } = this
    void this.stop()
    this.#events.crashed(
      error,
      this.#slots.filter(task => task !== undefined),
      running,
    )
  }

  /** Drops the tasks without reporting them. Resolves when the thread has detached from the engine. */
  async stop(): Promise<void> {
    if (!this.#isStopped) {
      this.#isStopped = true
      // Termination waits for a native call, which polls these flags.
      this.#flags.fill(1, 0, slotsPerWorker)
      this.#piscina.destroy().catch((error: unknown) => {
        ignore(error, 'the thread is terminated either way')
      })
    }
    await this.#exited
  }
}
