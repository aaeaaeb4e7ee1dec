import { createRequire } from 'node:module'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import type { Piscina } from 'piscina'
import { ignore } from '../../common/assert.js'
import type { PageRequest, RowPage } from '../scan/row-pages.js'
import type { WorkerLimits } from './limits.js'
import { firstSlotOf, Mailbox, portSlot } from './mailbox.js'
import type { FromWorker, LaneName, TaskOutcome, TaskSpec, ToWorker, WorkerData } from './messages.js'

const settled = Promise.resolve()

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
 * One worker thread. It has a Piscina instance of its own, because the pool must know which thread has a task: to pass it through
 * that thread's mailbox, to cancel it, and to find the task that killed a thread.
 *
 * A Piscina task costs more than a short plan, so one Piscina task runs all the plans that arrive until the thread is idle.
 */
export class PoolWorker<Task extends WorkerTask> {
  readonly #piscina: Piscina<MessagePort | undefined, undefined>
  readonly #events: WorkerEvents<Task>
  readonly #mailbox: Mailbox
  readonly #port: MessagePort
  readonly #slots: (Task | undefined)[]
  readonly #exited: Promise<unknown>
  /** The engine folder that the thread has been told of. */
  #enginePath: string | undefined
  #isServing = false
  #isStopped = false
  /** The number of tasks assigned to this worker. */
  load = 0
  /** Set by each task. The pool clears it to find idle workers. */
  wasUsed = false

  constructor(lane: LaneName, programsUrl: string, limits: WorkerLimits, events: WorkerEvents<Task>) {
    // Loaded here so that a store without coprocessor requests does not pay for it.
    const library = createRequire(import.meta.url)('piscina') as typeof Piscina
    this.#events = events
    this.#mailbox = new Mailbox(limits)
    this.#slots = this.#mailbox.slots.map(() => undefined)
    this.#piscina = new library<MessagePort | undefined, undefined>({
      filename: new URL('./worker.js', import.meta.url).href,
      workerData: { lane, limits, programsUrl, memory: this.#mailbox.memory } satisfies WorkerData,
      minThreads: 0,
      maxThreads: 1,
      idleTimeout: Infinity,
      // An idle thread runs its event loop, so that V8 can shrink its heap. The program's own options, such as --eval, do not apply.
      atomics: 'disabled',
      execArgv: [],
      recordTiming: false,
    })
    this.#piscina.on('error', (error: unknown) => {
      this.kill(error)
    })
    const { port1, port2 } = new MessageChannel()
    this.#port = port1.on('message', this.#receive)
    // Piscina keeps the process alive while the thread has tasks.
    port1.unref()
    this.#serve(port2)
    this.#exited = new Promise(resolve => {
      this.#piscina.threads[0]!.once('exit', resolve)
    }).then(() => {
      this.kill(new Error('the worker thread exited'))
    })
  }

  get freeSlots(): number {
    return this.#slots.length - this.load
  }
  get tasks(): Task[] {
    return this.#slots.filter(task => task !== undefined)
  }
  get running(): Task | undefined {
    return this.#slots[this.#mailbox.running]
  }

  /** It takes the buffers of `spec.scanned`. */
  // Hot path: measure changes with bench sql.
  run(task: Task): void {
    const index = this.#slots.indexOf(undefined)
    const slot = this.#mailbox.slots[index]!
    const { spec } = task
    this.#slots[index] = task
    this.load++
    this.wasUsed = true
    Atomics.store(slot.cancelled, 0, 0)
    const isEngineKnown = spec.snapshot === undefined || spec.snapshot.path === this.#enginePath
    if (isEngineKnown && slot.writeTask(spec)) this.#post(index)
    else this.#sendTask(index, spec)
    if (!this.#isServing) this.#serve(undefined)
  }

  cancel(task: Task): void {
    Atomics.store(this.#mailbox.slots[this.#slots.indexOf(task)]!.cancelled, 0, 1)
  }

  #serve(port: MessagePort | undefined): void {
    this.#isServing = true
    this.#piscina.run(port, port && { transferList: [port] as never }).then(
      () => {
        this.#isServing = false
        // A task may have been posted just as the thread became idle.
        if (this.load > 0 && !this.#isStopped) this.#serve(undefined)
      },
      (error: unknown) => {
        this.kill(error)
      },
    )
  }

  /** Wakes the thread when the current callback has returned, because it may post more tasks. */
  #post(slot: number): void {
    if (this.#mailbox.post(slot)) void settled.then(this.#wake)
  }

  readonly #wake = (): void => {
    this.#mailbox.wake()
  }

  #sendTask(slot: number, spec: TaskSpec): void {
    this.#enginePath = spec.snapshot?.path ?? this.#enginePath
    // Copy the views, because cloning one would clone its whole buffer.
    const bytes = new Uint8Array(spec.program.bytes)
    const ranges = new Uint8Array(spec.ranges)
    const transferred = [bytes, ranges, ...(spec.scanned ?? []).map(({ cells }) => cells)]
    this.#send({ slot, spec: { ...spec, program: { ...spec.program, bytes }, ranges } }, transferred)
  }

  #send(message: ToWorker, transferred: readonly Uint8Array[]): void {
    this.#port.postMessage(
      message,
      transferred.map(({ buffer }) => buffer as ArrayBuffer),
    )
    this.#post(portSlot)
  }

  readonly #receive = (message: FromWorker): void => {
    if (this.#isStopped) return
    if (message === 0) {
      for (let slots = this.#mailbox.takeFinished(); slots !== 0; slots &= slots - 1) {
        const slot = firstSlotOf(slots)
        this.#finished(slot, this.#mailbox.slots[slot]!.readResult())
      }
    } else if ('outcome' in message) this.#finished(message.slot, message.outcome)
    else this.#send({ slot: message.slot, page: this.#slots[message.slot]!.readPage!(message.pageRequest) }, [])
  }

  #finished(slot: number, outcome: TaskOutcome): void {
    if (this.#isStopped) return
    const task = this.#slots[slot]!
    this.#slots[slot] = undefined
    this.load--
    this.#events.finished(task, outcome)
  }

  /** Stops the worker and reports it as crashed. */
  kill(error: unknown): void {
    if (this.#isStopped) return
    const { running } = this
    void this.stop()
    this.#events.crashed(error, this.tasks, running)
  }

  /** Drops the tasks without reporting them. Resolves when the thread has detached from the engine. */
  async stop(): Promise<void> {
    if (!this.#isStopped) {
      this.#isStopped = true
      // Termination waits for a native call, which polls these flags.
      for (const { cancelled } of this.#mailbox.slots) Atomics.store(cancelled, 0, 1)
      this.#port.close()
      this.#piscina.destroy().catch((error: unknown) => {
        ignore(error, 'the thread is terminated either way')
      })
    }
    await this.#exited
  }
}
